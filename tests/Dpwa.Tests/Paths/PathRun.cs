using Dpwa.Progress;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Tests.Paths;

/// <summary>The network of a run.</summary>
/// <param name="Name">The name of its row.</param>
/// <param name="Ping">The seconds of a round trip to the relay. Direct connections take twice as long, as the detour does.</param>
/// <param name="IsRelayed">Whether the workers are behind NAT.</param>
internal sealed record PathSetup(string Name, double Ping, bool IsRelayed = true)
{
    /// <summary>The bandwidth of a worker's link in Mbit/s.</summary>
    public double Megabits { get; init; } = 20;

    /// <summary>The same for the last worker; null if it does not differ.</summary>
    public double? MegabitsOfLast { get; init; }

    public double StepSeconds { get; init; } = 0.05;

    /// <summary>The seconds at which the first worker, which saves, is offline for two seconds.</summary>
    public double[] Hiccups { get; init; } = [];

    public PolicyOptions Policies { get; init; } = new();
}

/// <summary>The saved model of a run, the share of the samples that were repeated, and the seconds of the run and of its merge.</summary>
internal sealed record PathResult(double Accuracy, double AccuracyWithRareWords, double Repeated, double Seconds, double MergeSeconds);

/// <summary>Four workers that train a <see cref="Classifier"/> with sparse gossip, in virtual time.</summary>
internal sealed class PathRun(PathSetup setup, Questions data, int seed)
{
    private const int Workers = 4, Epochs = 3, Batch = 16;
    private const double Rate = 0.02, BytesPerMegabit = 125_000;
    private static readonly TimeSpan Hiccup = TimeSpan.FromSeconds(2);

    private readonly DpwaOptions _options =
        new DpwaOptions { Method = "sparse", Policies = setup.Policies, LoggerFactory = NullLoggerFactory.Instance }.Workers(Workers + 1);

    private PathResult? _result;

    private VirtualCluster Cluster => field ??= CreateCluster();

    public PathResult Run()
    {
        for (int rank = 0; rank < Workers; rank++)
            Cluster.Events.Watch(TrainAsync(rank));
        while (_result is null)
            Cluster.Run(TimeSpan.FromSeconds(1));
        return _result;
    }

    private VirtualCluster CreateCluster()
    {
        var network = new VirtualNetworkSettings
        {
            Latency = setup.IsRelayed ? setup.Ping / 2 : setup.Ping,
            BytesPerSecond = setup.Megabits * BytesPerMegabit,
            Partitions = [.. setup.Hiccups.Select(TimeSpan.FromSeconds).Select(at => new NetworkPartition(0, 0, at, at + Hiccup))],
        };
        var cluster = new VirtualCluster(_options, seed, network) { IsDropped = (_, to) => setup.IsRelayed && to < Workers };
        cluster.Network.SetRate(Workers - 1, (setup.MegabitsOfLast ?? setup.Megabits) * BytesPerMegabit);
        cluster.Network.SetRate(Workers, 1000 * BytesPerMegabit);
        if (setup.IsRelayed)
            cluster.StartRelay(Workers, new DpwaOptions { Discovery = new() { Gossip = Workers }, LoggerFactory = _options.LoggerFactory });
        return cluster;
    }

    private DpwaOptions OptionsOf(int rank)
    {
        if (!setup.IsRelayed)
            return _options.Workers(Workers);
        return _options with
        {
            Workers = [_options.Workers[rank]],
            Discovery = new() { Gossip = Workers, Seeds = [_options.Workers[Workers].Address] },
        };
    }

    private async ValueTask TrainAsync(int rank)
    {
        var model = new Classifier(data, seed);
        DpwaConnection dpwa = Cluster.Connect(rank, model, OptionsOf(rank));

        // Real programs take seconds to load their data, in which the workers find each other.
        await PauseAsync(5 + rank * setup.StepSeconds / Workers);
        dpwa.Worker.BeginPlan(new PlanRequest(DataKind.Divided, LengthUnit.Epochs, Epochs, data.Training.Length, Batch));
        while (dpwa.Worker.Continues(TimeSpan.Zero) is not false and var continues)
            await (continues is null ? PauseAsync(0.01) : StepAsync(dpwa, model));

        MergeResult? merge;
        while ((merge = dpwa.Worker.Merge(timeout: null, TimeSpan.Zero, isLeaving: false)) is null)
            await PauseAsync(0.01);
        if (!merge.Saves)
            return;
        RunSummary summary = merge.Summary;
        _result = new PathResult(
            model.AccuracyOn(data.Test), model.AccuracyOn(data.TestWithRareWords),
            (double)summary.SamplesReadTwice / summary.PlannedSamples,
            (summary.Duration - summary.StartupTime).TotalSeconds, summary.MergeTime.TotalSeconds);
    }

    private async ValueTask StepAsync(DpwaConnection dpwa, Classifier model)
    {
        DrawnBatch batch = dpwa.Worker.Batches.Draw(Batch);
        dpwa.UpdateSend(1);
        await PauseAsync(setup.StepSeconds);
        IEnumerable<int> positions = batch.Samples.SelectMany(range => Enumerable.Range((int)range.First, range.Count));
        model.Step(positions.Select(position => data.Training[position % data.Training.Length]), Rate * (1 - dpwa.Progress!.Value));
        dpwa.Worker.Batches.Consume();
        while (dpwa.Worker.EndStep(1, TimeSpan.Zero) is null)
            await PauseAsync(0.001);
    }

    private async ValueTask PauseAsync(double seconds) => await Cluster.Events.Until(Cluster.Now + TimeSpan.FromSeconds(seconds));
}
