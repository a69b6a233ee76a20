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
}
