namespace Dpwa.Tests.Faults;

/// <summary>A live model. Its steps are noise and a weak pull towards an optimum, with values of about 120.</summary>
internal sealed class RandomModel : IParameterSet
{
    private readonly ClusterPlan _plan;
    private readonly ModelValues _values;
    private readonly byte[][] _tensors;
    private readonly double[] _common, _optimum, _initial;

    public RandomModel(ClusterPlan plan, ModelValues values)
    {
        (_plan, _values, _tensors) = (plan, values, [.. plan.Layout.Tensors.Select(tensor => new byte[tensor.ByteLength])]);
        _common = [.. Enumerable.Range(0, values.Count).Select(i => 100.0 + 17 * i % 40)];
        _optimum = [.. _common.Select(value => plan.IsNonIid ? value + 30 * Noise() : value)];
        _initial = [.. _common.Select(x => plan.StartsAlike ? x : x + 20 * Noise())];
        Initialize();
    }

    public ParameterLayout Layout => _plan.Layout;

    /// <summary>The multiple of their usual values at which each step puts the parameters of an outlier; null if it is healthy.</summary>
    public double? OutlierScale { get; set; }

    public bool IsFinite => ModelValues.IsFinite(_values.Of(this));

    public Span<byte> Segment(int index) => _tensors[index];

    /// <summary>Starts again from the initial weights, as a new process without a checkpoint does.</summary>
    public void Initialize() => _values.Write(this, _initial);

    public void Step()
    {
        double[] values = _values.Of(this);
        for (int i = 0; i < values.Length; i++)
        {
            values[i] = _values.Tensors[i].Role == TensorRole.Parameter && OutlierScale is { } scale
                ? scale * _common[i] + Noise()
                : values[i] + 0.02 * (_optimum[i] - values[i]) + Noise();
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

    /// <summary>Sets one value to a NaN.</summary>
    public void Spoil()
    {
        double[] values = _values.Of(this);
        values[_plan.Random.Next(values.Length)] = double.NaN;
        _values.Write(this, values);
    }

    private double Noise() => 2 * _plan.Random.NextDouble() - 1;
}
