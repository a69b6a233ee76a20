using System.Diagnostics;
using System.Numerics.Tensors;
using Dpwa.Simulation;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;
using static Dpwa.Tests.Simulation.Simulations;

namespace Dpwa.Tests.Simulation;

/// <summary>Tests the trace, the timing and the traffic of a <see cref="TrainingSimulation"/> without jitter.</summary>
public class SimulatorTests
{
    /// <summary>The payload of the smallest model.</summary>
    private const int ModelBytes = 64;

    private static readonly TrainingSettings Gossip = Lockstep(Pull), AllReduce = Lockstep(options: null);

    public static TheoryData<string> Methods => [.. GossipMethods.Names];

    [Fact]
    public void The_trace_hash_depends_only_on_the_seed_and_the_settings()
    {
        TrainingSettings unequalLinks = Gossip with { Network = new() { BytesPerSecond = Distribution.LogNormal(40_000, 2) } };
        Assert.Equal(Trace(Gossip), Trace(Gossip));
        Assert.NotEqual(Trace(Gossip), Trace(Gossip with { Seed = 2 }));
        Assert.Equal(Trace(unequalLinks), Trace(unequalLinks));
        Assert.NotEqual(Trace(unequalLinks), Trace(Gossip with { Network = new() { BytesPerSecond = 40_000 } }));

        static ulong Trace(TrainingSettings settings) => Run(settings, steps: 20, dimension: 1000).Cluster!.TraceHash;
    }

    /// <summary>Hash codes of strings and objects differ between processes, and must not affect a simulation.</summary>
    [Fact]
    public async Task Two_processes_with_the_same_seed_have_the_same_trace_hash()
    {
        string first = await TraceAsync(seed: "7");
        Assert.Matches("^trace hash: [0-9a-f]{16}$", first);
        Assert.Equal(first, await TraceAsync(seed: "7"));
        Assert.NotEqual(first, await TraceAsync(seed: "8"));

        static async Task<string> TraceAsync(string seed)
        {
            string[] arguments = [Path.Combine(AppContext.BaseDirectory, "Scale.dll"), "8", "auto", seed, "--unreliable"];
            var start = new ProcessStartInfo("dotnet", arguments) { RedirectStandardOutput = true, UseShellExecute = false };
            using Process process = Process.Start(start)!;
            string output = await process.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken);
            return output.TrimEnd().Split('\n')[^1];
        }
    }

    [Fact]
    public void Workers_of_equal_speed_stay_in_step_and_pull_one_model_per_step()
    {
        var walk = new RandomWalk(Gossip);
        for (int step = 1; step <= 20; step++)
        {
            walk.Run(1);
            Assert.All(Enumerable.Range(0, 8), rank => Assert.Equal(step, walk.Simulation.StepsOf(rank)));
            Assert.Equal(8 * step * ModelBytes, walk.Simulation.Cluster!.BytesSent);
        }
    }

    [Fact]
    public void A_straggler_slows_down_all_workers_of_an_all_reduce_and_only_itself_in_gossip()
    {
        Assert.Equal(7.1, StepsPerSecond(Gossip), 0.001);
        Assert.Equal(0.8, StepsPerSecond(AllReduce), 0.001);

        static double StepsPerSecond(TrainingSettings settings)
        {
            TrainingSimulation simulation = Run(settings with { Speeds = [0.1] }, steps: 100);
            return Enumerable.Range(0, 8).Sum(simulation.StepsOf) / simulation.Time.TotalSeconds;
        }
    }

    [Fact]
    public void An_all_reduce_waits_for_the_slowest_link()
    {
        var rates = Distribution.LogNormal(40_000, 2);
        double slowest = VirtualNetwork.Rates(rates, 8, AllReduce.Seed).Min();
        TrainingSimulation simulation = Run(AllReduce with { Network = new() { BytesPerSecond = rates } }, steps: 20, dimension: 1000);
        Assert.Equal(20 * (1 + 2 * 7.0 / 8 * 4032 / slowest + 0.006), simulation.Time.TotalSeconds, 0.001);
    }

    [Fact]
    public void An_all_reduce_gives_the_exact_mean_after_one_step()
    {
        var walk = new RandomWalk(AllReduce);
        float[] mean = walk.Mean;
        Assert.True(walk.SquaredDistance > 1);
        walk.Simulation.Advance(1);
        Assert.Equal(0, walk.SquaredDistance);
        Assert.InRange(TensorPrimitives.Distance(mean, walk.Mean), 0, 1e-6);
        Assert.Equal(2 * 7 * ModelBytes, walk.Simulation.BytesSent);
    }

    [Fact]
    public void A_rule_can_limit_the_cluster_to_one_exchange_per_step() =>
        Assert.Equal(20 * ModelBytes, Run(Lockstep(Pull with { Rule = new OnePairRule() }), steps: 20).Cluster!.BytesSent);

    [Fact]
    public void Two_partitions_separate_three_workers()
    {
        Assert.NotEqual(0, BytesSent(0));
        Assert.Equal(0, BytesSent(0, 1));

        static long BytesSent(params int[] isolated)
        {
            NetworkPartition[] partitions = [.. isolated.Select(rank => new NetworkPartition(rank, rank, default, TimeSpan.MaxValue))];
            return ClassifierRun.Train(Lockstep(new()) with { Network = new() { Partitions = partitions } }, 3, steps: 5).BytesSent;
        }
    }

    [Theory]
    [MemberData(nameof(Methods))]
    public void Every_method_learns_and_keeps_the_workers_closer_than_they_are_without_a_network(string method)
    {
        var together = ClassifierRun.Train(Lockstep(new() { Method = method }), 4, steps: 200);
        var alone = ClassifierRun.Train(Lockstep(new()) with { Network = new() { FailureRate = 1 } }, 4, steps: 200);
        Assert.InRange(together.Loss, 0, ClassifierRun.UntrainedLoss / 2);
        Assert.InRange(together.Variance, 0, alone.Variance / 2);
        Assert.NotEqual(0, together.BytesSent);
    }

    [Fact]
    public void Workers_with_one_class_each_learn_all_classes_by_exchanging()
    {
        var options = new DpwaOptions { Method = "ad-psgd" };
        var together = ClassifierRun.Train(Lockstep(options), 8, steps: 200, byLabel: true);
        var alone = ClassifierRun.Train(Lockstep(options with { FetchProbability = 0 }), 8, steps: 200, byLabel: true);
        Assert.InRange(together.Variance, 0, alone.Variance / 3);

        // Workers that exchange are close to the mean model, so its loss on all classes is also theirs.
        Assert.InRange(together.Loss, 0, Math.Min(alone.Loss, ClassifierRun.UntrainedLoss / 2));
    }

    [Fact]
    public void Invalid_options_are_rejected() =>
        Assert.Throws<DpwaConfigurationException>(() => new RandomWalk(Lockstep(new() { FetchProbability = 2 })));

    private static TrainingSimulation Run(TrainingSettings settings, int steps, int dimension = 1)
    {
        TrainingSimulation simulation = new RandomWalk(settings, 8, dimension).Simulation;
        simulation.Advance(steps);
        return simulation;
    }
}
