using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// Detects tensors that change although they are not averaged, such as an EMA teacher. It samples them at steps 1, 2, 4, 8 and so on,
/// and then at a fixed interval.
/// </summary>
/// <param name="tensors">Returns the tensors to watch, as the model has them now.</param>
internal sealed class FrozenWatch(Func<IEnumerable<(string Name, Tensor Tensor)>> tensors) : IDisposable
{
    private const int MaxInterval = 1024;

    private const int Samples = 64;

    /// <summary>A prime, so that the samples of a matrix do not lie in one column.</summary>
    private const long Spread = 2654435761;

    private readonly Dictionary<string, Reading> _samples = new(StringComparer.Ordinal);
    private readonly LateRead _read = new();

    /// <summary>The tensors whose samples were read last.</summary>
    private readonly List<(string Name, ScalarType Type)> _sampled = [];
    private long _steps;
    private bool _hasFound;

    /// <summary>Whether a tensor may lack its first sample, or has only that, so that the next step should check.</summary>
    private bool _isPending;

    /// <summary>Counts a step. Returns the result of <see cref="Changed"/> if a check is due.</summary>
    /// <param name="isLate">true to return it in the next step instead, which does not wait for the device.</param>
    public IReadOnlyList<string> Step(bool isLate)
    {
        _steps++;
        IReadOnlyList<string> changed = Compare();
        bool isDue = long.IsPow2(_steps) || _steps % MaxInterval == 0 || _isPending;
        if (changed.Count > 0 || !isDue)
            return changed;
        StartRead(isLate);
        return isLate ? [] : Compare();
    }

    /// <summary>Returns the names of those that have changed since their first check. The first finding ends the checks.</summary>
    public IReadOnlyList<string> Changed()
    {
        if (Compare() is [_, ..] changed)
            return changed;
        StartRead(isLate: false);
        return Compare();
    }

    /// <summary>Resets the baseline after weights have been loaded.</summary>
    public void Forget()
    {
        _read.Take();
        _samples.Clear();
        CheckNext();
    }

    /// <summary>Makes the next step check, because the model may have other tensors.</summary>
    public void CheckNext() => _isPending = true;

    public void Dispose() => _read.Dispose();

    /// <summary>Returns some elements of a tensor, or null if it has none that can be read.</summary>
    public static double[]? Sample(Tensor tensor)
    {
        using DisposeScope scope = NewDisposeScope();
        return SampleOnDevice(tensor)?.cpu().to(ScalarType.Float64).data<double>().ToArray();
    }

    private static Tensor? SampleOnDevice(Tensor tensor)
    {
        if (tensor.is_sparse || tensor.device_type == DeviceType.META || tensor.is_complex() || tensor.NumberOfElements == 0)
            return null;
        Tensor indices = (arange(Samples, ScalarType.Int64, tensor.device) * Spread).remainder(tensor.NumberOfElements);
        return tensor.detach().reshape(-1).index_select(0, indices);
    }

    private void StartRead(bool isLate)
    {
        _isPending = false;
        if (_hasFound)
            return;
        using DisposeScope scope = NewDisposeScope();
        List<Tensor> samples = [];
        Device? device = isLate ? null : CPU;
        _sampled.Clear();
        foreach ((string name, Tensor tensor) in tensors())
        {
            if (SampleOnDevice(tensor) is not { } sample)
                continue;
            device ??= sample.device;
            samples.Add(sample.to(device).to(ScalarType.Float64));
            _sampled.Add((name, tensor.dtype));
        }

        if (samples.Count > 0)
            _read.Start(cat(samples));
    }

    /// <summary>Compares the samples that are on their way, if there are any, with the first ones.</summary>
    private IReadOnlyList<string> Compare()
    {
        if (_read.Take() is not { } all)
            return [];
        var changed = new List<string>();
        foreach (((string name, ScalarType type), double[] values) in _sampled.Zip(all.Chunk(Samples)))
        {
            var reading = new Reading(type, values);
            if (!_samples.TryGetValue(name, out Reading old) || old.Type != type)
            {
                _samples[name] = reading;
                _isPending = true;
            }
            else if (reading.HasChangedSince(old))
            {
                changed.Add(name);
            }
        }

        _hasFound |= changed.Count > 0;
        return changed;
    }

    private readonly record struct Reading(ScalarType Type, double[] Values)
    {
        /// <summary>The share of the largest value that rounding can explain, as in a conversion to bfloat16 and back.</summary>
        private double Rounding => Type == ScalarType.BFloat16 ? 0.03 : 0.004;

        public bool HasChangedSince(Reading old)
        {
            double rounding = Rounding * old.Values.Where(double.IsFinite).Select(Math.Abs).DefaultIfEmpty().Max();
            return Values.Zip(old.Values).Any(pair => Math.Abs(pair.First - pair.Second) > rounding);
        }
    }
}
