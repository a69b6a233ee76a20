using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.TorchSharp.Binding;

/// <summary>
/// Detects tensors that change although they are not averaged, such as an EMA teacher, by sampling them at steps 1, 2, 4, 8 and so on.
/// </summary>
/// <param name="tensors">Returns the model's present tensors of that kind.</param>
/// <param name="names">The names of those to watch.</param>
internal sealed class FrozenWatch(Func<IEnumerable<(string Name, Tensor Tensor)>> tensors, IEnumerable<string> names)
{
    private const int Samples = 64;

    /// <summary>A prime, so that the samples of a matrix do not lie in one column.</summary>
    private const long Spread = 2654435761;

    private readonly HashSet<string> _names = [.. names];
    private readonly Dictionary<string, Reading> _samples = new(StringComparer.Ordinal);
    private long _steps;

    /// <summary>Counts a step. Returns the result of <see cref="Changed"/> if a check is due.</summary>
    public IReadOnlyList<string> Step()
    {
        _steps++;
        bool isDue = long.IsPow2(_steps) || _samples.Count == 0;
        return isDue ? Changed() : [];
    }

    /// <summary>Returns the names of those that have changed since the last check. The first finding ends the checks.</summary>
    public IReadOnlyList<string> Changed()
    {
        if (_names.Count == 0)
            return [];
        var changed = new List<string>();
        foreach ((string name, Tensor tensor) in tensors())
        {
            if (!_names.Contains(name) || tensor.requires_grad || Sample(tensor) is not { } values)
                continue;

            var reading = new Reading(tensor.dtype, values);
            if (_samples.TryGetValue(name, out Reading old) && reading.HasChangedSince(old))
                changed.Add(name);
            _samples[name] = reading;
        }

        if (changed.Count > 0 || _samples.Count == 0)
            _names.Clear();
        return changed;
    }

    /// <summary>Resets the baseline after weights have been loaded.</summary>
    public void Forget() => _samples.Clear();

    /// <summary>Returns some elements of a tensor, or null if it has none that can be read.</summary>
    public static double[]? Sample(Tensor tensor)
    {
        if (tensor.is_sparse || tensor.device_type == DeviceType.META || tensor.is_complex() || tensor.NumberOfElements == 0)
            return null;
        using DisposeScope scope = NewDisposeScope();
        Tensor indices = (arange(Samples, ScalarType.Int64, tensor.device) * Spread).remainder(tensor.NumberOfElements);
        return [.. tensor.detach().reshape(-1).index_select(0, indices).cpu().to(ScalarType.Float64).data<double>()];
    }

    private readonly record struct Reading(ScalarType Type, double[] Values)
    {
        /// <summary>A conversion to another type may round the values, but does not count as a change.</summary>
        public bool HasChangedSince(Reading old) => Type == old.Type && !Values.SequenceEqual(old.Values);
    }
}
