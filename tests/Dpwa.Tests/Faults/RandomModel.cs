namespace Dpwa.Tests.Faults;

/// <summary>A live model with an optimizer. Its steps are noise and a weak pull towards an optimum, with values of about 120.</summary>
internal sealed class RandomModel : IParameterSet
{
    private readonly ClusterPlan _plan;
    private readonly ModelValues _values;
    private readonly byte[][] _tensors;
    private readonly double[] _common, _optimum, _initial;

    /// <summary>The number of steps until the optimizer creates its state.</summary>
    private int _withoutState;

    public RandomModel(ClusterPlan plan, ModelValues values)
    {
        (_plan, _values, _tensors) = (plan, values, [.. plan.Layout.Tensors.Select(tensor => new byte[tensor.ByteLength])]);
        _common = [.. Enumerable.Range(0, values.ModelCount).Select(i => 100.0 + 17 * i % 40)];
        _optimum = [.. _common.Select(value => plan.IsNonIid ? value + 30 * Noise() : value)];
        _initial = [.. _common.Select(x => plan.StartsAlike ? x : x + 20 * Noise()), .. new double[values.Count - _common.Length]];
        Initialize();
    }

    public ParameterLayout Layout => _plan.Layout;

    public bool HasOptimizerState => _withoutState == 0;

    /// <summary>The multiple of their usual values at which each step puts the parameters of an outlier; null if it is healthy.</summary>
    public double? OutlierScale { get; set; }

    public Span<byte> Segment(int index) => Layout.Tensors[index].IsOptimizerState && !HasOptimizerState ? default : _tensors[index];

    /// <summary>Starts again from the initial weights, as a new process without a checkpoint does.</summary>
    public void Initialize()
    {
        ResetOptimizer();
        _values.Write(this, _initial);
    }

    /// <summary>Removes the optimizer's state for the next step, or for many.</summary>
    public void ResetOptimizer()
    {
        _withoutState = _plan.Pick(1, 1, 30, 80);
        for (int index = 0; index < _tensors.Length; index++)
        {
            if (Layout.Tensors[index].IsOptimizerState)
                Array.Clear(_tensors[index]);
        }
    }

    /// <summary>Takes a step. The moments are drawn anew, so that a difference added to them leaves their range.</summary>
    public void Step()
    {
        _withoutState = Math.Max(0, _withoutState - 1);
        double[] values = _values.Of(this);
        for (int i = 0; i < values.Length; i++)
        {
            values[i] = _values.Tensors[i].Role switch
            {
                TensorRole.Parameter when OutlierScale is { } scale => scale * _common[i] + Noise(),
                TensorRole.Parameter or TensorRole.Statistic => values[i] + 0.02 * (_optimum[i] - values[i]) + Noise(),
                TensorRole.Momentum => Noise(),
                TensorRole.SecondMoment => 2 + Noise(),
                _ => values[i] + 1,
            };
        }

        _values.Write(this, values);
    }

    /// <summary>Sets the parameters to a multiple of their usual values.</summary>
    public void Set(double scale)
    {
        double[] values = _values.Of(this);
        for (int i = 0; i < _common.Length; i++)
            values[i] = _values.Tensors[i].Role == TensorRole.Parameter ? scale * _common[i] : values[i];
        _values.Write(this, values);
    }

    private double Noise() => 2 * _plan.Random.NextDouble() - 1;
}
