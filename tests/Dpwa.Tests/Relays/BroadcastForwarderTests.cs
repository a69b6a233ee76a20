using Dpwa.Monitoring;
using Dpwa.Tests.Support;
using Dpwa.Transport.Streams;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Relays;

public sealed class BroadcastForwarderTests
{
    private static readonly TimeSpan Window = TimeSpan.FromSeconds(10);

    [Fact]
    public void A_worker_behind_NAT_uploads_each_broadcast_once_and_all_receive_it()
    {
        using var fleet = new RelayedFleet(workers: 8, keeps: false) { Length = 100_000 };
        PollingWorker[] workers = fleet.StartAll();
        fleet.Cluster.Run(Window);
        long sent = Sent(), forwarded = fleet.Relay.BytesForwarded;

        fleet.Cluster.Run(Window);

        double published = workers.Sum(worker => worker.Dpwa.Status.Decisions.SendRate) * Window.TotalSeconds;
        Assert.InRange((Sent() - sent) / published, 0.8, 1.2);
        Assert.InRange((fleet.Relay.BytesForwarded - forwarded) / published, 6, 9);
        Assert.All(workers, worker => Assert.InRange(worker.Dpwa.Status.Decisions.MissedShare, 0, 0.001));

        long Sent() => workers.Sum(worker => worker.Dpwa.Worker.Parts.Endpoint.Upload.PayloadBytes);
    }

    [Fact]
    public void A_slow_receiver_loses_broadcasts_and_slows_no_sender_down()
    {
        using var fleet = new RelayedFleet(workers: 4, keeps: false) { Length = 400_000 };
        PollingWorker[] workers = fleet.StartAll();
        fleet.Cluster.Run(Window);
        double rate = workers[0].Dpwa.Status.Decisions.SendRate;

        fleet.Cluster.Network.SetRate(3, 2 * rate);
        fleet.Cluster.Run(2 * Window);

        Assert.InRange(workers[0].Dpwa.Status.Decisions.SendRate / rate, 0.9, 1.5);
        Assert.InRange(workers[0].Dpwa.Status.Decisions.MissedShare, 0, 0.001);
        Assert.InRange(workers[3].Dpwa.Status.Decisions.MissedShare, 0.05, 1);
    }

    [Theory]
    [InlineData(0.1)]
    [InlineData(0.3)]
    public void A_distant_relay_only_delays_the_broadcasts(double ping)
    {
        using var near = new RelayedFleet(workers: 3, keeps: false) { Length = 100_000 };
        using var far = new RelayedFleet(workers: 3, keeps: false, ping: ping) { Length = 100_000 };
        near.StartAll();
        far.StartAll();

        near.Cluster.Run(2 * Window);
        far.Cluster.Run(2 * Window);

        Assert.InRange(DecisionsOf(far.Workers[0]).SendRate / DecisionsOf(near.Workers[0]).SendRate, 0.9, 1.1);
        Assert.All(far.Workers, worker => Assert.Equal(0, DecisionsOf(worker).MissedShare));
    }

    [Fact]
    public void The_senders_slow_down_for_a_receiver_with_a_comparable_link()
    {
        const double rate = 60_000;
        using var fleet = new RelayedFleet(workers: 4, keeps: false, ping: 0.04) { Length = 1_000_000 };
        for (int rank = 0; rank < 4; rank++)
            fleet.Cluster.Network.SetRate(rank, rank < 3 ? rate : rate / 2);
        PollingWorker[] workers = fleet.StartAll();

        fleet.Cluster.Run(4 * Window);

        Assert.All(workers, worker => Assert.InRange(DecisionsOf(worker).MissedShare, 0, 0.01));
        Assert.InRange(workers[..3].Sum(worker => DecisionsOf(worker).SendRate) / (rate / 2), 0.6, 1.1);
    }

    [Fact]
    public void A_receiver_that_freezes_costs_the_others_no_broadcast()
    {
        using var fleet = new RelayedFleet(workers: 3, keeps: false, ping: 0.04) { Length = 1_000_000 };
        for (int rank = 0; rank < 3; rank++)
            fleet.Cluster.Network.SetRate(rank, 100_000);
        PollingWorker[] workers = fleet.StartAll();
        fleet.Cluster.Run(2 * Window);

        fleet.Cluster.Freeze(2, frozen: true);
        fleet.Cluster.Run(Window);

        Assert.All(workers[..2], worker => Assert.Equal(0, DecisionsOf(worker).MissedShare));
    }

    [Fact]
    public void The_last_broadcasts_of_a_lost_worker_still_reach_a_receiver_that_is_behind()
    {
        using var fleet = new RelayedFleet(workers: 3, keeps: false, ping: 0.04) { Length = 300_000 };
        for (int rank = 0; rank < 3; rank++)
            fleet.Cluster.Network.SetRate(rank, 100_000);
        PollingWorker[] workers = fleet.StartAll();
        fleet.Cluster.Run(Window);

        fleet.Cluster.Freeze(2, frozen: true);
        fleet.Cluster.Run(TimeSpan.FromSeconds(1));
        fleet.Cluster.Kill(0);
        fleet.Cluster.Freeze(2, frozen: false);
        fleet.Cluster.Run(Window);

        Assert.Equal(WeightsOfFirst(workers[1]), WeightsOfFirst(workers[2]));

        static float[] WeightsOfFirst(PollingWorker worker) => [.. worker.Weights.Where((_, index) => index % 3 == 0)];
    }

    [Fact]
    public void A_peer_that_opens_its_port_before_its_first_step_gets_its_broadcasts_directly()
    {
        using var fleet = new RelayedFleet(workers: 3, keeps: false);
        PollingWorker[] workers = fleet.StartAll();
        workers[2].IsLoading = true;
        fleet.Cluster.IsDropped = (_, to) => to == 2;
        fleet.Cluster.Run(Window);

        // The late worker cannot dial the others itself, so they must try again.
        fleet.Cluster.IsDropped = (from, to) => from == 2 && to < 2;
        workers[2].IsLoading = false;
        fleet.Cluster.Run(Window);
        long forwarded = fleet.Relay.BytesForwarded;
        fleet.Cluster.Run(Window);

        Assert.All(workers, worker => Assert.Equal(2, Inside.SourcesOf(worker.Dpwa)));
        Assert.Equal(forwarded, fleet.Relay.BytesForwarded);
    }

    [Fact]
    public void A_direct_peer_that_exits_is_reported_as_gone_and_not_as_behind_a_firewall()
    {
        using var fleet = new RelayedFleet(workers: 2, keeps: false, isBehindNat: false);
        fleet.StartAll();
        fleet.Cluster.Run(Window);

        fleet.Cluster.Kill(1);
        fleet.Cluster.Run(Window);

        Assert.Single(fleet.Logs.Of(nameof(LogMessages.PeerIsGone)));
        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.PeerFailed)));
    }

    /// <summary>Each worker also has its two streams, and the request for its calls.</summary>
    [Fact]
    public void Workers_behind_NAT_keep_only_two_circuits_each()
    {
        using var fleet = new RelayedFleet(workers: 16, keeps: false);
        PollingWorker[] workers = fleet.StartAll();

        fleet.Cluster.Run(2 * Window);

        Assert.InRange(workers.Sum(CircuitsOf), workers.Length, 2 * workers.Length);
        Assert.All(workers, worker => Assert.Equal(workers.Length - 1, Inside.SourcesOf(worker.Dpwa)));
        Assert.Empty(fleet.Logs.Warnings);

        static int CircuitsOf(PollingWorker worker) =>
            worker.Dpwa.Worker.Parts.Endpoint.Connections.All().Count(link => link is { IsOutgoing: true, Duplex.IsRelayed: true });
    }

    [Fact]
    public void Workers_that_have_their_streams_to_different_relays_use_a_circuit()
    {
        using var fleet = new RelayedFleet(workers: 2, relays: 2);
        fleet.Cluster.IsDropped = (from, to) => to < fleet.RelayIndex || (from == 1 && to == fleet.RelayIndex);
        PollingWorker[] workers = fleet.StartAll();

        fleet.Cluster.Run(2 * Window);

        Assert.All(workers, worker => Assert.Equal(1, Inside.SourcesOf(worker.Dpwa)));
        Assert.InRange(workers[0].Weights[1] / workers[1].Weights[1], 0.8, 1.1);
    }

    [Theory]
    [InlineData(0.04, 0)]
    [InlineData(1.2, 1)]
    public void Workers_warn_once_if_a_round_trip_through_the_relay_takes_twenty_steps(double ping, int warnings)
    {
        using var fleet = new RelayedFleet(workers: 2, keeps: false, ping: ping) { Steps = 2000 };
        fleet.StartAll(options => options with { Timeout = TimeSpan.FromSeconds(10) });

        fleet.Cluster.Run(12 * Window);

        Assert.Equal(2 * warnings, fleet.Logs.Of(nameof(LogMessages.PeersAreFarAway)).Length);
        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.LinkIsSlow)));
    }

    [Fact]
    public void A_shared_frame_keeps_its_memory_until_the_last_queue_is_done_with_it()
    {
        var frame = Frame.Of(FrameKind.Forwarded, [1], new byte[1000], now: default);
        Frame shared = frame.Share();

        frame.Dispose();
        using var next = Frame.Of(FrameKind.Forwarded, [2], new byte[1000], now: default);
        shared.Dispose();
        using var last = Frame.Of(FrameKind.Forwarded, [3], new byte[1000], now: default);

        Assert.NotSame(frame.Buffer, next.Buffer);
        Assert.Same(frame.Buffer, last.Buffer);
    }

    [Fact]
    public void A_full_queue_drops_its_oldest_frames()
    {
        var outbox = new Outbox();
        List<Frame> batch = [];
        for (byte number = 0; number < 100; number++)
            outbox.Add(Frame.Of(FrameKind.Forwarded, [number], new byte[1000], now: default), Window, maxBytes: 10_000);

        outbox.Take(batch, now: default);

        Assert.Equal(90, batch[0].Buffer[Frame.HeaderSize]);
    }

    private static WorkerDecisions DecisionsOf(PollingWorker worker) => worker.Dpwa.Status.Decisions;
}
