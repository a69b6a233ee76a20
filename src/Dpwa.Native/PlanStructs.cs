using Dpwa.Progress;

namespace Dpwa.Native;

/// <summary><c>struct dpwa_plan</c></summary>
internal unsafe struct NativePlan
{
    public uint Size;
    public int Data;
    public int Unit;
    public int Samples;
    public int Batch;
    public int Prefetch;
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
            Prefetch = plan->Prefetch,
            StepsDone = plan->StepsDone,
        };
    }

    private readonly string? Problem() =>
        Data is < (int)DataKind.Divided or > (int)DataKind.Counted || Unit is not ((int)LengthUnit.Steps or (int)LengthUnit.Epochs)
            ? "The plan has an unknown data kind or length unit."
        : Data == (int)DataKind.Own && Unit == (int)LengthUnit.Steps ? "If each worker has its own data, the length must be given in "
            + "epochs."
        : !double.IsFinite(Length) || Length < 0 ? "The number of epochs or steps must be finite and at least 0."
        : Samples < (Data == (int)DataKind.Counted && Unit == (int)LengthUnit.Steps ? 0 : 1) ? "The number of samples must be at least 1."
        : Batch < 1 ? "The batch size must be at least 1."
        : Prefetch < 0 || !double.IsFinite(StepsDone) || StepsDone < 0 ? "The prefetch and the steps done must be at least 0."
        : null;
}

/// <summary><c>struct dpwa_position</c></summary>
internal struct NativeProgress
{
    public uint Size;
    public int IsEnding;
    public double Clock;
    public double Progress;
    public double Step;
    public long Steps;

    public void Set(DpwaConnection connection)
    {
        (IsEnding, Clock, Progress) = (connection.IsEnding ? 1 : 0, connection.Clock, connection.Progress ?? -1);
        (Step, Steps) = (connection.ScheduleStep, connection.TrainingLoop.PlannedSteps);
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
    public int HasMessages;
    public double Loss;
    public double Clock;
    public double Progress;
    public long Steps;
    public double RelativeSize;
    public double AdamFactor;

    public void Set(DpwaConnection connection, bool continues)
    {
        (Continues, IsMain) = (continues ? 1 : 0, connection.IsMain ? 1 : 0);
        (Clock, Progress, Steps) = (connection.Clock, connection.Progress ?? -1, connection.TrainingLoop.PlannedSteps);
        (RelativeSize, AdamFactor) = (connection.RelativeSize, connection.AdamFactor);
    }
}

/// <summary><c>struct dpwa_batch</c></summary>
internal unsafe struct NativeBatch
{
    public uint Size;
    public int Count;
    public long* Positions;
    public long Seed;
    public int FounderBatch;
    public int Reserved;

    public void Set(DrawnBatch batch)
    {
        (Count, Seed, FounderBatch) = (0, batch.Plan.Seed, batch.Plan.Batch);
        foreach ((long first, int count) in batch.Samples)
        {
            for (int i = 0; i < count; i++)
                Positions[Count++] = first + i;
        }
    }
}
