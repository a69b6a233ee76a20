using System.Numerics.Tensors;
using Dpwa.Monitoring;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Fragments;
using Dpwa.Tests.Support;
using static Dpwa.Tests.Fragments.DeviceCluster;

namespace Dpwa.Tests.Decisions;

/// <summary>Tests when the outer optimizer runs, how much it amplifies, and what becomes of its vectors.</summary>
public class OuterOptimizerTests
{
    private const int Length = 1 << 15;

    /// <summary>The progress of each value in a step, beside the noise of a <see cref="DeviceWorker"/>.</summary>
    private const float Drift = 1e-4f;

    private static readonly ParameterLayout Layout = new(
    [
        new("weight", [Length], ElementType.Float32, TensorRole.Parameter),
        new("running_mean", [1024], ElementType.Float32, TensorRole.Statistic),
    ]);

    private static readonly VirtualNetworkSettings Slow = Link(Layout.PayloadLength, steps: 48) with { CountsHeaders = false };

    [Theory]
    [InlineData(2, "", 2.12)]
    [InlineData(4, "", 3)]
    [InlineData(8, "", 4)]
    [InlineData(4, "outer_gain: 2", 2)]
    [InlineData(4, "outer_gain: 1", 0)]
    [InlineData(4, "policies: {outer_optimizer: off}", 0)]
    public void Steady_progress_is_multiplied_by_the_gain_and_running_statistics_are_not(int workers, string yaml, double gain)
    {
        DpwaOptions options = DpwaOptions.Parse($"discovery: {{folder: .}}\ncodec: float32\n{yaml}") with { Discovery = null };
        using DeviceCluster cluster = Start(workers, Link(Layout.PayloadLength, steps: 24), options);
        cluster.Train(800);
        (double weights, double statistics) = (Mean(cluster, tensor: 0), Mean(cluster, tensor: 1));

        cluster.Train(200);

        Assert.Equal(Math.Max(1, gain), (Mean(cluster, tensor: 0) - weights) / (200 * Drift), 0.1);
        Assert.Equal(1, (Mean(cluster, tensor: 1) - statistics) / (200 * Drift), 0.02);
        Assert.All(cluster.Workers, worker => Assert.Equal(gain, worker.Decisions.OuterGain, 0.01));
        LogEntry[] starts = cluster[0].Logs.Of(nameof(LogMessages.SwitchedForModel), ("Key", "outer_optimizer"), ("Change", "starts"));
        Assert.Equal(Math.Sign(gain), starts.Length);
        Assert.Equal(gain > 0 ? 8L * Length : null, Inside.StateOf(cluster[0].Dpwa)!.Outer.Vectors?.Bytes);
    }

    [Theory]
    [InlineData(2, 1.65)]
    [InlineData(5, 2.4)]
    public void The_more_often_a_value_is_averaged_the_smaller_the_gain_is(int link, double gain)
    {
        using DeviceCluster cluster = Start(4, Link(Layout.PayloadLength, link), new() { Codec = PayloadCodec.Float32 });
        cluster.Train(200);
        Assert.Equal(gain, cluster.Workers.Average(worker => worker.Decisions.OuterGain), 0.2);
    }

    /// <summary>Nothing pulls these models back, so any amplified disagreement adds up. Each value is averaged once in 70 steps.</summary>
    [Fact]
    public void With_the_largest_gain_and_rare_exchanges_the_workers_stay_together()
    {
        VirtualNetworkSettings network = Link(Layout.PayloadLength, steps: 64) with { CountsHeaders = false };
        using DeviceCluster cluster = Start(8, network, new() { OuterGain = 5, Codec = PayloadCodec.Float32 });
        Array.ForEach(cluster.Workers, worker => worker.Drift = 0);
        cluster.Train(600);
        double early = Distance(cluster[0], cluster[1]);
        cluster.Train(1400);
        Assert.InRange(Distance(cluster[0], cluster[1]), 0.5 * early, 2 * early);

        static double Distance(DeviceWorker one, DeviceWorker other) => TensorPrimitives.Distance<float>(one.Device[0], other.Device[0]);
    }

    [Theory]
    [InlineData(0.2, 1)]
    [InlineData(0.2, 16)]
    [InlineData(4, 1)]
    public void If_the_link_is_not_the_limit_or_averaging_is_frequent_it_takes_no_memory(double link, int every)
    {
        VirtualNetworkSettings network = Link(Layout.PayloadLength, link) with { CountsHeaders = false };
        using DeviceCluster cluster = Start(2, network, new() { ExchangeEvery = every });
        cluster.Train(50 * every + 50);
        Assert.Empty(cluster[0].Logs.Of(nameof(LogMessages.SwitchedForModel), ("Key", "outer_optimizer")));
        Assert.Null(Inside.StateOf(cluster[0].Dpwa)!.Outer.Vectors);
    }

    [Fact]
    public void It_also_runs_if_copying_is_the_limit_and_stops_when_that_ends()
    {
        using DeviceCluster cluster = Start(2, new());
        SetLevel(3);
        cluster.Train(60);
        Assert.Equal(FragmentLimit.Copying, cluster[0].Decisions.FragmentLimit);
        Assert.True(cluster[0].Decisions.OuterGain > 1);

        SetLevel(0);
        cluster.Train(250);

        Assert.Single(cluster[0].Logs.Of(nameof(LogMessages.SwitchedForModel), ("Key", "outer_optimizer"), ("Change", "stops")));
        Assert.Null(Inside.StateOf(cluster[0].Dpwa)!.Outer.Vectors);

        void SetLevel(ushort level) => Array.ForEach(cluster.Workers, worker => Inside.PoliciesOf(worker.Dpwa).Copies.FixedLevel = level);
    }

    [Fact]
    public void A_jump_is_not_amplified_and_the_outer_optimizer_returns_after_it()
    {
        using DeviceCluster cluster = Start(2, Slow);
        Array.ForEach(cluster.Workers, worker => worker.Drift = 0);
        cluster.Train(100);
        double before = Mean(cluster, tensor: 0);

        cluster[1].Drift = 0.01f;
        cluster.Train(1);
        cluster[1].Drift = 0;
        cluster.Train(10);
        Assert.All(cluster.Workers, worker => Assert.Equal(0, worker.Decisions.OuterGain));
        cluster.Train(300);

        Assert.Equal(0.005, Mean(cluster, tensor: 0) - before, 0.0005);
        Assert.All(cluster.Workers, worker => Assert.True(worker.Decisions.OuterGain > 1));
    }

    [Fact]
    public void A_NaN_costs_one_step_and_not_the_reserve()
    {
        using DeviceCluster cluster = Start(2, Slow);
        cluster.Train(400);
        double before = Mean(cluster, tensor: 0);
        cluster[0].Device[0][7] = float.NaN;

        cluster.Train(50);

        Assert.Single(cluster[0].Results, result => result.ModelWasReplaced);
        Assert.Equal(2.1, (Mean(cluster, tensor: 0) - before) / (50 * Drift), 0.15);
    }

    [Fact]
    public void Loaded_weights_get_nothing_of_the_old_reserve()
    {
        using DeviceCluster cluster = Start(2, Slow);
        float[] checkpoint = [.. cluster[0].Device[0]];
        cluster.Train(400);
        cluster.Cluster.Run(10 * StepTime);
        foreach (DeviceWorker worker in cluster.Workers)
        {
            checkpoint.CopyTo(worker.Device[0], 0);
            worker.Dpwa.WeightsLoaded();
            worker.Drift = 0;
        }

        cluster.Train(200);

        Assert.Equal(checkpoint.Average(value => (double)value), Mean(cluster, tensor: 0), 2 * Drift);
    }

    [Fact]
    public void The_final_merge_frees_the_vectors_and_takes_the_mean_of_the_models_as_they_are()
    {
        using DeviceCluster cluster = Start(3, Slow);
        cluster.Train(200);
        cluster.Cluster.Run(10 * StepTime);
        double[] published = [.. cluster.Workers.Select(worker => MeanOfState(worker.Dpwa))];

        cluster.Merge();

        Assert.Equal(published.Average(), Mean(cluster, tensor: 0), 1e-6);
        Assert.All(cluster.Workers, worker => Assert.Null(Inside.StateOf(worker.Dpwa)!.Outer.Vectors));

        static double MeanOfState(DpwaConnection dpwa) =>
            new Faults.ModelValues(Layout).Of(Inside.StateOf(dpwa)!.Newest!)[..Length].Average();
    }

    private static DeviceCluster Start(int workers, VirtualNetworkSettings network, DpwaOptions? options = null)
    {
        var cluster = new DeviceCluster(workers, Layout, network, options);
        foreach (DeviceWorker worker in cluster.Workers)
        {
            worker.Drift = Drift;
            cluster.Connect(worker);
        }

        return cluster;
    }

    private static double Mean(DeviceCluster cluster, int tensor) =>
        cluster.Workers.Average(worker => worker.Device[tensor].Average(value => (double)value));
}
