using System.Globalization;
using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runs;

/// <summary>A sample that a process has trained on, as the index of its weight, and the number of that step in the process.</summary>
internal readonly record struct SampleRead(long Sample, SimulatedWorker Worker, int Step)
{
    /// <summary>Whether nobody listened to the process then, so that it could send the update only later.</summary>
    public bool WasHeldBack { get; init; }
}

/// <summary>The moment at which a fault begins or a model is replaced, and the number of residuals that this may cost.</summary>
internal readonly record struct Disruption(TimeSpan At, int Workers);

/// <summary>The samples that saved weights lack. However long a fault lasts, it excuses only what residuals held at its start.</summary>
internal sealed class MissingSamples
{
    /// <summary>
    /// The limits behind docs/concepts/reliability.md: the steps per worker until an update has been sent, and the loss by rounding.
    /// </summary>
    private const int UnsentSteps = 50;
    private const double RoundedShare = 0.01;

    /// <summary>The steps that a complete model may lack, because their packets may have been under way.</summary>
    private const int ToleratedSteps = 10;

    /// <summary>The share of the samples that a saver may have missed long before the end.</summary>
    private const double OldGaps = 0.15;

    /// <summary>The factor by which the missing share of a summary may be too low or too high.</summary>
    private const int EstimateFactor = 2;

    /// <summary>The steps that a summary counts for a residual, which may have been empty.</summary>
    private const int AssumedSteps = 17;

    private readonly SimulatedRun _run;
    private readonly Save _save;
    private readonly IGrouping<long, SampleRead>[] _missing;

    /// <summary>The samples that the summary counts, and those that it does not although somebody has read them.</summary>
    private readonly long _counted, _uncounted;

    public MissingSamples(SimulatedRun run, Save save)
    {
        (_run, _save) = (run, save);
        ILookup<long, SampleRead> reads = run.Reads.Where(read => TimeOf(read) <= save.At).ToLookup(read => read.Sample);
        _missing = [.. reads.Where(sample => save.Weights[SimulatedWorker.FirstSample + sample.Key] is not > 0)];
        _counted = run.Scenario.HasPlan ? save.Summary.SamplesRead : save.Summary.Workers.Sum(share => share.Steps);
        _uncounted = reads.Count - _counted;
    }

    /// <summary>The share of the samples that the summary counts as read, but that are not in the weights.</summary>
    public double Share => Math.Max(0.0, _missing.Length - _uncounted) / Math.Max(1, _counted);

    public IEnumerable<string> Check()
    {
        if (_uncounted < 0)
            yield return $"the summary counts {-_uncounted} samples that nobody has read";

        // With AD-PSGD, a worker in two exchanges at once can give both halves of its last steps to models that are then lost.
        int lostModels = _run.Workers.Count(IsLeftOut) + _run.Workers.Sum(RunChecker.CopiesOf);
        double stepsPerSwap = _run.Scenario.TransferSteps + 3 * _run.Ping / SimulatedRun.StepTime.TotalSeconds;
        int batch = _run.Workers.Max(worker => worker.Batch);
        double givenAway = lostModels * (1 + 2 * stepsPerSwap) * batch;
        double byMethod = _run.Method switch { "sparse" => RoundedShare * _counted, "ad-psgd" => givenAway, _ => 0 };
        double allowed = _uncounted + byMethod + (_run.Scenario.IsCalm ? 0 : ToleratedSteps * batch);

        // The saver may repeat a few steps instead of copying a model. Their packets also had updates of earlier steps.
        allowed += _run.Scenario.HasSlowSaver ? ToleratedSteps * batch * _run.Workers.Count : 0;
        long admitted = _run.Workers.DistinctBy(worker => worker.Rank).Sum(worker => worker.Batch * ShareOf(worker)?.MissingSteps ?? 0);

        // Without a plan, nothing is repeated, so the side with less work loses it.
        double discarded = _run.Scenario.HasPlan ? 0 : Math.Min(admitted, _counted / 2);

        // A saver that keeps its old gaps must say how large they are.
        double[] kept = [.. _save.Worker.Logs.Of(nameof(LogMessages.MergeKeepsOldGaps)).Select(ShareIn)];
        if (kept.Sum() > OldGaps)
            yield return $"the saver has kept gaps of {kept.Sum():P0}";
        double keptGaps = kept.Sum() * _counted;
        if (Without(HasCause) is var unexplained && unexplained.Length > allowed + discarded + keptGaps)
            yield return $"nothing explains why the weights lack {Describe(unexplained)}";

        // A fault excuses what a residual held when it struck, but not the steps that a worker went on to take while it was cut off.
        if (Without(read => !read.WasHeldBack || IsLeftOut(read.Worker)) is var held && held.Length > allowed + discarded + keptGaps)
            yield return $"steps that were held back count as read, but the weights lack {Describe(held)}";

        if (Without(read => ShareOf(read.Worker)?.MissingSteps > 0) is var unnamed && unnamed.Length > allowed + keptGaps)
            yield return $"the summary does not say that the weights lack {Describe(unnamed)}";
        SampleRead[] all = Without(_ => false);
        int residuals = _run.Disruptions.Sum(fault => fault.Workers) + _run.Workers.Count(IsLeftOut);
        if (all.Length > residuals * UnsentSteps * _run.Scenario.ExchangeEvery * batch + allowed + discarded + keptGaps)
            yield return $"{residuals} lost residuals cannot hold {Describe(all)}";
        double estimated = _save.Summary.MissingShare * _counted;
        if (all.Length > EstimateFactor * estimated + allowed)
            yield return $"the summary admits {estimated:0} samples, but the weights lack {Describe(all)}";
        if (estimated > EstimateFactor * _missing.Length + StepsOnlyAssumedLost(residuals) * batch)
            yield return $"the summary claims that {estimated:0} samples are missing, but only {_missing.Length} are";

        // A mean of N models has 1 / N of each update, and an unsent update fades. A worker in three swaps gives away three halves.
        float[] marks = _save.Weights[SimulatedWorker.FirstSample..];
        float lowest = _run.Method == "ad-psgd" && lostModels > 0 ? -1 : -0.5f;
        if (!marks.All(mark => float.IsFinite(mark) && mark > lowest) || marks.Sum() < 0)
            yield return $"the weights of the samples range from {marks.Min()} to {marks.Max()}";
        if (marks.Where(mark => mark > 0).DefaultIfEmpty(1).Average() is var mean && mean < 0.25 / _run.Workers.Count)
            yield return $"the weights have only {mean:G2} of an update on average";

        // However many faults there were, the merge must not lose what the workers in the mean had.
        SimulatedWorker[] merged = [.. _run.Workers.Where(worker => !IsLeftOut(worker))];
        if (_missing.Length == _counted + _uncounted && merged.Any(worker => worker.StartedAt < _save.At && LostFrom(worker) > 0))
            yield return "the weights have no sample at all";
        int[] had = [.. merged.Select(LostFrom).OfType<int>()];
        if (had.Length > 0 && had.Min() > byMethod)
            yield return $"the weights lack {had.Min()} or more samples of each model that the summary includes";
    }

    /// <summary>Returns the steps that a summary may count although they have arrived, because nobody can know that.</summary>
    private int StepsOnlyAssumedLost(int residuals)
    {
        if (_run.Method == "ad-psgd")
            return ToleratedSteps;

        // Real updates fill a slow link, unlike those of these runs. Behind a relay, all workers share that link.
        int workers = _save.Summary.Workers.Count;
        int ofResidual = AssumedSteps * _run.Scenario.ExchangeEvery + workers * _run.Scenario.TransferSteps / 2;

        // Real updates also pull a slow upload's backlog away, while those of these runs are too few for that.
        int ofSlowUpload = _run.Scenario.HasSlowSaver ? _run.Workers.First(worker => worker.Rank == 0).StepTimes.Count : 0;
        return residuals * ofResidual + workers * ToleratedSteps + ofSlowUpload;
    }

    private static double ShareIn(LogEntry line) => double.Parse(line["Percent"]!, CultureInfo.InvariantCulture) / 100;

    private static TimeSpan TimeOf(SampleRead read) => read.Worker.StepTimes[read.Step];

    private static string Describe(SampleRead[] reads) => $"{reads.Length} samples (" + string.Join(", ",
        from read in reads
        group read.Step by read.Worker into steps
        select $"{steps.Count()} of {steps.Key.Name} in steps {steps.Min()} to {steps.Max()} of {steps.Key.StepTimes.Count}") + ")";

    private WorkerShare? ShareOf(SimulatedWorker worker) => _save.Summary.Workers.FirstOrDefault(share => share.Name == worker.Name);

    private SampleRead[] Without(Func<SampleRead, bool> excuse) =>
        [.. _missing.Where(reads => !reads.Any(excuse) && !reads.Any(HasFaded)).Select(reads => reads.Last())];

    private bool IsLeftOut(SimulatedWorker worker) => worker.LastWeights is null || ShareOf(worker)?.Contribution != Contribution.Merged;

    /// <summary>Sparse gossip pulls an unsent update towards the anchor. Less than half of it may be rounded away at the end.</summary>
    private bool HasFaded(SampleRead read) =>
        _run.Method is "sparse" && read.Worker.LastWeights?[SimulatedWorker.FirstSample + read.Sample] is > 0 and < 0.5f;

    private int? LostFrom(SimulatedWorker worker) =>
        worker.LastWeights?.Where((weight, i) => i >= SimulatedWorker.FirstSample && weight != 0 && _save.Weights[i] == 0).Count();

    /// <summary>Returns true if something has happened to an update before it could reach the final model; otherwise, false.</summary>
    private bool HasCause(SampleRead read)
    {
        List<TimeSpan> times = read.Worker.StepTimes;
        int sent = read.Step + UnsentSteps * _save.Summary.Workers.Count * _run.Scenario.ExchangeEvery;
        TimeSpan sentAt = sent < times.Count ? times[sent] : _save.At;
        return (IsLeftOut(read.Worker) && sent >= times.Count) || _run.Disruptions.Any(one => TimeOf(read) <= one.At && one.At <= sentAt);
    }
}
