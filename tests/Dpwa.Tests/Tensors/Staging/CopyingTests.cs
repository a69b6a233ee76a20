using Dpwa.Tests.Support;

namespace Dpwa.Tests.Tensors.Staging;

/// <summary>Tests AD-PSGD with models on a device that the training thread copies in each step.</summary>
public class CopyingTests
{
    private const int Length = 1 << 17, Bytes = 2 * Length * sizeof(float);

    private static readonly ParameterLayout Layout = new(
    [
        new("a", [Length], ElementType.Float32, TensorRole.Parameter),
        new("b", [Length], ElementType.Float32, TensorRole.Parameter),
    ]);

    [Fact]
    public void The_model_crosses_the_bus_once_in_each_direction_and_no_step_is_lost()
    {
        using DeviceCluster cluster = Start(workers: 4);
        float[] initial = [.. cluster[0].Device[1]];
        cluster.Train(30);
        long before = cluster[0].StagedBytes;
        cluster.Train(64);

        Assert.InRange((cluster[0].StagedBytes - before) / 64.0 / Bytes, 1.5, 2);
        cluster.Cluster.Run(TimeSpan.FromSeconds(1));
        cluster.Merge();
        for (int i = 0; i < initial.Length; i += 7)
            Assert.Equal(initial[i] + cluster.Workers.Average(worker => worker.Learned[1][i]), cluster[0].Device[1][i], 1e-5);
    }

    [Fact]
    public void The_model_costs_at_most_three_copies()
    {
        using DeviceCluster cluster = Start(workers: 4);
        cluster.Train(60);
        Assert.All(cluster.Workers, worker => Assert.InRange(Inside.StateOf(worker.Dpwa)!.Bytes, Bytes, 3 * Bytes));
        cluster.Merge();
        Assert.All(cluster.Workers, worker => Assert.InRange(Inside.StateOf(worker.Dpwa)!.Bytes, Bytes, 3 * Bytes));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void A_NaN_anywhere_restores_all_blocks_and_the_optimizer_starts_again(int workers)
    {
        using DeviceCluster cluster = Start(workers);
        cluster.Train(10);
        cluster[0].Device[1][Length / 2] = float.NaN;
        cluster.Train(8);
        Assert.Single(cluster[0].Results, result => result.ModelWasReplaced);
        Assert.All(cluster[0].Device, tensor => Assert.DoesNotContain(tensor, float.IsNaN));
        Assert.Equal(1, cluster[0].OptimizerRepairs);
    }

    private static DeviceCluster Start(int workers) => new(workers, Layout, options: GossipMethods.Options("ad-psgd"));
}
