using Dpwa.Tests.Methods;
using Dpwa.Tests.Tensors.Staging;

namespace Dpwa.Tests.Checkpoints;

/// <summary>Tests checkpoints that are saved before the worker's steps have found a NaN.</summary>
public sealed class NotFiniteCheckpointTests : IDisposable
{
    private static readonly ParameterLayout Layout = new(
        [new("w", [20_000], ElementType.Float32, TensorRole.Parameter), new("mean", [64], ElementType.Float32, TensorRole.Statistic)]);

    private readonly TemporaryCheckpoint _scratch = new();

    public void Dispose() => _scratch.Dispose();

    [Theory]
    [InlineData("sparse", true)]
    [InlineData("sparse", false)]
    [InlineData("gosgd", true)]
    [InlineData("ad-psgd", true)]
    public void The_worker_recovers_before_it_saves_and_its_next_step_reports_that(string method, bool queues)
    {
        using DeviceCluster cluster = Trained(method, queues);
        cluster[0].Device[0][12_345] = float.NaN;

        DeviceWorker saved = Save(cluster[0]);
        cluster.Train(20);

        Assert.All(saved.Device[0].Zip(cluster[1].Device[0]), pair => Assert.Equal(pair.First, pair.Second, 0.02));
        Assert.Equal(1, cluster[0].OptimizerRepairs);
        Assert.Single(cluster[0].Results, result => result.ModelWasReplaced);
    }

    [Fact]
    public void A_running_statistic_is_restored_without_the_parameters()
    {
        using DeviceCluster cluster = Trained("sparse", queues: false);
        cluster[0].Device[0][7] += 0.005f;
        float unpublished = cluster[0].Device[0][7];
        cluster[0].Device[1][7] = float.PositiveInfinity;

        DeviceWorker saved = Save(cluster[0]);

        Assert.All(saved.Device[1], value => Assert.True(float.IsFinite(value)));
        Assert.Equal(unpublished, saved.Device[0][7], 0.002);
        Assert.Equal(0, cluster[0].OptimizerRepairs);
    }

    [Fact]
    public void A_worker_that_cannot_recover_before_its_download_ends_refuses_to_save()
    {
        using var run = new NoisyQuadratic(2) { Network = NoisyQuadratic.Links(stepsPerModel: 100) };
        run.Train(5);
        run.Cluster.Freeze(1, frozen: true);
        run.Train(300, only: [0]);
        run.Cluster.Freeze(1, frozen: false);
        run.Train(50);
        run[1].Weights[7] = float.NaN;

        Assert.Throws<InvalidOperationException>(() => DpwaCheckpoint.Save(_scratch.Path, run[1].Dpwa));
        Assert.False(File.Exists(_scratch.Path));
    }

    [Fact]
    public void Without_recovery_the_checkpoint_has_the_model_as_it_is()
    {
        using DeviceCluster cluster = Trained("ad-psgd", queues: true, recovers: false);
        cluster[0].Device[0][7] = float.NaN;

        Assert.Equal(float.NaN, Save(cluster[0]).Device[0][7]);
    }

    private static DeviceCluster Trained(string method, bool queues, bool recovers = true)
    {
        var options = new DpwaOptions { Method = method, Policies = new() { NanRecovery = recovers } };
        var cluster = new DeviceCluster(2, Layout, options: options, queues: queues);
        cluster.Train(20);
        (cluster[0] as QueuedWorker)?.Drain();
        return cluster;
    }

    /// <summary>Saves a checkpoint, and returns a model that has loaded it.</summary>
    private DeviceWorker Save(DeviceWorker worker)
    {
        DpwaCheckpoint.Save(_scratch.Path, worker.Dpwa);
        var loaded = new DeviceWorker(Layout, index: 0);
        DpwaCheckpoint.LoadWeights(_scratch.Path, loaded);
        return loaded;
    }
}
