using System.Runtime.InteropServices;
using System.Text;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Transport.Security;

/// <summary>
/// Tests what an attacker on the network can see and do, and how many resources a TLS handshake can take.
/// </summary>
public class WireTests
{
    /// <summary>The length of a model that takes more bytes than a handshake.</summary>
    private const int Large = 16_000;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task An_eavesdropper_sees_neither_parameters_nor_names_nor_messages(bool encrypts)
    {
        await using var server = new TlsWorker("server-name", encrypts ? Identities.Member("server-name") : null, 1234.5f);
        await using var tap = new Tap(server.Address.Port);
        await using var client = new TlsWorker("client-name", encrypts ? Identities.Member("client-name") : null, 1230);
        UpdateResult result = await client.Step(server, tap);
        Assert.True(result.Outcome == UpdateOutcome.Averaged, result.Reason);
        byte[] seen = tap.Seen;
        float[] parameters = [1234.5f, 1234.5f];
        Assert.True(seen.Length > 400);

        // Without encryption, everything is visible except for names, of which only the ids are sent.
        Assert.Equal(!encrypts, seen.AsSpan().IndexOf(MemoryMarshal.AsBytes(parameters.AsSpan())) >= 0);
        Assert.Equal(!encrypts, seen.AsSpan().IndexOf("DPWA"u8) >= 0);
        Assert.True(seen.AsSpan().IndexOf("server-name"u8) < 0 && seen.AsSpan().IndexOf("client-name"u8) < 0);
    }

    /// <summary>Changes the server hello, the encrypted handshake, and the model.</summary>
    [Theory]
    [InlineData(5)]
    [InlineData(600)]
    [InlineData(10_000)]
    public async Task Data_modified_in_transit_is_rejected(int place)
    {
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3, length: Large);
        await using var tap = new Tap(server.Address.Port, flipped: place);
        await using var client = new TlsWorker("w2", Identities.Member("w2"), 1, length: Large);
        UpdateResult result = await client.Step(server, tap);
        Assert.Equal((UpdateOutcome.Rejected, 1f), (result.Outcome, client.Value));

        await client.AveragesAgainWith(server);
        Assert.Equal(2, client.Value);
    }

    /// <summary>
    /// Sends nothing, the start of a TLS record, half a client hello, and a whole one without the rest of the
    /// handshake.
    /// </summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(100)]
    [InlineData(int.MaxValue)]
    public async Task A_handshake_that_stalls_is_ended_after_the_timeout_and_delays_nobody(int length)
    {
        await using AttackedWorker worker = await AttackedWorker.Published(change: o => o with { ClusterKey = Identities.Source });
        using RawClient client = await RawClient.Connect(worker.Port);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        byte[] hello = await Hello();
        await client.Send(hello.AsMemory(0, Math.Min(length, hello.Length)));
        await worker.GoesOn();
        await timeout.ExpireAsync();
        await client.UntilClosed();
        Assert.Contains("sent no complete request", await worker.OfClient(FailureKind.TimedOut), StringComparison.Ordinal);
        await Eventually.Is(() => Inside.Open(worker.Node) == 1, "only the good peer is connected");
    }

    [Fact]
    public async Task A_whole_client_hello_extends_the_timeout_but_its_single_bytes_do_not()
    {
        await using AttackedWorker worker = await AttackedWorker.Published(change: o => o with { ClusterKey = Identities.Source });
        using RawClient client = await RawClient.Connect(worker.Port);
        ManualTimer timeout = await worker.Time.RunningTimerAsync();
        TimeSpan? due = timeout.Due;
        byte[] hello = await Hello();
        foreach (byte next in hello)
        {
            Assert.Equal(due, timeout.Due);
            worker.Time.Skip(TimeSpan.FromMilliseconds(1));
            await client.Send(new[] { next });
        }

        // The worker answers only when it has read them all.
        await client.Exactly(1);
        Assert.Equal(due + TimeSpan.FromMilliseconds(hello.Length), timeout.Due);
    }

    [Fact]
    public async Task A_server_that_stalls_the_handshake_fails_after_the_timeout()
    {
        await using var peer = new SilentPeer();
        await using var client = new TlsWorker("w2", Identities.Member("w2"), 1);
        Task<UpdateResult> step = client.Step(peer.Node);
        await peer.Asked;
        await client.Time.ExpireAsync();
        Assert.Equal((UpdateOutcome.TimedOut, 1f), ((await step).Outcome, client.Value));
    }

    [Fact]
    public async Task A_server_without_TLS_is_reported()
    {
        await using var peer = new HostilePeer(async visit =>
        {
            await visit.Data();
            await visit.Send(Encoding.ASCII.GetBytes("HTTP/1.1 400 Bad Request\r\n\r\n"));
            await visit.UntilClosed();
        });
        await using var client = new TlsWorker("w2", Identities.Member("w2"), 1);
        UpdateResult result = await client.Step(peer.Node);
        Assert.Equal((UpdateOutcome.Rejected, 1f), (result.Outcome, client.Value));
        Assert.Contains("the TLS handshake with evil at 127.0.0.1", result.Reason, StringComparison.Ordinal);
    }

    /// <summary>Unfinished handshakes replace each other, so that their number never exceeds the limit.</summary>
    [Fact]
    public async Task Unfinished_handshakes_count_as_connections()
    {
        const int most = 16;
        await using AttackedWorker worker = await AttackedWorker.Published(change: o =>
            o with { ClusterKey = Identities.Source, MaxConnections = most });
        byte[] hello = await Hello();
        var clients = new List<RawClient>();
        try
        {
            for (int i = 0; i < 200; i++)
            {
                clients.Add(await RawClient.Connect(worker.Port));
                await clients[^1].TrySend(hello.AsMemory(0, i % 2 == 0 ? 50 : hello.Length));
            }

            // All others have been closed, which their clients can detect.
            List<Task> ends = [.. clients.Select(client => client.UntilClosed())];
            await Eventually.Is(() => ends.Count(end => end.IsCompleted) >= 200 - most, "all but so many are closed");

            // The time for the remaining handshakes has passed.
            worker.Time.Skip(TimeSpan.FromSeconds(1));
            await worker.GoesOn();
            await Eventually.Is(() => Inside.Open(worker.Node) <= most + 2, "the threads of those that were closed have ended");
        }
        finally
        {
            clients.ForEach(c => c.Dispose());
        }
    }

    /// <summary>
    /// With auto, workers agree over the encrypted connection and read the parameters through shared memory; with tcp, they
    /// are sent encrypted. The number of bytes sent shows which, because the parameters take 64 kB.
    /// </summary>
    [Theory]
    [InlineData(TransportChoice.Auto, true)]
    [InlineData(TransportChoice.SharedMemory, true)]
    [InlineData(TransportChoice.Tcp, false)]
    public async Task Workers_of_one_host_use_shared_memory_unless_the_transport_is_tcp(
        TransportChoice transport, bool throughMemory)
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Shared memory is Linux's.");
        await using var server = new TlsWorker("w1", Identities.Member("w1"), 3, o => o with { Transport = TransportChoice.Auto }, Large);
        await using var tap = new Tap(server.Address.Port);
        await using var client = new TlsWorker("w2", Identities.Member("w2"), 1, o => o with { Transport = transport }, Large);
        UpdateResult result = await client.Step(server, tap);
        Assert.True(result.Outcome == UpdateOutcome.Averaged, result.Reason);
        Assert.True(throughMemory == tap.Seen.Length < Large * sizeof(float), $"{tap.Seen.Length} bytes were sent");
    }

    /// <summary>Returns the first message of a TLS client, the client hello.</summary>
    internal static async Task<byte[]> Hello()
    {
        await using var stream = new FirstWrite();
        await using var tls = new System.Net.Security.SslStream(stream);
        await Assert.ThrowsAnyAsync<Exception>(() => tls.AuthenticateAsClientAsync("w1"));
        return stream.Bytes;
    }

    private sealed class FirstWrite : MemoryStream
    {
        public byte[] Bytes { get; private set; } = [];

        public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
        {
            Bytes = Bytes.Length == 0 ? buffer.ToArray() : Bytes;
            return default;
        }

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) => new(0);
    }
}
