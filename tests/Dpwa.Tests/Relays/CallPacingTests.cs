using Dpwa.Configuration;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Relays;
using Dpwa.Tests.Support;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Relays;

/// <summary>Tests that workers that start at once do not flood their relay with handshakes, and that a relay cannot flood them.</summary>
public sealed class CallPacingTests
{
    [Theory]
    [InlineData(4, 8)]
    [InlineData(16, 2)]
    [InlineData(64, 1)]
    public void A_worker_of_a_larger_run_opens_fewer_calls_at_a_time_but_accepts_at_once(int workers, int atATime)
    {
        var host = new SlowHost();
        var client = new RendezvousClient(WorkerOn(host, workers), new("", "relay", 1));

        for (int call = 0; call < 20; call++)
            _ = client.OpenCircuitAsync("w2").AsTask();
        Assert.Equal(atATime, host.Attempts.Count);

        _ = client.OpenCircuitAsync(RendezvousClient.AnyCaller).AsTask();
        Assert.Equal(atATime + 1, host.Attempts.Count);

        host.Attempts[0].SetException(new TransportException(new Failure(FailureKind.TimedOut, "timed out")));
        Assert.Equal(atATime + 2, host.Attempts.Count);
    }

    [Fact]
    public void A_worker_accepts_a_limited_number_of_calls_at_a_time_and_survives_any_failure_of_one()
    {
        var host = new SlowHost();
        RpcEndpoint worker = WorkerOn(host, workers: 2);
        var acceptor = new CallAcceptor(worker);
        bool TryAccept() => acceptor.TryAccept(async () => await host.ConnectAsync(new("", "relay", 1)).ConfigureAwait(false));

        int accepted = Enumerable.Range(0, 10_000).Count(_ => TryAccept());
        Assert.Equal((worker.Options.MaxConnections, accepted), (accepted, host.Attempts.Count));

        host.Attempts[0].SetException(new ArgumentException("a bug"));
        Assert.True(host.Work[0].IsCompletedSuccessfully);
        Assert.Equal((true, false), (TryAccept(), TryAccept()));
    }

    [Fact]
    [Slow]
    public void A_worker_does_not_open_the_streams_that_its_peers_are_about_to_open()
    {
        const int workers = 32;
        using var fleet = new RelayedFleet(workers, keeps: false) { Length = 400 };
        int requests = 0;
        fleet.Relay.Endpoint.Route = link =>
        {
            requests += link.Message.Type == MessageType.CircuitRequest ? 1 : 0;
            return null;
        };

        fleet.StartAll();
        fleet.Cluster.Run(TimeSpan.FromSeconds(3));

        // Each worker calls each peer once to join and once for its stream, and a circuit takes a request from both ends.
        Assert.All(fleet.Workers, worker => Assert.Equal(workers - 1, Inside.SourcesOf(worker.Dpwa)));
        Assert.InRange(requests, 0, 1.05 * 4 * workers * (workers - 1));
    }

    private static RpcEndpoint WorkerOn(IHost host, int workers)
    {
        var options = new DpwaOptions { Discovery = new() { Gossip = workers } };
        var peers = new PeerList(WorkerNames.AllWorkers(options));
        return new RpcEndpoint(new("w1", "", 0), options, peers, new Random(1), incarnation: 1, host, WorkerLog.Of(options));
    }

    /// <summary>A network on which only the test ends an attempt to connect.</summary>
    private sealed class SlowHost : IHost
    {
        public List<TaskCompletionSource<IDuplex>> Attempts { get; } = [];

        public List<Task> Work { get; } = [];

        public TimeProvider Time => TimeProvider.System;

        public void Run(Func<ValueTask> work) => Work.Add(work().AsTask());

        public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer)
        {
            Attempts.Add(new());
            return new(Attempts[^1].Task);
        }
    }
}
