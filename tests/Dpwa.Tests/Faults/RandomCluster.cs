using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Faults.Checkers;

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
    private readonly DecisionChecker _decisions;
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
            IsBehindFirewall = plan.IsHidden,
        };
        _evidence = new(plan, _cluster, values);
        _decisions = new(_evidence);
        _trainers = new(_evidence, models, _decisions);
        _faults = new(plan, _cluster, _trainers);
    }

    public IReadOnlyDictionary<Occurrence, int> Occurrences => _evidence.Occurrences;

    public ulong Trace => _cluster.TraceHash;

    private IEnumerable<int> Workers => Enumerable.Range(0, _plan.Workers);

    public void Run()
    {
        if (_plan.HasFaults)
            _faults.Begin();
        var training = TimeSpan.FromSeconds(_plan.TrainsLong ? 40 : 9);
        _cluster.Run(_plan.Network.Partitions.Select(partition => partition.To).Append(training).Max());
        AllGoOnExchanging();
        _faults.End();
        TimeSpan connected = AllAverageWithEachOtherAgain();
        var merge = new MergeChecker(_evidence);
        _cluster.Run(_faults.BeforeMerge());

        // No more steps: what is under way ends.
        _trainers.AreStopped = true;
        _cluster.Run(TimeSpan.FromSeconds(20));
        _trainers.Finish();
        _decisions.Finish();
        merge.Merge([.. Workers.Where(worker => _trainers.Models[worker].OutlierScale is not null)], _trainers.Contribution);
        foreach (int worker in Workers)
            _trainers.CheckLedger(worker, isComplete: !_plan.HasFaults);
        if (_plan.HasFaults)
            return;
        Assert.All(_plan.Logs.Of(nameof(LogMessages.PeerFailed)), line => Assert.Equal(nameof(FailureKind.Unreachable), line["Kind"]));
        Assert.Empty(_plan.Logs.Of(nameof(LogMessages.ClientRejected)));
        if (!_plan.HasSlowLink)
            _evidence.Messages.AllHaveArrived(since: _plan.IsGoSgd ? TimeSpan.Zero : connected);
    }

    /// <summary>Neither a worker that hangs nor faulty connections stop the others, although an exchange may take a while.</summary>
    private void AllGoOnExchanging()
    {
        int[] running = [.. Workers.Where(worker => worker != _faults.Hanging && (_plan.Hub < 0 || _plan.Hub != _faults.Hanging))];
        _evidence.Active.Clear();
        TrainUntil(seconds: 60, () => running.Length < 2 ? null : First(running.Except(_evidence.Active), w => $"w{w} does not exchange"));
    }

    /// <summary>No failure, rejection, state transfer or load keeps two healthy workers apart for good. Returns when all had met.</summary>
    private TimeSpan AllAverageWithEachOtherAgain()
    {
        // A worker that has hung may not have published its last jump yet.
        long[] rounds = [.. Workers.Select(worker => Round(worker) + _plan.Options.ExchangeEvery + 2)];
        TrainUntil(seconds: 60, () => First(Workers.Where(w => Round(w) < rounds[w]), w => $"w{w} does not train"));

        (int, int)[] pairs = [.. from one in Workers from other in Workers where one != other select (one, other)];
        _evidence.Averaged.Clear();
        TrainUntil(seconds: 300, () => First(pairs.Except(_evidence.Averaged), p => $"w{p.Item1} does not average with w{p.Item2}"));
        TimeSpan connected = _cluster.Now;
        TrainUntil(seconds: 60, () => First(Workers.Where(w => !_trainers.Models[w].IsFinite), w => $"w{w} does not get rid of its NaN"));

        // One exchange does not undo a jump. Sparse gossip must publish each weight several times, at 2 % of them per step.
        int seconds = _plan.HasOneWayMethod ? 300 : 60;
        if (_plan.Options.Method != "dpwa" && _trainers.Models.All(model => model.OutlierScale is null))
            TrainUntil(seconds, () => First(pairs.Where(AreUnusuallyFar), p => $"w{p.Item1} stays far away from w{p.Item2}"));
        if (_plan.HasOneWayMethod && !_plan.HasFaults)
            _cluster.Run(TimeSpan.FromSeconds(3));
        return connected;
    }

    private bool AreUnusuallyFar((int One, int Other) pair)
    {
        OutlierFilter filter = _cluster[pair.One].Worker.Model!.Parts.Policies.Outliers;
        double distance = ModelValues.Distance(_evidence.Model(pair.One), _evidence.Model(pair.Other));

        // Without gossip, non-IID data would keep the models apart by about a fifth of their size. After a partition, sparse
        // gossip may do so too: it keeps publishing the weights that the workers pull apart, and the others do not heal.
        double norm = ModelValues.Norm(_evidence.Model(pair.One));
        bool isFar = _plan is { HasOneWayMethod: true, HasSlowLink: false, HasFaults: false } && distance > 0.15 * norm;

        // The final merge estimates distances from sketches, so a model that it might reject must be clearly within the limit.
        double limit = (distance > 0.4 * norm ? 0.75 : 1) * OutlierFilter.ManyTimesUsual;
        return isFar || (filter.CanJudge && filter.TimesUsual(distance * distance) > limit);
    }

    private long Round(int worker) => _cluster[worker].Worker.Ledgers.Step;

    private void TrainUntil(int seconds, Func<string?> problem)
    {
        TimeSpan end = _cluster.Now + TimeSpan.FromSeconds(seconds);
        while (problem() is { } text)
        {
            Assert.True(_cluster.Now < end, $"{text} within {seconds} s");
            _cluster.Run(TimeSpan.FromMilliseconds(200));
        }
    }

    private static string? First<T>(IEnumerable<T> items, Func<T, string> text) => items.Select(text).FirstOrDefault();
}
