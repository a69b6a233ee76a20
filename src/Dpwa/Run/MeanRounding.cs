using System.Numerics.Tensors;
using Dpwa.Codecs;
using Dpwa.Model;

namespace Dpwa.Run;

/// <summary>
/// Rounds the final mean to a <see cref="Lattice"/>, so that it can be sent losslessly in 8 bits per value over a slow
/// link. No value moves by more than 1/32 of the largest distance between the workers in its group. Groups on which all
/// workers agree are unchanged.
/// </summary>
internal sealed class MeanRounding(ParameterLayout layout)
{
    private readonly ModelRange _model = layout.Whole;
    private readonly float[] _distances = new float[QuantizedLayout.Of(layout).Count];

    /// <summary>
    /// Records the distance of the model that was just added, from the mean before and after and the new number of models.
    /// </summary>
    public void Added(Snapshot before, Snapshot after, int workers)
    {
        Span<float> first = stackalloc float[Quantizer.Group], second = stackalloc float[Quantizer.Group];
        foreach ((int index, Piece group) in QuantizedLayout.GroupsIn(layout, _model).Index())
        {
            ReadOnlySpan<float> old = NarrowTypes.AsFloats(group.In(before), group.Tensor.Type, first);
            TensorPrimitives.Subtract(NarrowTypes.AsFloats(group.In(after), group.Tensor.Type, second), old, second);
            _distances[index] = Math.Max(_distances[index], workers * Math.Abs(TensorPrimitives.MaxMagnitude<float>(second[..old.Length])));
        }
    }

    /// <summary>Forgets the distances, because another model has replaced the mean.</summary>
    public void Restart() => Array.Clear(_distances);

    /// <summary>Writes the rounded parameters of a mean, and its running statistics as they are.</summary>
    public void Round(Snapshot mean, Snapshot rounded)
    {
        foreach ((int index, Piece group) in QuantizedLayout.GroupsIn(layout, _model).Index())
        {
            if (group.Tensor.Role == TensorRole.Parameter && _distances[index] is > 0 and < float.PositiveInfinity)
                Lattice.Round(group.In(mean), group.Tensor.Type, Lattice.ExponentFor(_distances[index]), group.In(rounded));
            else
                group.In(mean).CopyTo(group.In(rounded));
        }
    }
}
