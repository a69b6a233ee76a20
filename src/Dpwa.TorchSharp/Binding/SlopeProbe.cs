using Dpwa.Training;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>Measures the <see cref="Slope"/> of each step. It keeps a few samples of the weights, and no optimizer state.</summary>
internal sealed class SlopeProbe(OptimizerHelper optimizer) : IDisposable
{
    /// <summary>
    /// The sample has about this many weights at most. Only the sign of the result counts, and the noise of a batch changes that more often
    /// than the choice of the weights does.
    /// </summary>
    private const long SampleSize = 65_536;

    /// <summary>A sample of the weights before each of the last steps, from the oldest to the latest.</summary>
    private readonly List<Tensor> _weights = [];
    private readonly LateRead _read = new();
    private double[] _rates = [];
    private Tensor? _slope;

    /// <summary>Whether any group's learning rate has risen since <see cref="Take"/>.</summary>
    public bool HasScheduleRisen { get; private set; }

    /// <summary>Call it before the optimizer steps, while it has the program's learning rates.</summary>
    public void Measure()
    {
        CompareRates();
        using IDisposable scope = NewDisposeScope();
        using IDisposable noGrad = no_grad();
        Parameter[] parameters = ReadableParameters();
        if (parameters is [])
        {
            Forget();
            return;
        }

        (Tensor weights, Tensor gradients) = Sample(parameters);
        if (_weights is [.., var last] && (last.NumberOfElements != weights.NumberOfElements || !IsOnSameDevice(last, weights)))
            Forget();
        _weights.Add(weights.DetachFromDisposeScope());
        if (_weights.Count < Slope.Lag + 2)
            return;

        Tensor displacement = _weights[1] - _weights[0];
        _slope?.Dispose();
        _slope = (gradients * displacement).sum().DetachFromDisposeScope();
        _weights[0].Dispose();
        _weights.RemoveAt(0);
    }

    /// <summary>Call it in place of <see cref="Measure"/>, so that no displacement spans several steps.</summary>
    public void Forget()
    {
        _weights.ForEach(sample => sample.Dispose());
        _weights.Clear();
    }

    /// <summary>Returns the measurement of this step.</summary>
    /// <param name="isLate">true to return the value of the last step instead, which does not wait for the device.</param>
    public Slope Take(bool isLate = false)
    {
        using Tensor? value = _slope;
        var slope = new Slope(_read.Read(value, isLate), HasScheduleRisen);
        _slope = null;
        HasScheduleRisen = false;
        return slope;
    }

    public void Dispose()
    {
        Forget();
        _read.Dispose();
        _slope?.Dispose();
        _slope = null;
    }

    /// <summary>Returns evenly spaced weights and their gradients, as two vectors in float32.</summary>
    private static (Tensor Weights, Tensor Gradients) Sample(Parameter[] parameters)
    {
        // An odd stride does not stay in a few columns of a matrix whose width is a power of two.
        long stride = (parameters.Sum(parameter => parameter.NumberOfElements) / SampleSize) | 1;
        List<Tensor> weights = [];
        List<Tensor> gradients = [];

        // Each tensor costs several native calls, which a single value of a small one is not worth.
        foreach (Parameter parameter in parameters.Where(one => one.NumberOfElements >= stride))
        {
            Tensor sample = Strided(parameter, stride);
            weights.Add(sample);
            gradients.Add(GradientOf(parameter) is { } gradient ? Strided(gradient, stride) : zeros_like(sample));
        }

        // TorchSharp's cat returns a single tensor without copying it.
        return (cat(weights).to_type(ScalarType.Float32, copy: true), cat(gradients).to_type(ScalarType.Float32));
    }

    /// <summary>Unlike <c>flatten</c>, this does not copy a tensor in the channels-last format.</summary>
    private static Tensor Strided(Tensor tensor, long stride)
    {
        long count = (tensor.NumberOfElements + stride - 1) / stride;
        return tensor.as_strided([count], [stride], tensor.storage_offset());
    }

    /// <summary>Returns the gradient if there is one, and it is laid out in memory as the weights are.</summary>
    private static Tensor? GradientOf(Parameter parameter) =>
        parameter.grad is { is_sparse: false } gradient && gradient.stride().SequenceEqual(parameter.stride()) ? gradient : null;

    private static bool IsOnSameDevice(Tensor one, Tensor other) =>
        one.device_type == other.device_type && one.device_index == other.device_index;

    /// <summary>Returns the trained parameters on the device of the first one.</summary>
    private Parameter[] ReadableParameters()
    {
        Parameter[] trained =
        [
            .. optimizer.parameters().Where(one => !one.IsInvalid && one.requires_grad && one.is_floating_point() && !one.is_sparse),
        ];
        return Array.FindAll(trained, one => IsOnSameDevice(one, trained[0]));
    }

    private void CompareRates()
    {
        double[] rates = [.. optimizer.ParamGroups.Select(group => group.LearningRate)];
        HasScheduleRisen |= rates.Length > _rates.Length || rates.Zip(_rates, (now, before) => now > before).Contains(true);
        _rates = rates;
    }
}
