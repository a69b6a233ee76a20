using Dpwa.Tests.Tensors.Staging;

namespace Dpwa.Tests.Methods.OneWay;

public class ChangeFilterTests
{
    private static readonly ParameterLayout Layout = new(
        [new("w", [2048], ElementType.Float32, TensorRole.Parameter), new("mean", [64], ElementType.Float32, TensorRole.Statistic)]);

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_burst_of_changes_is_accepted_if_the_tensor_has_had_one_of_that_size(bool hasHadOne)
    {
        using var cluster = new DeviceCluster(2, Layout, options: GossipMethods.Options(GossipMethods.Sparse));
        cluster.Train(2);
        cluster[0].Device[0][5] += hasHadOne ? 1 : 0;
        cluster.Train(300);
        float before = cluster[1].Device[0][7];

        cluster[0].Device[0][7] += 1;
        cluster.Train(30);

        Assert.Equal(hasHadOne ? 1 : 0, cluster[1].Device[0][7] - before, 0.05);
        Assert.Equal(hasHadOne, cluster[0].Logs.Warnings.Length == 0);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Diverged_running_statistics_reach_a_peer_only_without_the_filter(bool filters)
    {
        using var cluster = new DeviceCluster(
            2, Layout, options: new() { Method = GossipMethods.Sparse, Policies = new() { OutlierFilter = filters } });
        cluster.Train(100);

        cluster[0].Drift = 1000;
        cluster.Train(100);

        Assert.Equal(filters, cluster[1].Device[1].Max(Math.Abs) < 10);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_diverged_block_is_restored_although_rounding_has_erased_its_weights(bool queues)
    {
        using var cluster = new DeviceCluster(2, Layout, options: GossipMethods.Options(GossipMethods.Sparse), queues: queues);
        cluster.Train(100);
        float[] before = [.. cluster[0].Device[0]];

        Array.Fill(cluster[0].Device[0], 1e9f);
        cluster.Train(40);

        Assert.All(before.Zip(cluster[0].Device[0]), pair => Assert.Equal(pair.First, pair.Second, 0.02));
    }

    [Fact]
    public void A_paused_worker_follows_the_warm_up_of_a_peer()
    {
        using var cluster = new DeviceCluster(2, new([Layout.Tensors[0]]), options: GossipMethods.Options(GossipMethods.Sparse));
        foreach (DeviceWorker worker in cluster.Workers)
            Array.Clear(worker.Device[0]);

        for (int step = 1; step <= 200; step++)
        {
            cluster[0].Drift = cluster[1].Drift = 1e-5f * step;
            cluster.Train(1, only: step <= 32 ? [0, 1] : [1]);
        }

        cluster.Train(1);
        Assert.Empty(cluster[0].Logs.Warnings);
    }

    [Theory]
    [InlineData(30)]
    [InlineData(45)]
    [InlineData(80)]
    public void A_restarted_worker_is_accepted_although_the_running_statistics_have_moved_on(int stepsAway)
    {
        using var cluster = new DeviceCluster(2, Layout, options: GossipMethods.Options(GossipMethods.Sparse));
        foreach (DeviceWorker worker in cluster.Workers)
            Array.Clear(worker.Device[1]);
        cluster.Train(40, Move(0.005f));
        cluster[1].Dpwa.Dispose();
        cluster.Train(stepsAway, Move(0.02f), only: [0]);

        cluster.Connect(cluster[1], isRestarted: true);
        cluster.Train(60, Move(0.02f));

        Assert.Empty(cluster.Logged("PeerRejected"));
        Assert.Equal(cluster[0].Device[1][0], cluster[1].Device[1][0], 0.1);

        static Action<DeviceWorker> Move(float step) => worker => worker.Device[1][0] += step;
    }

    [Fact]
    public void The_first_use_of_an_expert_that_has_only_decayed_is_accepted()
    {
        var layout = new ParameterLayout([Layout.Tensors[0], new("expert", [64], ElementType.Float32, TensorRole.Parameter)]);
        using var cluster = new DeviceCluster(2, layout, options: GossipMethods.Options(GossipMethods.Sparse));
        foreach (DeviceWorker worker in cluster.Workers)
        {
            (worker.Noise, worker.Decay, worker.Learns) = (0.1f, 1e-5f, index => index >= 64);
            Array.Fill(worker.Device[1], 0.02f);
        }

        cluster.Train(100);
        cluster[0].Device[1][7] += 0.1f;
        cluster.Train(30);

        Assert.Equal(0.12, cluster[1].Device[1][7], 0.01);
    }

    [Fact]
    public void Running_statistics_that_grow_in_all_workers_are_still_averaged()
    {
        using var cluster = new DeviceCluster(2, Layout, options: GossipMethods.Options(GossipMethods.Sparse));
        cluster.Train(100);

        Array.Fill(cluster[0].Device[1], 1000);
        Array.Fill(cluster[1].Device[1], 1200);
        cluster.Train(200);

        Assert.InRange(cluster[0].Device[1][0], 1000, 1200);
        Assert.Equal(cluster[0].Device[1][0], cluster[1].Device[1][0], 1.0);
    }
}
