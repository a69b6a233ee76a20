using Dpwa.Hosting;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Training;

namespace Dpwa.Native;

/// <summary><c>struct dpwa_plan</c></summary>
internal struct NativePlan
{
    public int Data;
    public int Unit;
    public int Shards;
    public int Batch;
    public int Prefetch;
    public long Samples;
    public long BatchedItems;
    public double Length;
    public double StepsDone;
    public double WorkersPerStep;
    public long Seed;
    public int Accumulation;
    public int RecipeAccumulation;
    public long OwnDataSize;
    public long StepsWithRepeats;
    public long ProgramSteps;
    public int HasReward;

    /// <exception cref="ArgumentException">A member is invalid.</exception>
    public readonly PlanRequest Read()
    {
        if (Problem() is { } problem)
            throw new ArgumentException(problem);
        return new((DataKind)Data, (LengthUnit)Unit, Length, Samples, Batch)
        {
            BatchedItems = BatchedItems,
            Seed = Seed,
            Accumulation = (Accumulation, RecipeAccumulation),
            OwnDataSize = Math.Clamp(OwnDataSize, 0, TrainingPlan.MaxSamples),
            StepsWithRepeats = StepsWithRepeats,
            ProgramSteps = Math.Clamp(ProgramSteps, 0, TrainingPlan.MaxSamples),
            HasReward = HasReward != 0,
            Shards = Shards,
            Prefetch = Prefetch,
            StepsDone = StepsDone,
            WorkersPerStep = WorkersPerStep is > 0 and <= int.MaxValue ? WorkersPerStep : null,
        };
    }

    private readonly bool NeedsNoSamples =>
        Data == (int)DataKind.Stream || (Data == (int)DataKind.Counted && Unit == (int)LengthUnit.Steps);

    /// <summary>Returns the error message for the first invalid member, or null if the plan is valid.</summary>
    private readonly string? Problem()
    {
        var data = (DataKind)Data;
        var unit = (LengthUnit)Unit;
        bool isKnownData = Data is >= (int)DataKind.Divided and <= (int)DataKind.Stream;
        bool isKnownUnit = Unit is (int)LengthUnit.Steps or (int)LengthUnit.Epochs;
        if (!isKnownData || !isKnownUnit)
            return "The plan has an unknown data kind or length unit.";
        if (data == DataKind.Own && unit == LengthUnit.Steps)
            return "If each worker has its own data, the length must be given in epochs.";
        if (!double.IsFinite(Length) || Length < 0)
            return "The number of epochs or steps must be finite and at least 0.";

        int minSamples = NeedsNoSamples ? 0 : 1;
        if (Samples < minSamples || Samples > TrainingPlan.MaxSamples)
            return "The number of samples must be from 1 to 2^52.";
        if (Batch < 1)
            return "The batch size must be at least 1.";
        if (Prefetch < 0 || !double.IsFinite(StepsDone) || StepsDone < 0)
            return "The prefetch and the steps done must be at least 0.";
        return null;
    }
}

/// <summary><c>struct dpwa_position</c></summary>
internal struct NativePosition(TrainingView run)
{
    public int Rank = run.Rank;
    public int WorldSize = run.WorldSize;
    public double Clock = run.Clock;
    public double Progress = run.Progress ?? -1;
    public long Steps = run.PlannedSteps;
    public double Step = run.Metrics.Step;
    public double Epoch = run.Metrics.Epoch;
    public long Samples = run.Metrics.Samples;
    public long Tokens = run.Metrics.Tokens;
    public long LossSteps = run.Metrics.LossSteps;
    public double LossSum = run.Metrics.LossSum;
    public int IsEnding = run.IsEnding ? 1 : 0;
}

/// <summary><c>struct dpwa_metric</c></summary>
internal unsafe struct NativeMetric
{
    public byte* Name;
    public double Value;

    public readonly KeyValuePair<string, double?> Read() => new(Texts.Read(Name) ?? "", Value);
}

/// <summary><c>struct dpwa_slope</c></summary>
internal struct NativeSlope
{
    public int IsMeasured;
    public int HasScheduleRisen;
    public double Value;

    public readonly Slope? Read() => IsMeasured != 0 ? new Slope(Value, HasScheduleRisen != 0) : null;
}

/// <summary><c>struct dpwa_step_state</c></summary>
internal struct NativeStep
{
    public int Consumed;
    public int Counted;
    public int Continues;
    public int IsMain;
    public int HasMessages;
    public int HasSchedules;
    public double Loss;
    public long Tokens;
    public double RelativeSize;
    public OptimizerKind Optimizer;
    public ScalingMode ScalingMode;
    public NativeSlope Slope;
    public OptimizerScale Scale;
    public NativePosition Position;
    public int HasTracker;
    public int StandsIn;

    /// <summary>Returns the caller's members, and clears the counts, so that a call that is repeated does not count them again.</summary>
    public StepInput TakeInput()
    {
        var input = new StepInput(Loss, Optimizer, ScalingMode, Slope.Read())
        {
            Consumed = Consumed,
            Counted = Counted,
            Tokens = Tokens,
            HasTracker = HasTracker != 0,
        };
        Consumed = 0;
        Counted = 0;
        Tokens = 0;
        return input;
    }

    public void Set(in StepReport report, TrainingView run)
    {
        Continues = report.Continues ? 1 : 0;
        IsMain = report.IsMain ? 1 : 0;
        StandsIn = report.StandsIn ? 1 : 0;
        HasSchedules = report.HasSchedules ? 1 : 0;
        RelativeSize = report.RelativeSize;
        Scale = report.Scale;
        Position = new NativePosition(run);
    }
}

/// <summary><c>struct dpwa_batch</c></summary>
internal struct NativeBatch
{
    public int Count;
    public long Seed;
    public int FirstBatch;
    public int Fresh;
    public int Shard;
    public int Shards;
    public long ShardLength;
    public long FirstUnread;

    public void Set(Span<long> positions, DrawnBatch batch)
    {
        Count = batch.CopyPositionsTo(positions);
        (Seed, FirstBatch, Shards) = batch.Order;
        Fresh = batch.Fresh;
        Shard = batch.Shard;
        ShardLength = batch.ShardLength;
        FirstUnread = batch.FirstUnread;
    }
}

/// <summary><c>struct dpwa_fingerprint</c></summary>
internal unsafe struct NativeFingerprint
{
    public int Kind;
    public int Count;
    public byte* Name;
    public float* Values;
    public float QuantizationError;

    public readonly Fingerprint Read() =>
        new(Exports.Defined<FingerprintKind>(Kind), Texts.Read(Name) ?? "", [.. Exports.SpanOf(Values, Count)])
        {
            QuantizationError = QuantizationError,
        };
}

/// <summary><c>struct dpwa_field</c></summary>
internal unsafe struct NativeField
{
    public int IsNumeric;
    public int Samples;
    public byte* Name;
    public int* Lengths;
    public float* Elements;

    public readonly DataField Read()
    {
        List<float[]> samples = [];
        float* next = Elements;
        foreach (int length in Exports.SpanOf(Lengths, Samples))
        {
            samples.Add([.. Exports.SpanOf(next, length)]);
            next += length;
        }

        return new DataField(Texts.Read(Name) ?? "", IsNumeric != 0, [.. samples]);
    }
}

/// <summary><c>struct dpwa_checkpoint</c></summary>
internal unsafe struct NativeCheckpoint
{
    public byte* Name;
    public byte* State;
    public long Steps;
    public double WrittenAt;

    public readonly (string Name, CheckpointState? State, long Steps) Read() =>
        (Texts.Read(Name) ?? "", Texts.Read(State) is { Length: > 0 } text ? CheckpointState.Parse(text) : null, Steps);
}

/// <summary><c>struct dpwa_hashes</c></summary>
internal struct NativeHashes
{
    public uint FirstBatches;
    public uint Order;
    public uint ContentParts;
    public uint Content;
    public uint FrozenParts;
    public uint Frozen;

    public readonly DataHashes Read() => new(FirstBatches, Order, new(ContentParts, Content), new(FrozenParts, Frozen));
}
