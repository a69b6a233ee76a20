using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using static System.FormattableString;

namespace Dpwa.Run.Training;

/// <summary>
/// Drives a training loop by the ledger of the live model. A batch is <i>drawn</i>, perhaps long before its step by a loader that
/// prefetches. It is <i>consumed</i> when the program trains on it, and enters the ledger at the end of that step. Only the training thread
/// calls the methods.
/// </summary>
internal sealed class TrainingLoop(WorkerContext context, Heartbeats heartbeats, ReplicaClock clock, RunWatch watch, DataShard shard)
{
    /// <summary>The number of batches without a step at which the loop throws. No gradient accumulation uses this many.</summary>
    private const int MaxWithoutStep = 10_000;

    /// <summary>The number of steps, of all workers together, over which the status averages the loss.</summary>
    private const int LossWindow = 32;

    /// <summary>The progress stays below this value while the length of a stream is not known.</summary>
    private const double MinProgress = 1e-6;

    /// <summary>Before its first step, a loop that reads ahead takes the batches of up to this many steps.</summary>
    private const long MaxLookahead = 8;

    /// <summary>A run of unknown length scales its learning rate like one with this many steps per worker.</summary>
    private const double AssumedSteps = 10_000;

    /// <summary>With fewer steps per worker, a higher learning rate no longer makes up for the missing ones.</summary>
    private const int FewSteps = 200;

    private readonly List<DrawnBatch> _drawn = [];
    private readonly List<DrawnBatch> _consumed = [];
    private readonly Ledger _ledger = new();

    /// <summary>
    /// The ledger including pending batches, and the state that it was computed for. It is cached for long passes without
    /// steps.
    /// </summary>
    private readonly Ledger _ahead = new();
    private (TrainingPlan Plan, long Work, long Samples)? _aheadOf;
    private readonly RemainingTime _remaining = new();
    private SampleSelector? _selector;
    private GapRepair _repair = new(context, heartbeats, clock);
    private SchedulePosition _position = new();
    private double? _ownGain;
    private int _withoutStep;
    private long _tokens;

    /// <summary>The samples that the program has skipped in the current step, and in its earlier ones.</summary>
    private long _skipping, _skipped;

    /// <summary>The position in its own data that a program has reached by itself; see <see cref="CountChosen"/>.</summary>
    private long _chosenUpTo;
    private RunMetrics _windowStart, _beforeLastStep;

    /// <summary>The last values for the status, which other threads read.</summary>
    private double _recentLoss = double.NaN;
    private long _samples;

    /// <summary>The training that the program has asked for; null if it has no plan.</summary>
    public PlanRequest? Request { get; private set; }

    /// <summary>The end of the last step, or the start of the first; null outside the training.</summary>
    public TimeSpan? StepBeganAt { get; set; }

    /// <summary>The position of the schedule, from 0 to 1; null without a plan.</summary>
    public double? Progress => Request is null ? null : _position.Value;

    /// <summary>The estimated time until the plan is complete; null if it is not known.</summary>
    public TimeSpan? TimeLeft => Request is null || _position.Value < MinProgress ? null : _remaining.Value;

    /// <summary>The position and the totals of the run, as of the last step; zeros without a plan.</summary>
    public RunMetrics Metrics { get; private set; }

    /// <summary>Whether the run has advanced by more than a few global steps since this worker began its last one.</summary>
    public bool HasPaused => Metrics.Step > _beforeLastStep.Step + Staleness.FewSteps;

    /// <summary>The mean loss of the last steps of all workers; null if it is not known.</summary>
    public double? RecentLoss => double.IsFinite(_recentLoss) ? _recentLoss : null;

    /// <summary>The samples that all workers have trained on; null if the plan counts only steps or batches.</summary>
    public long? Samples => Request is not null && Unit == "samples" ? _samples : null;

    /// <inheritdoc cref="RunSummary.Unit"/>
    public string Unit =>
        Request is { Data: DataKind.Counted, Batch: 1 } ? "steps" : Request is { BatchedItems: not 0 } ? "batches" : "samples";

    /// <summary>The samples that the loader holds back for the end of its pass. The loop continues until it has released them.</summary>
    public int Held { get; private set; }

    /// <summary>The samples of a plan that this process has trained on.</summary>
    public long OwnSamples { get; private set; }

    /// <summary>The number of epochs of the plan, or 0 if it is not known.</summary>
    public double PlannedEpochs => Request switch
    {
        null => 0,
        { Unit: LengthUnit.Epochs } => Request.Length,
        _ => (_ledger.Stream?.Sum ?? Request.Samples) is > 0 and var samples ? (double)_ledger.Total / samples : 0,
    };

    public RecipeScaling Scaling { get; private set; } = new(context, heartbeats, shard);

    /// <summary>The plan, as of the last call of <see cref="Continues"/>.</summary>
    public TrainingPlan Plan => _ledger.Plan;

    /// <summary>
    /// The number of global steps at the creator's batch size. With per-worker data sets, the number of this worker's
    /// steps. It is 0 for epochs of a stream that has no declared length.
    /// </summary>
    public long PlannedSteps => !Plan.Exists || HasNoLength ? 0 : (long)Math.Ceiling(Request!.Data == DataKind.Own
        ? (double)Request.SamplesOfAllEpochs / Request.Batch
        : (double)Plan.Total / WorkersPerStep / Plan.Batch);

    /// <summary>Whether this model or a peer's contains all samples that can still be read, as of the last step.</summary>
    public bool IsComplete { get; private set; }

    /// <summary>Whether this worker has peers but no rank, because it was discovered at run time without one.</summary>
    private bool HasNoRank => shard.WorldSize <= 1 && !context.IsAlone;

    private double WorkersPerStep => Request!.WorkersPerStep ?? Plan.WorldSize;

    /// <summary>The steps of any workers that make one step of the recipe. Epochs of common data are a recipe for one process.</summary>
    private double Split => Request is { WorkersPerStep: null, Unit: LengthUnit.Epochs, Data: not DataKind.Own } ? 1 : WorkersPerStep;

    private double RecipeSteps => Request!.Unit == LengthUnit.Steps ? Request.Length
        : Request.Data == DataKind.Own ? PlannedSteps
        : Math.Ceiling(Request.Length * Math.Ceiling(Plan.Total / Request.Length / Split / Plan.Batch));

    private bool HasNoLength => Request is { Data: DataKind.Stream, Unit: LengthUnit.Epochs, Samples: 0 };

    /// <summary>Declares the program's plan. From now on, peers with other terms are refused.</summary>
    public void Begin(PlanRequest request)
    {
        // Per-worker data sets are tracked by rank, so without a rank, samples can only be counted.
        request = request.Data == DataKind.Own && HasNoRank ? request with { Data = DataKind.Counted } : request;
        Request = request;
        _selector = new(request, HasNoRank ? -1 : shard.Rank, context.Id);
        _repair = new(context, heartbeats, clock);
        clock.Peers.Clear();
        _position = new();
        Scaling = new(context, heartbeats, shard);
        IsComplete = false;
        _chosenUpTo = _skipped = _withoutStep = 0;
        Metrics = _beforeLastStep = default;
        Discard(includingConsumed: true);
        heartbeats.Declare(request.Terms, request.Data == DataKind.Own ? request.SamplesOfAllEpochs : 0);

        // A peer's estimate of the steps is as good as this worker's, but a checkpoint's must not hide that the user has added a few.
        RunTerms saved = clock.LiveLedger(new()).Plan.Terms;
        if (saved.Match(request.Terms) && saved.Length != request.Length)
            ReadLedger(keepsLength: false);
    }

    /// <summary>Returns true if the loop takes another step: samples are left, and the run has not ended.</summary>
    /// <exception cref="InvalidOperationException">The loop makes no steps, so it would never end.</exception>
    public bool Continues()
    {
        watch.Check();
        Refresh();
        if ((IsComplete && Held == 0) || watch.IsEnding)
            return false;
        return ++_withoutStep < MaxWithoutStep ? true : throw new InvalidOperationException(
            $"The loop has yielded {MaxWithoutStep:N0} batches without a step, so it would never end. Call UpdateSend and UpdateWait (in "
                + "Python: step) for each optimizer step.");
    }

    /// <summary>Returns the scale of the optimizer's settings for the next step.</summary>
    public OptimizerScale Scale(OptimizerKind kind, ScalingMode mode)
    {
        double assumed = Math.Min(1, clock.Version.Clock / AssumedSteps);
        if (Request is null || !Plan.Exists)
            return Scaling.Next(kind, mode, assumed, heartbeats.Liveness.Trainers, split: null);
        bool isLengthUnknown = HasNoLength && _position.Value < MinProgress;
        return Scaling.Next(kind, mode, isLengthUnknown ? assumed : _position.Value, heartbeats.Liveness.Trainers, Split);
    }

    /// <summary>Logs the length of the run, as far as it is known, and what becomes of its recipe.</summary>
    public void LogPlan(string method)
    {
        ReadLedger();
        bool isOwn = Request!.Data == DataKind.Own;
        int workers = Scaling.WorldSize;
        double each = Math.Ceiling(PlannedSteps * WorkersPerStep / workers - 1e-6);
        (double Count, string Unit)[] lengths =
        [
            (Math.Round(PlannedEpochs, 2), PlannedEpochs == 1 ? "epoch" : "epochs"),
            (Unit == "steps" || HasNoLength ? 0 : isOwn ? Request.SamplesOfAllEpochs : Plan.Total, Unit),
            (isOwn ? PlannedSteps : each, isOwn ? "steps on this worker's own data" : $"steps for each of {workers} equal workers"),
        ];
        string length = string.Join(", ", lengths.Where(one => one.Count > 0).Select(one => Invariant($"{one.Count:#,0.##} {one.Unit}")));
        context.Log.Visible.Plan(length, method);
        if (Scaling.FinalFactor is null)
            return;
        Scaling.LogPlan(Split);
        if (each is > 0 and < FewSteps && workers >= 2 * Split && !isOwn)
            context.Log.Visible.RecipeIsShort(workers, each, RecipeSteps);
    }

    /// <summary>Returns what has become of the recipe, for the summary; null if Dpwa has not changed it.</summary>
    public string? DescribeRecipe(long[] stepsOfWorkers)
    {
        (int own, int recipe) = Request?.Accumulation ?? default;
        string?[] parts =
        [
            Request is not null && PlannedSteps > 0 && stepsOfWorkers.Length > 0
                ? Invariant($"{RecipeSteps:N0} steps, run as {stepsOfWorkers.Average():N0} per worker")
                : null,
            own != recipe ? $"accumulation {own} instead of {recipe}" : own > 1 ? $"accumulation {own}" : null,
            Invariant($"learning rate × {Scaling.FinalFactor ?? 1:0.##} at the end"),
        ];
        return context.IsAlone || (Scaling.FinalFactor is null && own == recipe) ? null : string.Join("; ", parts.OfType<string>());
    }

    /// <summary>Returns the samples of the next batch. It never waits.</summary>
    public DrawnBatch Draw(int count)
    {
        ReadLedger();
        if (_aheadOf != (_ledger.Plan, _ledger.Work, _ledger.Samples))
        {
            _aheadOf = (_ledger.Plan, _ledger.Work, _ledger.Samples);
            _ahead.CopyFrom(_ledger);
            foreach (DrawnBatch pending in _consumed.Concat(_drawn))
                pending.AddTo(_ahead);
        }

        DrawnBatch batch = _selector!.Draw(_ahead, count, context.IsAlone);
        batch.AddTo(_ahead);
        _drawn.Add(batch);
        return batch;
    }

    /// <summary>Returns the samples of the next batch, for a reader that must know what it can forget.</summary>
    public DrawnBatch DrawInOrder(int count)
    {
        DrawnBatch batch = Draw(count);
        return batch with { FirstUnread = _selector!.FirstUnread(_ledger, batch) };
    }

    /// <summary>Takes back the last batch, because its shard of the stream has ended after <paramref name="length"/> samples.</summary>
    public void ShardEnded(long length)
    {
        DrawnBatch last = _drawn is [.., { Plan.IsStream: true } batch] ? batch
            : throw new InvalidOperationException("No batch has been drawn from a stream.");
        _drawn.RemoveAt(_drawn.Count - 1);
        clock.ShardEnded(last.Plan, last.Shard, length);
        _aheadOf = null;
    }

    /// <summary>Records that the current step trains on samples that the program has chosen itself.</summary>
    public void CountChosen(int count)
    {
        DrawnBatch batch = Draw(count);
        Consume();
        if (Request!.Data != DataKind.Own || batch.Fresh == 0)
            return;

        // Such a program cannot go back to the samples whose work was lost. It trains on others instead, so those stay unread.
        long first = batch.Samples[0].First;
        if (first < _chosenUpTo)
            Skip(batch.Fresh);
        else
            _chosenUpTo = first + batch.Fresh;
    }

    /// <summary>Counts tokens of the current step.</summary>
    public void AddTokens(long count) => _tokens += count;

    /// <summary>Records that the current step trains on the oldest batch that has been drawn, if there is one.</summary>
    public void Consume()
    {
        if (_drawn.Count == 0)
            return;
        _consumed.Add(_drawn[0]);
        _drawn.RemoveAt(0);
    }

    /// <summary>
    /// Records that the current step does not train on some consumed samples. They are not drawn again, because a program may skip a bad
    /// batch forever, but they do not count as read.
    /// </summary>
    /// <param name="samples">Their number. It is negative if the step trains on samples that were skipped earlier.</param>
    /// <param name="isHeld">true if the loader holds them back or releases them; see <see cref="Held"/>.</param>
    public void Skip(int samples, bool isHeld = false)
    {
        _skipping += samples;
        Held += isHeld ? samples : 0;
    }

    /// <summary>Forgets the batches that no step will train on, so that their samples are drawn again.</summary>
    /// <param name="includingConsumed">true to forget those of the current step too, as after a pass that only evaluates.</param>
    public void Discard(bool includingConsumed)
    {
        _drawn.Clear();
        _aheadOf = null;
        if (!includingConsumed)
            return;
        _consumed.Clear();
        _skipping = Held = 0;
    }

    /// <summary>Enters a step into the ledger, before the model is shared.</summary>
    public void Trained(double loss)
    {
        long consumed = _consumed.Count == 0 ? 0 : _consumed.Sum(batch => batch.Count);
        long skipped = Math.Clamp(_skipping, -_skipped, consumed), samples = consumed - skipped;

        // A program that resumes often passes over as many batches as it had trained on. These are fresh, so they get a second chance.
        if (OwnSamples == 0 && skipped > MaxLookahead * Request?.Batch && _ledger.Samples > 0)
        {
            _consumed.Clear();
            skipped = 0;
        }

        OwnSamples += samples;
        _beforeLastStep = Metrics;
        _skipped += skipped;
        _ownGain = clock.RecordBatches(_consumed, Tally.OfLoss(loss) with { Samples = samples, Tokens = _tokens, Skipped = skipped });
        heartbeats.CountStep(samples, context.Now - StepBeganAt ?? default);
        StepBeganAt = context.Now;
        _consumed.Clear();
        _withoutStep = 0;
        _tokens = _skipping = 0;
        _aheadOf = null;
    }

    /// <summary>Ends the loop, and completes the workers' counts for the summary if the ledger has one for each rank.</summary>
    public void End()
    {
        StepBeganAt = null;
        if (heartbeats.Id.Number > 1 || HasNoRank || shard.WorldSize > Ledger.Counters)
            return;
        Ledger ledger = clock.SharedLedger(new());
        for (int rank = 0; rank < Ledger.Counters; rank++)
            heartbeats.History.Recount(rank, ledger.Steps[rank], ledger.Plan.Exists ? ledger.Tallies[rank].Samples : 0);
    }

    /// <summary>Updates the progress from the ledger.</summary>
    public void Refresh()
    {
        if (Request is null)
            return;
        ReadLedger();
        if (!context.HasFinished)
            _repair.Review(_ledger);
        if (Request.Data == DataKind.Own)
            FollowSlowestWorker();
        else
            FollowMostCompleteModel();
        _ownGain = null;
        _remaining.Reached(_position.Value, context.Now);
        UpdateMetrics();
    }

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

    private void UpdateMetrics()
    {
        Tally tally = _ledger.Tally;
        double step = HasNoLength ? (double)_ledger.SamplesRead / WorkersPerStep / Plan.Batch : _position.Value * PlannedSteps;
        Metrics = new()
        {
            Step = Math.Max(Metrics.Step, step),
            Epoch = HasNoLength && _ledger.Stream!.Sum is null ? 0 : _position.Value * PlannedEpochs,
            Samples = _samples = tally.Samples,
            Tokens = tally.Tokens,
            LossSteps = tally.LossSteps,
            LossSum = tally.LossSum,
        };
        if (Math.Abs(tally.LossSteps - _windowStart.LossSteps) >= LossWindow)
        {
            _recentLoss = Metrics.LossSince(_windowStart);
            _windowStart = Metrics;
        }
        else if (_windowStart.LossSteps == 0)
            _recentLoss = Metrics.LossSince(default);
    }

    /// <summary>Reads the live ledger. A model from a checkpoint or a peer may first need a plan with this program's terms.</summary>
    private void ReadLedger(bool keepsLength = true)
    {
        int worldSize = HasNoRank ? context.Peers.WorkerCount : shard.WorldSize;
        clock.EnsurePlan(Request!, shard.Rank, worldSize, context.Options.ExchangeEvery, keepsLength);
        clock.LiveLedger(_ledger);
    }

    /// <summary>With per-worker data sets, the progress is that of the slowest worker that is still training.</summary>
    private void FollowSlowestWorker()
    {
        RecordView record = heartbeats.ViewWithCounts();
        double own = shard.Rank < Plan.WorldSize ? InLedger(shard.Rank) : Reported(record.Self);
        long discarded = record.Self.Samples - (long)Math.Round(own * record.Self.OwnSamples);
        if (own < 1 && discarded > record.Self.DiscardedSamples + Request!.Batch)
            heartbeats.Publish(self => self with { DiscardedSamples = discarded });

        // Also use the count that a peer reports, so that the loop ends even if no exchange with it succeeds.
        double coverage = record.Live.Where(peer => peer.Stage == RunStage.Training)
            .Select(peer => Math.Max(InLedger(peer.Rank), Reported(peer)))
            .Append(own)
            .Min();
        IsComplete = coverage >= 1;
        _position.Reach(coverage);

        double InLedger(int rank) =>
            rank < Plan.WorldSize ? (double)(_ledger.Cursors[rank] - _ledger.Repeats.LengthIn(rank)) / TrainingPlan.WholeShare : 0;

        static double Reported(WorkerEntry worker) =>
            worker.OwnSamples == 0 ? 0 : Math.Clamp((double)(worker.Samples - worker.DiscardedSamples) / worker.OwnSamples, 0, 1);
    }
}
