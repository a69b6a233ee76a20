using Dpwa.Execution;
using Dpwa.Progress;
using Dpwa.Replication;

namespace Dpwa.Training;

/// <summary>The length of the run, in the units that a training loop needs.</summary>
/// <remarks>
/// A program asks for a number of epochs or steps, but its model may come from a peer or a checkpoint, and then has a
/// plan already. This class combines the program's <see cref="Request"/> with the plan in the live model's ledger.
/// </remarks>
internal sealed class LoopPlan(WorkerContext context, ReplicaLedgers ledgers, DataShard shard)
{
    /// <summary>The training that the program has asked for; null if it has no plan.</summary>
    public PlanRequest? Request { get; private set; }

    /// <summary>A copy of the live model's ledger, as of the last call of <see cref="ReadLedger"/>.</summary>
    public Ledger Ledger { get; } = new();

    /// <summary>Whether this worker has peers but no rank, because it was discovered at run time without one.</summary>
    public bool HasNoRank => shard.WorldSize <= 1 && !context.IsAlone;

    /// <summary>Whether the program trains for epochs of a stream whose length it has not declared.</summary>
    public bool HasNoLength => Request is { Data: DataKind.Stream, Unit: LengthUnit.Epochs, Samples: 0 };

    /// <inheritdoc cref="RunSummary.Unit"/>
    public string Unit => Request switch
    {
        { Data: DataKind.Counted, Batch: 1 } => "steps",
        { BatchedItems: not 0 } => "batches",
        _ => "samples",
    };

    /// <summary>The number of epochs of the plan, or 0 if it is not known.</summary>
    public double Epochs
    {
        get
        {
            if (Request is null)
                return 0;
            if (Request.Unit == LengthUnit.Epochs)
                return Request.Length;
            long samplesPerEpoch = Ledger.Stream?.Sum ?? Request.Samples;
            return samplesPerEpoch > 0 ? (double)Ledger.Total / samplesPerEpoch : 0;
        }
    }

    /// <summary>
    /// The number of global steps at the creator's batch size. With per-worker data sets, the number of this worker's
    /// steps. It is 0 for epochs of a stream that has no declared length.
    /// </summary>
    public long Steps
    {
        get
        {
            if (!Ledger.Plan.Exists || HasNoLength)
                return 0;
            if (Request!.StepsWithRepeats > 0)
                return Request.StepsWithRepeats;
            if (Request.Data == DataKind.Own)
                return (long)Math.Ceiling((double)Request.SamplesOfAllEpochs / Request.Batch);
            return (long)Math.Ceiling(StepsFor(Ledger.Plan.Total));
        }
    }

    /// <summary>The <see cref="Monitoring.ProgramStep.Total"/>, as of the last <see cref="ReadLedger"/>, for any thread.</summary>
    public long ProgramSteps { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>The number of steps, by any workers, that count as one global step.</summary>
    public double WorkersPerStep => Request!.WorkersPerStep ?? Ledger.Plan.WorldSize;

    /// <summary>The number of steps, by any workers, that make one step of the recipe; null without a plan.</summary>
    public double? Split => Ledger.Plan.Exists ? SplitOfPlan : null;

    /// <summary>The number of steps for which the recipe was written.</summary>
    public double RecipeSteps
    {
        get
        {
            if (Request!.StepsWithRepeats > 0)
                return Request.StepsWithRepeats;
            if (Request.Unit == LengthUnit.Steps)
                return Request.Length;
            if (Request.Data == DataKind.Own)
                return Steps;
            double stepsPerEpoch = Math.Ceiling(Ledger.Plan.Total / Request.Length / SplitOfPlan / Ledger.Plan.Batch);
            return Math.Ceiling(Request.Length * stepsPerEpoch);
        }
    }

    /// <summary>The mean part of a full batch that a step has, because the last step of each epoch may be short.</summary>
    public double MeanShareOfBatch
    {
        get
        {
            bool countsStepsPerWorker = Request is { Unit: LengthUnit.Steps, WorkersPerStep: null };
            if (Request is not { Data: DataKind.Divided, Samples: > 0, StepsWithRepeats: 0 } || countsStepsPerWorker)
                return 1;
            double fullSteps = (double)Request.Samples / Request.Batch;
            return fullSteps / Math.Ceiling(fullSteps);
        }
    }

    /// <summary>A recipe that counts epochs of common data was written for one process, unless it says otherwise.</summary>
    private double SplitOfPlan =>
        Request is { WorkersPerStep: null, Unit: LengthUnit.Epochs, Data: not DataKind.Own } ? 1 : WorkersPerStep;

    /// <summary>The steps of all workers if each had a full batch.</summary>
    private double FullSteps => Steps > 0 && MeanShareOfBatch < 1 ? (double)Ledger.Plan.Total / Ledger.Plan.Batch : Steps * WorkersPerStep;

    /// <summary>Returns the number of global steps in which the workers read this many samples.</summary>
    public double StepsFor(long samples) => samples / WorkersPerStep / Ledger.Plan.Batch;

    /// <summary>Returns the steps that each of so many equal workers takes; 0 if they are not known.</summary>
    public double StepsPerWorker(int workers) =>
        Request is { Data: DataKind.Own } ? Steps : Math.Ceiling(FullSteps / MeanShareOfBatch / workers - 1e-6);

    /// <summary>Sets the <see cref="Request"/>, and returns it as it applies to this worker.</summary>
    public PlanRequest Begin(PlanRequest request)
    {
        // Per-worker data sets are tracked by rank, so without a rank, samples can only be counted.
        if (request.Data == DataKind.Own && HasNoRank)
            request = request with { Data = DataKind.Counted, OwnDataSize = request.OwnSamples };
        Request = request;
        return request;
    }

    /// <summary>Updates the <see cref="Ledger"/>. A model that lacks a plan with this program's terms first gets one.</summary>
    /// <param name="keepsLength">false to replace the plan even if only its estimated length differs.</param>
    public void ReadLedger(bool keepsLength = true)
    {
        int worldSize = HasNoRank ? context.Peers.WorkerCount : shard.WorldSize;
        ledgers.EnsurePlan(Request!, shard.Rank, worldSize, context.Options.ExchangeEvery, keepsLength);
        ledgers.LiveLedger(Ledger);
        ProgramSteps = Request!.ProgramSteps > 0 ? Request.ProgramSteps : Steps;
    }
}
