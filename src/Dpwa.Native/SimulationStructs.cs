using Dpwa.Simulation;

namespace Dpwa.Native;

/// <summary><c>enum dpwa_task</c></summary>
internal enum TrainerTask
{
    Create,
    Train,
    Evaluate,
}

/// <summary><c>struct dpwa_outage</c></summary>
internal struct NativeOutage
{
    public int Rank;
    public int IsPause;
    public double Start;
    public double End;

    public readonly WorkerOutage Read() =>
        new(Rank, TimeSpan.FromSeconds(Start), double.IsPositiveInfinity(End) ? null : TimeSpan.FromSeconds(End))
        {
            IsPause = IsPause != 0,
        };
}

/// <summary><c>struct dpwa_point</c></summary>
internal struct NativePoint(CurvePoint point)
{
    public double Time = point.Time.TotalSeconds;
    public long Steps = point.Steps;
    public double Loss = point.Loss;
    public double Evaluation = point.Evaluation;
    public double ConsensusDistance = point.ConsensusDistance;
    public long BytesSent = point.BytesSent;
}

/// <summary><c>struct dpwa_simulation</c></summary>
internal unsafe struct NativeSimulation
{
    public int Workers;
    public int Points;
    public int Seed;
    public int Gpu;
    public double Duration;
    public double StepTime;
    public double BytesPerSecond;
    public double Latency;
    public double MessageLoss;
    public double* Speeds;
    public NativeOutage* Outages;
    public int SpeedCount;
    public int OutageCount;
    public byte* Config;
    public byte* Method;
    public NativeMethod* CustomMethod;
    public delegate* unmanaged<NativeSimulation*, void> Call;
    public TrainerTask Task;
    public int Rank;
    public int WorldSize;
    public CallerAnswer Answer;
    public double Progress;
    public double Value;
    public NativeTensor* Tensors;
    public TensorMemory* Memory;
    public int Count;
    public OptimizerKind Optimizer;
    public int DdpRanks;
    public long OwnDataSize;
    public NativeSlope Slope;
    public OptimizerScale Scale;
}
