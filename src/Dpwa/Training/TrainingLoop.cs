using System.Diagnostics.CodeAnalysis;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Replication;

namespace Dpwa.Training;

/// <summary>The engine's side of the program's training loop. It decides when the loop ends, and keeps its parts in step.</summary>
/// <remarks>
/// The training thread calls <see cref="Begin"/>, then <see cref="Continues"/>, <see cref="Scale"/> and
/// <see cref="Trained"/> for each step, and finally <see cref="End"/>. A program that counts its steps by itself has no
/// plan, and never calls <see cref="Begin"/>.
/// </remarks>
internal sealed class TrainingLoop
{
    /// <summary>The number of batches without a step at which the loop throws. No gradient accumulation uses this many.</summary>
    private const int MaxWithoutStep = 10_000;

    private readonly WorkerContext _context;
    private readonly Heartbeats _heartbeats;
    private readonly ReplicaLedgers _ledgers;
    private readonly DataShard _shard;
    private int _batchesWithoutStep;

    public TrainingLoop(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, DataShard shard)
    {
        _context = context;
        _heartbeats = heartbeats;
        _ledgers = ledgers;
        _shard = shard;
        Plan = new LoopPlan(context, ledgers, shard);
        Batches = new BatchQueue(context, ledgers, Plan);
        Progress = new ProgressTracker(context, heartbeats, ledgers, Plan, shard);
        Scaling = new RecipeScaling(context, heartbeats, ledgers, shard);
        Text = new PlanText(context, heartbeats, Plan, Scaling);
    }

    public LoopPlan Plan { get; }

    public BatchQueue Batches { get; }

    public ProgressTracker Progress { get; private set; }

    public RecipeScaling Scaling { get; private set; }

    public PlanText Text { get; private set; }

    /// <summary>Measures the machine's processors; null in a simulation.</summary>
    public ProcessorMeter? Processors { get; init; }

    /// <summary>Times the steps; null outside the training.</summary>
    public LoopTimer? Timer { get; private set; }

    /// <summary>Declares the program's plan. From now on, peers with other terms are refused.</summary>
    public void Begin(PlanRequest request)
    {
        request = Plan.Begin(request);
        int rank = Plan.HasNoRank ? SampleSelector.NoRank : _shard.Rank;
        long ownRow = request.NewPlan(_shard.WorldSize, _context.Options.ExchangeEvery).Row;
        Batches.Begin(new SampleSelector(request, rank, _context.Id, ownRow));
        _ledgers.Peers.Clear();
        Progress = new ProgressTracker(_context, _heartbeats, _ledgers, Plan, _shard);
        Scaling = new RecipeScaling(_context, _heartbeats, _ledgers, _shard);
        Text = new PlanText(_context, _heartbeats, Plan, Scaling);
        _batchesWithoutStep = 0;
        _heartbeats.Declare(request.Terms, request.OwnSamples);

        // Workers may estimate the length slightly differently, so a peer's plan keeps its length. But a plan that the
        // model has at this point comes from a checkpoint, and the user may have added a few steps since.
        PlanTerms saved = _ledgers.LiveLedger(copy: new Ledger()).Plan.Terms;
        if (saved.Match(request.Terms) && saved.Length != request.Length)
            Plan.ReadLedger(keepsLength: false);
    }

    /// <summary>Returns true if the loop takes another step: samples are left, and the run has not ended.</summary>
    /// <exception cref="InvalidOperationException">The loop makes no steps, so it would never end.</exception>
    public bool Continues(EndWatch watch)
    {
        watch.Check();
        Progress.Refresh();
        bool isOutOfSamples = Progress.IsComplete && Batches.Held == 0;
        if (isOutOfSamples || watch.IsEnding)
            return false;

        _batchesWithoutStep++;
        if (_batchesWithoutStep >= MaxWithoutStep)
        {
            throw new InvalidOperationException(
                $"The loop has yielded {MaxWithoutStep:N0} batches without a step, so it would never end. "
                + $"Call {Wording.Current.StepCalls} for each optimizer step.");
        }

        return true;
    }

    /// <summary>Returns the scale of the optimizer's settings for the next step; see <see cref="RecipeScaling.Next"/>.</summary>
    public OptimizerScale Scale(OptimizerKind kind, ScalingMode mode, Slope? slope = null)
    {
        bool hasPlan = Plan.Ledger.Plan.Exists;
        double progress = hasPlan && !Progress.AwaitsLength ? Progress.Fraction!.Value : Progress.AssumedFraction;
        double? dataSize = hasPlan ? _heartbeats.View.RelativeDataSize : null;
        return ScaleAt(kind, mode, slope, progress, new Trainers(_heartbeats.Liveness.Trainers, Plan.Split, dataSize));
    }

    /// <inheritdoc cref="RecipeScaling.Next"/>
    public OptimizerScale ScaleAt(OptimizerKind kind, ScalingMode mode, Slope? slope, double progress, Trainers trainers)
    {
        OptimizerScale scale = Scaling.Next(kind, mode, slope, progress, trainers);
        Text.LogChangeOfFactor(progress, trainers.Split);
        return scale;
    }

    /// <summary>Starts the <see cref="Timer"/>, at the beginning of the first step.</summary>
    [MemberNotNull(nameof(Timer))]
    public void StartTimer()
    {
        Timer = new LoopTimer(_context.Now);
        Processors?.Start();
    }

    /// <summary>Enters a step into the ledger, before the model is shared.</summary>
    public void Trained(double loss)
    {
        RecordedStep step = Batches.RecordStep(loss);
        Progress.Stepped(step);
        if (Timer is null)
            StartTimer();
        _heartbeats.CountStep(step.Samples, Timer.EndStep(_context.Now));
        _batchesWithoutStep = 0;

        // A worker may be lost at any time, so it does not wait for the end to report its processors.
        if (long.IsPow2(Timer.Steps))
            ReportProcessors();
    }

    /// <summary>Ends the loop, and completes the workers' counts for the summary if the ledger has one for each rank.</summary>
    public void End()
    {
        ReportProcessors();
        Timer = null;
        bool hasCounterPerRank = !Plan.HasNoRank && _shard.WorldSize <= Ledger.Counters;
        bool isLaterRunOfProgram = _heartbeats.Id.Number > 1;
        if (isLaterRunOfProgram || !hasCounterPerRank)
            return;

        Ledger ledger = _ledgers.SharedLedger(copy: new Ledger());
        for (int rank = 0; rank < Ledger.Counters; rank++)
            _heartbeats.Lifetime.Recount(rank, ledger.Steps[rank], ledger.Plan.Exists ? ledger.Tallies[rank].Samples : 0);
    }

    private void ReportProcessors()
    {
        if (Processors is not null && Timer is not null)
            _heartbeats.SetProcessors(Processors.Read(_context.Now - Timer.Began));
    }
}
