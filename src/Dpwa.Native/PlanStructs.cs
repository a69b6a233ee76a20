using Dpwa.Cluster.Membership;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Run.Progress;

namespace Dpwa.Native;

/// <summary><c>struct dpwa_plan</c></summary>
internal unsafe struct NativePlan
{
    public uint Size;
    public int Data;
    public int Unit;
    public int Shards;
    public int Batch;
    public int Prefetch;
    public long Samples;
    public double Length;
    public double StepsDone;
    public long Seed;

    /// <exception cref="ArgumentException">There is no structure, or a member is invalid.</exception>
    public static PlanRequest Read(NativePlan* plan)
    {
        if (plan is null || plan->Size < sizeof(NativePlan))
            throw new ArgumentException("The plan is missing, or its size is not set.");
        if (plan->Problem() is { } problem)
            throw new ArgumentException(problem);
        return new((DataKind)plan->Data, (LengthUnit)plan->Unit, plan->Length, plan->Samples, plan->Batch)
        {
            Seed = plan->Seed,
            Shards = plan->Shards,
            Prefetch = plan->Prefetch,
            StepsDone = plan->StepsDone,
        };
    }

    private readonly bool NeedsNoSamples =>
        Data == (int)DataKind.Stream || (Data == (int)DataKind.Counted && Unit == (int)LengthUnit.Steps);

    private readonly string? Problem() =>
        Data is < (int)DataKind.Divided or > (int)DataKind.Stream || Unit is not ((int)LengthUnit.Steps or (int)LengthUnit.Epochs)
            ? "The plan has an unknown data kind or length unit."
        : Data == (int)DataKind.Own && Unit == (int)LengthUnit.Steps ? "If each worker has its own data, the length must be given in "
            + "epochs."
        : !double.IsFinite(Length) || Length < 0 ? "The number of epochs or steps must be finite and at least 0."
        : Samples < (NeedsNoSamples ? 0 : 1) || Samples > TrainingPlan.MaxSamples ? "The number of samples must be from 1 to 2^52."
        : Batch < 1 ? "The batch size must be at least 1."
        : Prefetch < 0 || !double.IsFinite(StepsDone) || StepsDone < 0 ? "The prefetch and the steps done must be at least 0."
        : null;
}

/// <summary><c>struct dpwa_metrics</c></summary>
internal struct NativeMetrics(RunMetrics metrics)
{
    public double Step = metrics.Step;
    public double Epoch = metrics.Epoch;
    public long Samples = metrics.Samples;
    public long Tokens = metrics.Tokens;
    public long LossSteps = metrics.LossSteps;
    public double LossSum = metrics.LossSum;
}

/// <summary><c>struct dpwa_position</c></summary>
internal struct NativeProgress
{
    public uint Size;
    public int IsEnding;
    public double Clock;
    public double Progress;
    public long Steps;
    public NativeMetrics Metrics;

    public void Set(DpwaConnection connection)
    {
        (IsEnding, Clock, Progress) = (connection.IsEnding ? 1 : 0, connection.Clock, connection.Progress ?? -1);
        (Steps, Metrics) = (connection.Worker.Loop.PlannedSteps, new(connection.Metrics));
    }
}

/// <summary><c>struct dpwa_step_state</c></summary>
internal struct NativeStep
{
    public uint Size;
    public int Consumed;
    public int Counted;
    public int Continues;
    public int IsMain;
    public int IsFirst;
    public int HasMessages;
    public int HasSchedules;
    public double Loss;
    public long Tokens;
    public double Clock;
    public double Progress;
    public long Steps;
    public double RelativeSize;
    public double AdamFactor;
    public NativeMetrics Metrics;

    public void Set(DpwaConnection connection, bool continues)
    {
        (Continues, IsMain, IsFirst) =
            (continues ? 1 : 0, connection.IsMain ? 1 : 0, connection.Worker.Parts.Heartbeats.View.IsFirstTrainer ? 1 : 0);
        (Clock, Progress, Steps) = (connection.Clock, connection.Progress ?? -1, connection.Worker.Loop.PlannedSteps);
        (RelativeSize, AdamFactor) = (connection.RelativeSize, connection.AdamFactor);
        (Metrics, HasSchedules) = (new(connection.Metrics), connection.Worker.Schedules.HasCopy ? 1 : 0);
    }
}

/// <summary><c>struct dpwa_batch</c></summary>
internal unsafe struct NativeBatch
{
    public uint Size;
    public int Count;
    public long* Positions;
    public long Seed;
    public int CreatorBatch;
    public int Fresh;
    public int Shard;
    public int Shards;
    public long ShardLength;
    public long FirstUnread;

    public void Set(DrawnBatch batch)
    {
        (Count, Seed, CreatorBatch, Fresh) = (0, batch.Plan.Seed, batch.Plan.Batch, batch.Fresh);
        (Shard, Shards, ShardLength, FirstUnread) = (batch.Shard, batch.Plan.Shards, batch.ShardLength, batch.FirstUnread);
        foreach ((long first, int count) in batch.Samples)
        {
            for (int i = 0; i < count; i++)
                Positions[Count++] = first + i;
        }
    }
}

/// <summary><c>struct dpwa_hashes</c></summary>
internal unsafe struct NativeHashes
{
    public uint Size;
    public uint FirstBatches;
    public uint Order;
    public uint ContentParts;
    public uint Content;
    public uint FrozenParts;
    public uint Frozen;

    /// <exception cref="ArgumentException">There is no structure.</exception>
    public static DataHashes Read(NativeHashes* hashes) => hashes is null || hashes->Size < sizeof(NativeHashes)
        ? throw new ArgumentException("The hashes are missing, or their size is not set.")
        : new(hashes->FirstBatches, hashes->Order, new(hashes->ContentParts, hashes->Content), new(hashes->FrozenParts, hashes->Frozen));
}

/// <summary><c>struct dpwa_schedule</c></summary>
internal struct NativeSchedule
{
    public uint Size;
    public int Interval;
    public double Declared;
    public double Steps;
    public double Epochs;
    public double Stretch;
    public int Accumulation;
    public int IsByEpoch;
    public double Rate;
}
