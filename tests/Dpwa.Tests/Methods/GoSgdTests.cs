using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods;

/// <summary>Tests that GoSGD mixes the models of the workers that train, whatever another worker does.</summary>
public class GoSgdTests
{
    private const int Workers = 4;
    private const int Steps = 400;
    private const float Drift = 0.001f;
    private static readonly TimeSpan Training = TimeSpan.FromMilliseconds(20);

    public enum Trouble
    {
        None,
        NotANumber,
        NothingPublished,
        Hangs,
        Fast,
        Slow,
    }

    [Theory]
    [InlineData(Trouble.None)]
    [InlineData(Trouble.NotANumber)]
    [InlineData(Trouble.NothingPublished)]
    [InlineData(Trouble.Hangs)]
    [InlineData(Trouble.Fast)]
    [InlineData(Trouble.Slow)]
    public void Healthy_workers_stay_together_and_keep_their_progress(Trouble trouble)
    {
        DpwaOptions options = GossipMethods.Options("gosgd") with
        {
            FetchProbability = 1,
            Seed = 1,
            Bootstrap = BootstrapSource.None,
            Workers = [.. Enumerable.Range(0, Workers).Select(i => new WorkerAddress($"w{i}", "virtual", 45_000 + i))],
        };
        var cluster = new VirtualCluster(options, ParameterLayout.Flat(300), seed: 1);
        int averaged = 0;
        for (int step = 0; step < Steps; step++)
        {
            for (int i = 0; i < Workers; i++)
            {
                for (int times = i > 0 ? 1 : Times(trouble, step); times > 0; times--)
                {
                    if (trouble == Trouble.NotANumber && i == 0 && step >= 20)
                        cluster.Model(0).Values()[0] = float.NaN;
                    cluster.UpdateSend(i, 1);
                    cluster.Model(i).Values()[^1] += i * Drift;
                    cluster.Run(Training / Workers);
                    UpdateResult result = cluster.UpdateWait(i, 1);
                    averaged += i > 0 && step >= Steps / 2 && result.Outcome == UpdateOutcome.Averaged ? 1 : 0;
                }
            }
        }

        // Alone, they would be 2 · Steps drifts apart. A worker that held all of the weight would keep them at 0.
        float[] ends = [.. Enumerable.Range(1, Workers - 1).Select(i => cluster.Model(i).Values()[^1] / Drift)];
        Assert.InRange(ends.Max() - ends.Min(), 0, Steps / 10);
        Assert.InRange(ends.Min(), Steps / 2, (Workers - 1) * Steps);

        // The three healthy workers still average with each other in the second half of the steps.
        Assert.InRange(averaged, Steps / 4, (Workers - 1) * Steps);
    }

    /// <summary>Each worker has started alone, so both count their steps as rank 0's, and a late packet looks stale.</summary>
    [Fact]
    public void Workers_that_have_added_each_other_mix_despite_a_long_delay()
    {
        float[][] models = [[0], [8]];
        TimeSpan latency = 20 * VirtualMesh.Batch;
        var options = new DpwaOptions { Method = "gosgd", Timeout = 10 * latency };
        using var mesh = VirtualMesh.Published(models, options, new VirtualNetworkSettings { Latency = latency.TotalSeconds });

        // With most of its push-sum weight under way, GoSGD converges slowly.
        for (int step = 0; step < 80_000; step++)
            mesh.Step(models);

        Assert.All(models, model => Assert.Equal(4, model[0], 0.5f));
    }

    [Theory]
    [InlineData(BootstrapSource.Peer, 3, 7)]
    [InlineData(BootstrapSource.First, 2, 2)]
    public void Different_initial_weights_are_averaged_unless_those_of_rank_0_are_asked_for(BootstrapSource source, float low, float high)
    {
        float[][] models = [[2], [5], [8]];
        using var mesh = VirtualMesh.Start(3, new DpwaOptions { Method = "gosgd", Bootstrap = source });
        for (int step = 0; step < 100; step++)
            mesh.Step(models);
        Assert.All(models, model => Assert.InRange(model[0], low, high));

        MergeResult[] results = mesh.Together([0, 1, 2], index => mesh.Workers[index].FinalMerge(models[index], 1));
        Assert.All(results[0].Summary.Workers, share => Assert.Equal(Contribution.Merged, share.Contribution));
    }

    /// <summary>Returns the number of steps that the first worker takes while the others take one.</summary>
    private static int Times(Trouble trouble, int step) => trouble switch
    {
        Trouble.NothingPublished => 0,
        Trouble.Hangs => step < 20 ? 1 : 0,
        Trouble.Fast => 10,
        Trouble.Slow => step % 20 == 0 ? 1 : 0,
        _ => 1,
    };
}
