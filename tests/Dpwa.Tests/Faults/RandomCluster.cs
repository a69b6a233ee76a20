using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Rpc;
using Dpwa.Simulation;
using Dpwa.Tests.Faults.Judges;

namespace Dpwa.Tests.Faults;

/// <summary>
/// One training that a seed determines: a <see cref="ClusterPlan"/> under a <see cref="FaultSchedule"/>, a recovery, and the final merge.
/// The judges watch every change of every model.
/// </summary>
internal sealed class RandomCluster
{
    private readonly ClusterPlan _plan;
    private readonly VirtualCluster _cluster;
    private readonly Evidence _evidence;
    private readonly DecisionJudge _decisions;
    private readonly WeightJudge _weights;
    private readonly Trainers _trainers;
    private readonly FaultSchedule _faults;

    public RandomCluster(ClusterPlan plan)
    {
        _plan = plan;
        var values = new ModelValues(plan.Layout);
        RandomModel[] models = [.. plan.Options.Workers.Select(_ => new RandomModel(plan, values))];
        _cluster = new(plan.Options, worker => new VirtualModel(models[worker]), plan.Seed, plan.Network)
        {
            Faults = _ => plan.Connection,
            IsBehindFirewall = worker => worker == plan.Hidden,
        };
        _evidence = new(plan, _cluster, values);
        (_decisions, _weights) = (new(_evidence), new(_evidence));
        _trainers = new(_evidence, models, _decisions);
        _faults = new(plan, _cluster, _trainers, _weights);
    }

    public IReadOnlyDictionary<Occurrence, int> Occurrences => _evidence.Occurrences;

    public ulong Trace => _cluster.TraceHash;

    private IEnumerable<int> Workers => Enumerable.Range(0, _plan.Workers);

    public void Run()
    {
        if (_plan.HasFaults)
            _faults.Begin();
        Train(TimeSpan.FromSeconds(_plan.TrainsLong ? 40 : 9));
        AllGoOnExchanging();
        _faults.End();
        AllAverageWithEachOtherAgain();
        var merge = new MergeJudge(_evidence);
        Train(_faults.BeforeMerge());

        // No more steps: what is under way ends.
        _trainers.AreStopped = true;
        _cluster.Run(TimeSpan.FromSeconds(20));
        _trainers.Finish();
        _weights.Check(isQuiet: true);
        _decisions.Finish();
        merge.Merge(outliers: [.. Workers.Where(worker => _trainers.Models[worker].OutlierScale is not null)]);
        if (!_plan.HasFaults)
        {
            Assert.All(_plan.Logs.Of(nameof(LogMessages.PeerFailed)), line => Assert.Equal(nameof(FailureKind.Unreachable), line["Kind"]));
            Assert.Empty(_plan.Logs.Of(nameof(LogMessages.ClientRejected)));
        }
    }

    /// <summary>Neither a worker that hangs nor faulty connections stop the others, although an exchange may take a while.</summary>
    private void AllGoOnExchanging()
    {
        int[] running = [.. Workers.Where(worker => worker != _faults.Hanging)];
        _evidence.Active.Clear();
        TrainUntil(seconds: 60, () => running.Length < 2 ? null : First(running.Except(_evidence.Active), w => $"w{w} does not exchange"));
    }

    /// <summary>No failure, rejection, takeover or load keeps two healthy workers apart for good.</summary>
    private void AllAverageWithEachOtherAgain()
    {
        // A worker that has hung may not have published its last jump yet.
        long[] rounds = [.. Workers.Select(worker => Round(worker) + _plan.Options.ExchangeEvery + 2)];
        TrainUntil(seconds: 60, () => First(Workers.Where(w => Round(w) < rounds[w]), w => $"w{w} does not train"));

        (int, int)[] pairs = [.. from one in Workers from other in Workers where one != other select (one, other)];
        _evidence.Averaged.Clear();
        TrainUntil(seconds: 300, () => First(pairs.Except(_evidence.Averaged), p => $"w{p.Item1} does not average with w{p.Item2}"));
        if (_plan.Options.Exchange != ExchangeKind.Swap)
            return;

        // Nor does the choice of fragments leave a block out.
        (int, int)[] blocks = [.. from one in Workers from block in Enumerable.Range(0, _plan.Layout.Grid.Count) select (one, block)];
        _evidence.AveragedBlocks.Clear();
        TrainUntil(seconds: 60, () => First(blocks.Except(_evidence.AveragedBlocks), b => $"w{b.Item1} does not average block {b.Item2}"));

        // One exchange of a block does not undo a jump, least of all if its difference was too large to be quantized.
        if (_trainers.Models.All(model => model.OutlierScale is null))
            TrainUntil(seconds: 60, () => First(pairs.Where(AreUnusuallyFar), p => $"w{p.Item1} stays far away from w{p.Item2}"));
    }

    private bool AreUnusuallyFar((int One, int Other) pair)
    {
        OutlierFilter filter = _cluster[pair.One].Worker.Model!.Policies.Outliers;
        double distance = ModelValues.Distance(_evidence.Model(pair.One), _evidence.Model(pair.Other));
        return filter.CanJudge && filter.TimesUsual(distance * distance) > OutlierFilter.ManyTimesUsual;
    }

    private long Round(int worker) => _cluster[worker].Worker.Clock.Round;

    private void TrainUntil(int seconds, Func<string?> problem)
    {
        TimeSpan end = _cluster.Now + TimeSpan.FromSeconds(seconds);
        while (problem() is { } text)
        {
            Assert.True(_cluster.Now < end, $"{text} within {seconds} s");
            Train(TimeSpan.FromMilliseconds(200));
        }
    }

    private void Train(TimeSpan duration)
    {
        for (TimeSpan end = _cluster.Now + duration; _cluster.Now < end;)
        {
            _cluster.Run(TimeSpan.FromMilliseconds(20));
            _weights.Check(isQuiet: false);
        }
    }

    private static string? First<T>(IEnumerable<T> items, Func<T, string> text) => items.Select(text).FirstOrDefault();
}
