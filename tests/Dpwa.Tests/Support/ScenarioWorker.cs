using System.Runtime.InteropServices;
using Dpwa.Tensors;

namespace Dpwa.Tests.Support;

/// <summary>
/// One worker of a <see cref="Scenario"/>: a <see cref="SmallNet"/> of any element type, and an optimizer that creates its state in its
/// first step, as those of PyTorch do.
/// </summary>
internal sealed class ScenarioWorker : FleetWorker, IParameterSet
{
    private readonly Scenario _scenario;
    private readonly Random _random;
    private readonly byte[] _weights;

    public ScenarioWorker(Scenario scenario, int index)
        : base(index)
    {
        _scenario = scenario;
        _random = new Random(scenario.Seed * 100 + index);
        Rate = scenario.UsesAdam ? 0.003 : 0.02;
        TensorInfo weights = new("w", [SmallNet.Length], scenario.Type, TensorRole.Parameter);
        Layout = new([weights]);
        _weights = new byte[weights.ByteLength];
        Initialize(scenario.Seed);
    }

    public ParameterLayout Layout { get; }

    public int Step => Results.Count;

    /// <summary>The time at which the last loop has ended.</summary>
    public TimeSpan EndedAt { get; set; }

    /// <summary>The result of the final merge after that loop.</summary>
    public MergeResult? Merged { get; set; }

    /// <summary>Whether that merge has thrown instead, because the run had ended without this worker.</summary>
    public bool HasMissedEnd { get; set; }

    public double Rate { get; set; }

    public int BatchSize { get; set; } = 16;

    /// <summary>The factor of the loss, and so of the gradients.</summary>
    public double LossScale { get; set; } = 1;

    /// <summary>The optimizer's state: the two moments and the step count. null before the first step, and after a reset.</summary>
    public float[][]? Optimizer { get; set; }

    public double Accuracy => _scenario.Data.Accuracy(Weights);

    /// <summary>A copy of the weights.</summary>
    public float[] Weights
    {
        get
        {
            ElementType type = _scenario.Type;
            float[] values = new float[SmallNet.Length];
            for (int i = 0; i < values.Length; i++)
                values[i] = (float)type.Read(_weights.AsSpan(i * type.Size()));
            return values;
        }

        set
        {
            if (_scenario.Type == ElementType.Float32)
                MemoryMarshal.AsBytes<float>(value).CopyTo(_weights);
            else if (_scenario.Type == ElementType.Float64)
                MemoryMarshal.AsBytes<double>([.. value.Select(x => (double)x)]).CopyTo(_weights);
            else
                NarrowTypes.Narrow(_scenario.Type, value, _weights);
        }
    }

    public Span<byte> Segment(int index) => _weights;

    public void RepairOptimizer() => Optimizer = null;

    /// <summary>Sets fresh weights, and resets the optimizer.</summary>
    public void Initialize(int seed)
    {
        float[] values = new float[SmallNet.Length];
        SmallNet.Initialize(values, new Random(seed));
        (Weights, Optimizer) = (values, null);
    }

    /// <summary>Returns the number of steps with an outcome, from a step on.</summary>
    public int Count(UpdateOutcome outcome, int from = 0) => Results.Skip(from).Count(result => result.Outcome == outcome);

    /// <summary>Trains on a batch. With the rate 0, nothing changes, as while gradients are accumulated.</summary>
    public override void Learn()
    {
        if (Rate == 0)
            return;
        float[] weights = Weights;
        float[] gradient = SmallNet.Gradient(weights, _scenario.Data, _random, _scenario.ByLabel ? Index : null, BatchSize);
        Optimizer ??= [new float[weights.Length], new float[weights.Length], [0]];
        (float[] mean, float[] square, float steps) = (Optimizer[0], Optimizer[1], ++Optimizer[2][0]);
        double firstBias = 1 - Math.Pow(0.9, steps), secondBias = 1 - Math.Pow(0.999, steps);
        for (int i = 0; i < weights.Length; i++)
        {
            float g = (float)LossScale * gradient[i];
            mean[i] = 0.9f * mean[i] + (_scenario.UsesAdam ? 0.1f : 1) * g;
            square[i] = 0.999f * square[i] + 0.001f * g * g;
            weights[i] -= (float)(Rate * mean[i] / (_scenario.UsesAdam ? firstBias * (Math.Sqrt(square[i] / secondBias) + 1e-8) : 1));
        }

        Weights = weights;
    }
}
