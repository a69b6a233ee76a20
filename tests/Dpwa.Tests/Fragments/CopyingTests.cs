using Dpwa.Policies;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Fragments;

/// <summary>Tests what the trainer copies, and the memory, if a step has time for only a part of the model.</summary>
public class CopyingTests
{
    private const int Length = 1 << 17, Bytes = 2 * Length * sizeof(float);

    private static readonly ParameterLayout Layout = new(
    [
        new("a", [Length], ElementType.Float32, TensorRole.Parameter),
        new("b", [Length], ElementType.Float32, TensorRole.Parameter),
    ]);

    [Fact]
    public void Only_the_due_and_the_changed_blocks_cross_the_bus_and_no_step_is_lost()
    {
        using DeviceCluster cluster = Start(workers: 4, level: 4);
        float[] initial = [.. cluster[0].Device[1]];
        cluster.Train(30);
        long before = cluster[0].StagedBytes;
        cluster.Train(64);

        // Two or three windows of 16 to the host, and one or two back.
        Assert.InRange((cluster[0].StagedBytes - before) / 64.0 / Bytes, 2.0 / 16, 5.0 / 16);
        Assert.Equal(FragmentLimit.Copying, cluster[0].Decisions.FragmentLimit);
        Assert.InRange(cluster[0].Decisions.StepsPerAverage, 7, 20);
        cluster.Cluster.Run(TimeSpan.FromSeconds(1));
        cluster.Merge();
        for (int i = 0; i < initial.Length; i += 7)
            Assert.Equal(initial[i] + cluster.Workers.Average(worker => worker.Learned[1][i]), cluster[0].Device[1][i], 1e-5);
    }

    [Theory]
    [InlineData(0, 3)]
    [InlineData(4, 2)]
    public void The_model_costs_at_most_three_copies(ushort level, int copiesInTraining)
    {
        using DeviceCluster cluster = Start(workers: 4, level);
        cluster.Train(60);
        Assert.All(cluster.Workers, worker => Assert.InRange(Inside.StateOf(worker.Dpwa)!.Bytes, Bytes, copiesInTraining * Bytes));
        cluster.Merge();
        Assert.All(cluster.Workers, worker => Assert.InRange(Inside.StateOf(worker.Dpwa)!.Bytes, Bytes, 3 * Bytes));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void A_NaN_anywhere_restores_all_blocks_and_the_optimizer_starts_again(int workers)
    {
        using DeviceCluster cluster = Start(workers, level: 3);
        cluster.Train(10);
        cluster[0].Device[1][Length / 2] = float.NaN;
        cluster.Train(8);
        Assert.Single(cluster[0].Results, result => result.ModelWasReplaced);
        Assert.All(cluster[0].Device, tensor => Assert.DoesNotContain(tensor, float.IsNaN));
        Assert.Equal(1, cluster[0].OptimizerRepairs);
    }

    [Fact]
    public void A_peer_with_one_damaged_block_is_rejected_as_a_whole_until_that_is_healthy_again()
    {
        using DeviceCluster cluster = Start(workers: 2, level: 3);
        cluster.Train(40);
        float healthy = cluster[0].Device[1][Length / 2];
        cluster[1].Device[1][Length / 2] = 1e4f;
        cluster.Train(12);
        Assert.Equal(["w2"], cluster[0].Decisions.RejectedPeers);
        Assert.Equal(healthy, cluster[0].Device[1][Length / 2], 0.01);

        cluster[1].Device[1][Length / 2] = healthy;
        cluster.Train(40);
        Assert.Empty(cluster[0].Decisions.RejectedPeers);
    }

    [Fact]
    public void A_diverged_fragment_is_rejected_although_it_has_never_been_averaged()
    {
        using DeviceCluster cluster = Start(workers: 2, level: 5);
        cluster.Train(4);
        cluster[1].Device[1].AsSpan().Fill(1e6f);
        cluster.Train(20);
        Assert.InRange(cluster[0].Device[1].Max(), 0, 10);
    }

    /// <summary>The model has 200 MB, and a copy runs at 2 GB/s.</summary>
    [Theory]
    [InlineData(2000, 0)]
    [InlineData(300, 4)]
    [InlineData(100, 5)]
    [InlineData(1, 6)]
    public void The_window_is_the_largest_whose_copies_take_a_tenth_of_a_step(int milliseconds, int level)
    {
        var steps = new StepTimer();
        var sizer = new CopySizer(isOn: true, ParameterLayout.Flat(50_000_000), steps);
        for (int step = 0; step < 20; step++)
        {
            steps.Stepped(TimeSpan.FromMilliseconds(step * milliseconds));
            sizer.Measured(20_000_000, TimeSpan.FromMilliseconds(10));
        }

        Assert.InRange(sizer.Level, level, level + 1);
    }

    private static DeviceCluster Start(int workers, ushort level)
    {
        // Without the outer optimizer, the merged model is the mean of all steps.
        var options = new DpwaOptions { Codec = PayloadCodec.Float32, Policies = new() { OuterOptimizer = false } };
        var cluster = new DeviceCluster(workers, Layout, options: options);
        foreach (DeviceWorker worker in cluster.Workers)
            Inside.PoliciesOf(cluster.Connect(worker)).Copies.FixedLevel = level;
        return cluster;
    }
}
