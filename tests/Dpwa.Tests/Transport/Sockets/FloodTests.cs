using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Tests.Transport.Security;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

/// <summary>Tests which descriptors and threads a flood without the key can take.</summary>
[Collection(NonParallelCollection.Name)]
public sealed class FloodTests : IDisposable
{
    private const int Many = 100;

    private readonly List<TcpClient> _clients = [];

    [Theory]
    [InlineData(ThreadModel.Dedicated)]
    [InlineData(ThreadModel.Pooled)]
    public async Task No_more_clients_are_accepted_until_the_evicted_ones_are_closed(object threads)
    {
        await using var host = new SocketHost(new DpwaOptions(), identity: null, (ThreadModel)threads);
        var evicted = new ConcurrentQueue<IDuplex>();
        int accepted = 0, most = 0;
        Flood(Many, [], DuplexPair.PortOf(host.Listen(new WorkerAddress("w1", "127.0.0.1", 0), duplex =>
        {
            duplex.Abort();
            evicted.Enqueue(duplex);
            most = Math.Max(most, evicted.Count);
            Interlocked.Increment(ref accepted);
            return default;
        })[0]));

        for (int closed = 0; closed < Many; closed++)
        {
            await Eventually.Is(() => accepted >= Math.Min(Many, closed + AbortedSockets.Limit), "the next client is accepted");
            Assert.True(evicted.TryDequeue(out IDuplex? oldest));
            oldest.Dispose();
        }

        Assert.Equal(AbortedSockets.Limit, most);
    }

    [Theory]
    [InlineData(ThreadModel.Dedicated)]
    [InlineData(ThreadModel.Pooled)]
    public async Task Only_a_few_threads_at_a_time_work_for_clients_that_have_had_no_answer(object threads)
    {
        await using var host = new SocketHost(new DpwaOptions(), identity: null, (ThreadModel)threads);
        var mayEnd = new SemaphoreSlim(0);
        int accepted = 0, begun = 0;
        Flood(Many, [1], DuplexPair.PortOf(host.Listen(new WorkerAddress("w1", "127.0.0.1", 0), async duplex =>
        {
            Interlocked.Increment(ref accepted);
            await duplex.WhenReadableAsync();
            Interlocked.Increment(ref begun);
            mayEnd.Wait(CancellationToken.None);
            duplex.Dispose();
        })[0]));
        await Eventually.Is(() => accepted == Many, "all are accepted");

        for (int ended = 0; ended < Many; ended++)
        {
            int allowed = Math.Min(Many, ended + HandshakeThreads.Limit);
            await Eventually.Is(() => begun >= allowed, "the next one has begun");
            Assert.Equal(allowed, begun);
            mayEnd.Release();
        }
    }

    [Theory]
    [InlineData(1)]
    [InlineData(50)]
    [InlineData(int.MaxValue)]
    public async Task Unfinished_handshakes_hold_no_threads(int bytes)
    {
        await using AttackedWorker worker = await AttackedWorker.Published(change: o => o with { ClusterKey = Identities.Source });
        byte[] hello = await WireTests.Hello();
        int before = Threads();

        Flood(Many, [.. hello.Take(bytes)], worker.Port);

        HandshakeStage stage = bytes < hello.Length ? HandshakeStage.Waiting : HandshakeStage.Answered;
        await Eventually.Is(() => Inside.LinksOf(worker.Node).Count(link => link.Duplex.Stage == stage) == Many, "all wait");
        await worker.GoesOn();
        await Eventually.Is(() => Threads() < before + Many / 2, "their threads have ended");
    }

    [Theory]
    [InlineData("")]
    [InlineData("\u0016")]
    [InlineData("\u0016\u0003\u0001\u0000\u0004junk")]
    [InlineData("D")]
    [InlineData("GET /")]
    public async Task Whatever_a_flood_sends_its_connections_stay_within_the_limit(string text)
    {
        const int max = 8;
        await using AttackedWorker worker = await AttackedWorker.Published(change: o =>
            o with { ClusterKey = Identities.Source, MaxConnections = max });
        for (int i = 0; i < 10; i++)
        {
            worker.Time.Skip(TimeSpan.FromSeconds(1));
            Flood(2 * max, [.. text.Select(letter => (byte)letter)], worker.Port);
        }

        await Eventually.Is(() => _clients.Count(IsOpen) <= max, "all but so many are closed");
        worker.Time.Skip(TimeSpan.FromSeconds(1));
        await worker.GoesOn();
    }

    [Theory]
    [InlineData("10.0.0.1", "::ffff:10.0.0.1", true)]
    [InlineData("10.0.0.1", "10.0.0.2", false)]
    [InlineData("fd00:0:0:1::1", "fd00:0:0:1::2", true)]
    [InlineData("fd00:0:0:1::1", "fd00:0:0:2::1", false)]
    public void A_source_is_an_IPv4_address_or_an_IPv6_network(string one, string other, bool isSame) => Assert.Equal(
        isSame,
        NonBlockingSocket.SourceOf(new IPEndPoint(IPAddress.Parse(one), 1))
            == NonBlockingSocket.SourceOf(new IPEndPoint(IPAddress.Parse(other), 2)));

    public void Dispose() => _clients.ForEach(client => client.Dispose());

    private static bool IsOpen(TcpClient client) => !client.Client.Poll(0, SelectMode.SelectRead);

    private static int Threads()
    {
        using var self = Process.GetCurrentProcess();
        return self.Threads.Count;
    }

    private void Flood(int count, byte[] bytes, int port)
    {
        for (int i = 0; i < count; i++)
        {
            _clients.Add(new TcpClient("127.0.0.1", port));
            _clients[^1].Client.Send(bytes, SocketFlags.None, out _);
        }
    }
}
