using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Replication;

namespace Dpwa.Training;

/// <summary>Estimates how far the whole run has come, for schedules, metrics and the end of the loop.</summary>
/// <remarks>
/// Workers step at different speeds, so none can tell the progress from its own steps. It comes from the ledger and
/// the peers' reports. The training thread calls the methods, and other threads read the properties for the status.
/// </remarks>
internal sealed class ProgressTracker(
    WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, LoopPlan plan, DataShard shard)
{
    /// <summary>The number of steps, of all workers together, over which the status averages the loss.</summary>
    private const int LossWindow = 32;

    /// <summary>The progress stays below this value while the length of a stream is not known.</summary>
    private const double MinProgress = 1e-6;

    /// <summary>A run of unknown length scales its learning rate like one with this many steps per worker.</summary>
    private const double AssumedSteps = 10_000;

    /// <summary>If the run takes more global steps during one step of this worker, the worker has paused.</summary>
    private const int MaxStepsWithoutPause = 10;

    private readonly Ledger _ledger = plan.Ledger;
    private readonly RemainingTime _remaining = new();
    private readonly GapRepair _repair = new(context, heartbeats, ledgers);
    private readonly SchedulePosition _position = new();
    private RunMetrics _windowStart;
    private RunMetrics _beforeLastStep;

    /// <summary>The <see cref="RecordedStep.Gain"/> of a step since the last refresh; null if there was no step.</summary>
    private double? _ownGain;

    /// <summary>The last values for the status, which other threads read.</summary>
    private double _recentLoss = double.NaN;
    private bool _hasFullWindow;
    private long _samples;

    /// <summary>The position of the schedule, from 0 to 1; null without a plan.</summary>
    public double? Fraction => plan.Request is null ? null : _position.Value;

    /// <summary>The progress that a run of typical length would have after this model's steps.</summary>
    public double AssumedFraction => Math.Min(1, ledgers.Version.Clock / AssumedSteps);

    /// <summary>Whether the progress is unknown, because the workers have yet to find the length of a stream.</summary>
    public bool AwaitsLength => plan.HasNoLength && _position.Value < MinProgress;

    /// <summary>The estimated time until the plan is complete; null if it is not known.</summary>
    public TimeSpan? TimeLeft => Fraction is null or < MinProgress ? null : _remaining.Value;

    /// <summary>The position and the totals of the run, as of the last step; zeros without a plan.</summary>
    public RunMetrics Metrics { get; private set; }

    /// <summary>The position in the program's own steps, as of the last step; null without a plan.</summary>
    public ProgramStep? RunStep
    {
        get
        {
            if (Fraction is not { } fraction)
                return null;
            long total = plan.ProgramSteps;
            return total > 0 ? ProgramStep.At(fraction, total) : new ProgramStep((long)Metrics.Step, Total: 0);
        }
    }

    /// <summary>Whether the run has advanced by more than a few global steps since this worker began its last one.</summary>
    public bool HasPaused => Metrics.Step > _beforeLastStep.Step + MaxStepsWithoutPause;

    /// <summary>The mean loss of the last steps of all workers; null if it is not known, or if the program has a reward.</summary>
    public double? RecentLoss => double.IsFinite(_recentLoss) && plan.Request is not { HasReward: true } ? _recentLoss : null;

    /// <summary>The samples that all workers have trained on; null if the plan counts only steps or batches.</summary>
    public long? Samples => plan.Request is not null && plan.Unit == "samples" ? _samples : null;

    /// <summary>Whether this model or a peer's contains all samples that can still be read, as of the last step.</summary>
    public bool IsComplete { get; private set; }

    private bool HasStepped => _beforeLastStep != default;

    /// <summary>Notes a step of this worker, which the next <see cref="Refresh"/> takes into account.</summary>
    public void Stepped(RecordedStep step)
    {
        _beforeLastStep = Metrics;
        _ownGain = step.Gain;
    }

    /// <summary>Updates the progress from the ledger.</summary>
    public void Refresh()
    {
        if (plan.Request is null)
            return;
        plan.ReadLedger();
        if (!context.HasFinished)
            _repair.Review(_ledger);

        if (plan.Request.Data == DataKind.Own)
            FollowSlowestWorker();
        else
            FollowMostCompleteModel();
        _ownGain = null;

        _remaining.Reached(_position.Value, context.Now);
        UpdateMetrics();
        UpdateRecentLoss();
    }

    /// <summary>With common data, the progress is that of the model that contains the most samples.</summary>
    private void FollowMostCompleteModel()
    {
        BestCoverage peer = _repair.BestPeer(_ledger);
        IsComplete = _ledger.IsDone || (peer.IsDone && _ledger.IsAllRead);

        // A peer's report can be newer than the live model, which takes the packets only at the end of a step.
        double read = (double)_ledger.SamplesRead / Math.Max(1, _ledger.Total);
        double coverage = IsComplete ? 1 : Math.Max(_ledger.Coverage, Math.Min(peer.Coverage, read));
        if (_ownGain is { } own)
            _position.Stepped(coverage, own);
        else
            _position.Reach(coverage);
    }

    /// <summary>With per-worker data sets, the progress is that of the slowest worker that is still training.</summary>
    private void FollowSlowestWorker()
    {
        MembershipSnapshot members = heartbeats.ViewWithCounts();
        WorkerEntry self = members.Self;
        double own = shard.Rank < _ledger.Plan.WorldSize ? ProgressInLedger(shard.Rank) : ReportedProgress(self);

        // If some of this worker's steps were lost, its count of samples overstates its progress to the peers.
        long discarded = self.Samples - (long)Math.Round(own * self.OwnSamples);
        if (own < 1 && discarded > self.DiscardedSamples + plan.Request!.Batch)
            heartbeats.Publish(entry => entry with { DiscardedSamples = discarded });

        // Also use the count that a peer reports, so that the loop ends even if no exchange with it succeeds.
        double coverage = members.Live.Where(peer => peer.Stage == RunStage.Training)
            .Select(peer => Math.Max(ProgressInLedger(peer.Rank), ReportedProgress(peer)))
            .Append(own)
            .Min();
        IsComplete = coverage >= 1;
        _position.Reach(coverage);
    }

    private double ProgressInLedger(int rank)
    {
        if (rank >= _ledger.Plan.WorldSize)
            return 0;
        return (double)(_ledger.Cursors[rank] - _ledger.Repeats.LengthIn(rank)) / TrainingPlan.WholeShare;
    }

    private static double ReportedProgress(WorkerEntry worker)
    {
        if (worker.OwnSamples == 0)
            return 0;
        return Math.Clamp((double)(worker.Samples - worker.DiscardedSamples) / worker.OwnSamples, 0, 1);
    }

    private void UpdateMetrics()
    {
        Tally tally = _ledger.Tally;
        double step = plan.HasNoLength ? plan.StepsFor(_ledger.SamplesRead) : _position.Value * plan.Steps;
        bool isEpochUnknown = plan.HasNoLength && _ledger.Stream!.Sum is null;
        _samples = tally.Samples;
        Metrics = new()
        {
            Step = Math.Max(Metrics.Step, step),
            Epoch = isEpochUnknown ? 0 : _position.Value * plan.Epochs,
            Samples = tally.Samples,
            Tokens = tally.Tokens,
            LossSteps = tally.LossSteps,
            LossSum = tally.LossSum,
        };
    }

    private void UpdateRecentLoss()
    {
        if (Math.Abs(Metrics.LossSteps - _windowStart.LossSteps) >= LossWindow)
        {
            _recentLoss = Metrics.LossSince(_windowStart);
            _windowStart = Metrics;

            // The steps from before this worker's first are those of a checkpoint or a copy, and may span the whole run.
            _hasFullWindow = HasStepped;
        }
        else if (!_hasFullWindow && Metrics.LossSteps > _windowStart.LossSteps)
        {
            // Until a window is full, the status shows the mean of its steps so far.
            _recentLoss = Metrics.LossSince(_windowStart);
        }
    }
}
