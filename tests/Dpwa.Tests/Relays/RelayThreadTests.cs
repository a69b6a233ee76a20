using System.Diagnostics;
using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Relays;
using Dpwa.Tests.Faults.Hostile;
using Dpwa.Tests.Support;
using Dpwa.Tests.Transport.Security;
using Dpwa.Tests.Transport.Sockets;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;
using Dpwa.Transport.Streams;

namespace Dpwa.Tests.Relays;

/// <summary>Tests that the clients of a relay hold no threads, wherever they stop sending. Nothing times out meanwhile.</summary>
[Collection(NonParallelCollection.Name)]
public sealed class RelayThreadTests
{
    private const int ClientsOfEachKind = 20;

    private static readonly DpwaOptions Options =
        new() { Discovery = new() { Gossip = ClientsOfEachKind }, Timeout = TimeSpan.FromMinutes(10) };

    [Fact]
    public async Task Clients_that_stall_in_a_handshake_a_header_or_a_stream_hold_no_threads()
    {
        using var rejected = new RejectedClients();
        await using var host = new SocketHost(Options, Identities.Member(Relay.Name), ThreadModel.Pooled);
        var relay = new Relay(Options, host);
        int port = DuplexPair.PortOf(host.Listen(new(Relay.Name, "127.0.0.1", 0), relay.Endpoint.Connections.AcceptedAsync)[0]);
        byte[] hello = await WireTests.Hello();
        int before = ThreadsOutsideOfPool();
        List<RawClient> clients = [];

        for (int rank = 0; rank < ClientsOfEachKind; rank++)
        {
            WorkerIdentity identity = Identities.Member(WorkerNames.NameOf(rank));
            var worker = new RpcEndpoint(
                new(identity.Name, "", 0), Options, new PeerList([]), new Random(1), incarnation: 1, host, WorkerLog.Of(Options));
            byte[] callsRequest = worker.Encode(new CallsRequest(Options.Timeout, Offer: default), Relay.Id);

            await SendAsync(identity: null, hello[..50], isAnswered: false);
            await SendAsync(identity: null, hello, isAnswered: true);
            await SendAsync(identity, callsRequest[..10], isAnswered: false);
            await SendAsync(identity, callsRequest, isAnswered: true);

            // The relay waits for the rest of a frame on one stream, and for a receipt on the other.
            await SendAsync(identity, [.. worker.Encode(new StreamRequest("sparse", Subscribes: false), Relay.Id), 0], isAnswered: true);
            await SendAsync(identity, worker.Encode(new StreamRequest("sparse", Subscribes: true), Relay.Id), isAnswered: true);
        }

        await Eventually.Is(() => ThreadsOutsideOfPool() + BusyPoolThreads() < before + ClientsOfEachKind / 2, "no client holds a thread");
        Assert.Equal(0, rejected.Count);
        Assert.Equal(4 * ClientsOfEachKind, relay.Endpoint.Connections.All().Length);
        clients.ForEach(client => client.Dispose());

        async Task SendAsync(WorkerIdentity? identity, byte[] bytes, bool isAnswered)
        {
            RawClient client = await RawClient.Connect(port, identity);
            clients.Add(client);
            await client.Send(bytes);
            if (isAnswered)
                await client.Exactly(1);
        }
    }

    private static int ThreadsOutsideOfPool()
    {
        using var self = Process.GetCurrentProcess();
        return self.Threads.Count - ThreadPool.ThreadCount;
    }

    private static int BusyPoolThreads()
    {
        ThreadPool.GetMaxThreads(out int most, out _);
        ThreadPool.GetAvailableThreads(out int available, out _);
        return most - available;
    }
}
