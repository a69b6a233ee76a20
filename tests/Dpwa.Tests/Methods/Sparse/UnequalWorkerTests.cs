using Dpwa.Methods.Sparse;
using Dpwa.Monitoring;
using Dpwa.Tensors.Staging;
using Dpwa.Tests.Tensors.Staging;

namespace Dpwa.Tests.Methods.Sparse;

/// <summary>Tests that slow and disconnected workers keep their progress, and that a worker says if its visits fall behind.</summary>
public class UnequalWorkerTests
{
    private const int Blocks = 64, Length = Blocks * WeightBlock.MaxLength;

    private static readonly ParameterLayout Layout = new([new("w", [Length], ElementType.Float32, TensorRole.Parameter)]);

    private static readonly DpwaOptions Sparse = GossipMethods.Options(GossipMethods.Sparse);

    [Theory]
    [InlineData(5, false)]
    [InlineData(5, true)]
    [InlineData(60, false)]
    [InlineData(60, true)]
    public void A_slow_worker_keeps_its_progress_in_every_block_and_gets_that_of_its_peer(int slowdown, bool queues)
    {
        using DeviceCluster cluster = Start(queues, bufferBytes: Length / 2, slowdown);
        cluster[0].Drift = 2e-3f;
        cluster[0].Noise = cluster[1].Noise = 0;
        cluster[0].Learns = index => index % 2 == 0;
        float[] initial = [.. cluster[1].Device[0]];
        cluster[1].Device[0] = [.. initial.Select((x, i) => i % 2 == 1 ? x + 0.01f : x)];

        cluster.Start(cluster[0], 120);
        cluster.Train(120, only: [1]);

        // Gossip shrinks a residual, but only a reset makes it 0. In many more steps, it would shrink below the rounding error.
        float[][] moved = [.. cluster[1].Device[0].Zip(initial, (now, first) => now - first).Chunk(2)];
        Assert.DoesNotContain(moved, pair => pair[1] <= 0);
        Assert.InRange(moved.Average(pair => pair[0]), 0.1, 0.25);
    }

    [Fact]
    public void A_slower_worker_gets_more_buffers_instead_of_waiting_for_its_device()
    {
        using DeviceCluster cluster = Start(queues: true, bufferBytes: Length / 3, slowdown: 4);
        (QueuedWorker fast, QueuedWorker slow) = ((QueuedWorker)cluster[0], (QueuedWorker)cluster[1]);
        int before = slow.Synchronizations;

        cluster.Start(fast, 200);
        cluster.Train(200, only: [1]);

        Assert.Equal(before, slow.Synchronizations);
        Assert.Equal((IDeviceQueue.MinBuffers, IDeviceQueue.MinBuffers + 2), (fast.Buffers, slow.Buffers));
    }

    [Theory]
    [InlineData(Length / 4, 1)]
    [InlineData(Length, 0)]
    public void Rare_visits_are_reported_once(int bufferBytes, int warnings)
    {
        using DeviceCluster cluster = Start(queues: true, bufferBytes);
        cluster.Train(200);
        Assert.Equal(warnings, cluster[0].Logs.Of(nameof(LogMessages.VisitsAreRare)).Length);
    }

    [Theory]
    [InlineData(180, 0.8, 0.85)]
    [InlineData(0, 0.99, 1)]
    public void Progress_during_a_short_outage_is_published_afterwards_unless_that_is_off(int timeoutSeconds, double low, double high)
    {
        using var run = new NoisyQuadratic(2) { Options = Sparse with { OutageTimeout = TimeSpan.FromSeconds(timeoutSeconds) } };
        run[0].Rate = run[1].Rate = run[0].NoiseLevel = 0;
        run.Train(10);
        run.Cluster.Freeze(1, frozen: true);
        run.Cluster.Run(10 * run.Options.Timeout);
        double before = run[1].Loss;

        run[0].Rate = 0.005f;
        run.Train(20, only: [0]);
        Assert.Equal(UpdateOutcome.NoPeer, run[0].Results[^1].Outcome);

        // Published values are absolute, so any residual that is left would carry the earlier progress along.
        run[0].Rate = 0;
        run.Train(10, only: [0]);
        run.Cluster.Freeze(1, frozen: false);
        run.Train(200);

        Assert.Null(run[1].Decisions.StateTransferSource);
        Assert.InRange(run[1].Loss / before, low, high);
    }

    [Theory]
    [InlineData(40, 0)]
    [InlineData(200, 1)]
    public void A_long_outage_is_reported_once(int steps, int lines)
    {
        using var run = new NoisyQuadratic(2);
        run.Train(10);
        run[1].Dpwa.Dispose();

        run.Train(steps, only: [0]);

        Assert.Equal(lines, run[0].Logs.Of(nameof(LogMessages.TrainsAlone)).Length);
    }

    [Fact]
    [Slow]
    public void A_simulation_visits_a_large_model_as_often_as_a_small_one()
    {
        using var cluster = new DeviceCluster(1, new([new("w", [12 << 20], ElementType.Float32, TensorRole.Parameter)]), options: Sparse);
        cluster.Train(32);
        Assert.Equal(4, cluster[0].Decisions.StepsPerVisit, 0.5);
    }

    [Theory]
    [InlineData(250_000_000, 4)]
    [InlineData(1_000_000_000, 8)]
    public void A_very_large_model_is_visited_half_as_often(long weights, int steps) =>
        Assert.Equal(steps, new SparseGossip(weights).VisitInterval);

    private static DeviceCluster Start(bool queues, int bufferBytes, int slowdown = 1)
    {
        var cluster = new DeviceCluster(2, Layout, options: Sparse, queues: queues);
        foreach (QueuedWorker worker in cluster.Workers.OfType<QueuedWorker>())
            worker.BufferBytes = bufferBytes;
        Array.ForEach(cluster.Workers, worker => worker.Learns = _ => false);
        cluster[1].Slowdown = slowdown;
        cluster.Start(cluster[0], 3);
        cluster.Train(3 * slowdown, only: [1]);
        cluster.Cluster.Run(DeviceCluster.StepTime);
        Array.ForEach(cluster.Workers, worker => worker.Learns = _ => true);
        return cluster;
    }
}
