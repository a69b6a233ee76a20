using System.Numerics.Tensors;
using System.Runtime.CompilerServices;

namespace Dpwa.Tensors.Averaging;

/// <summary>The squared distance between a peer's model and this worker's, and the squared norms of both.</summary>
/// <param name="Squared">The sum of all <c>(peer − own)²</c>.</param>
/// <param name="OwnSize">The sum of all <c>own²</c>.</param>
/// <param name="PeerSize">The sum of all <c>peer²</c>.</param>
internal readonly record struct ModelDistance(double Squared, double OwnSize, double PeerSize)
{
    /// <summary>The number of elements that are converted at a time.</summary>
    private const int Block = 1024;

    /// <summary>
    /// Recovers the distance of a piece from <c>average = basis + factor·(peer − own)</c>. The peer's values are no longer
    /// available, because they are averaged in place as they arrive.
    /// </summary>
    public static ModelDistance FromAverage(
        ParameterBuffer average, ParameterBuffer basis, ParameterBuffer own, double factor, in Piece piece) =>
        Of(piece.In(average), piece.In(basis), piece.In(own), 1 / factor, piece.Tensor.Type);

    /// <summary>Compares the live model, in the role of the peer, with a snapshot.</summary>
    public static ModelDistance Between(IParameterSet model, ParameterBuffer own)
    {
        ModelDistance sum = default;
        foreach (Piece piece in own.Layout.Pieces)
            sum += Of(piece.In(model), piece.In(own), piece.In(own), 1, piece.Tensor.Type);
        return sum;
    }

    /// <summary>Compares two snapshots in the same way.</summary>
    public static ModelDistance Between(ParameterBuffer other, ParameterBuffer own)
    {
        ModelDistance sum = default;
        foreach (Piece piece in own.Layout.Pieces)
            sum += FromAverage(other, own, own, factor: 1, piece);
        return sum;
    }

    public static ModelDistance operator +(ModelDistance one, ModelDistance other) =>
        new(one.Squared + other.Squared, one.OwnSize + other.OwnSize, one.PeerSize + other.PeerSize);

    /// <summary>Compares own with <c>peer = own + scale·(after − before)</c>.</summary>
    [SkipLocalsInit]
    private static ModelDistance Of(
        ReadOnlySpan<byte> after, ReadOnlySpan<byte> before, ReadOnlySpan<byte> own, double scale, ElementType type)
    {
        Span<float> first = stackalloc float[Block], second = stackalloc float[Block];
        ModelDistance sum = default;
        for (int at = 0, size = type.Size(); at < own.Length; at += size * Block)
        {
            Range part = at..Math.Min(at + size * Block, own.Length);
            Span<float> peer = first[..(own[part].Length / size)];
            ReadOnlySpan<float> start = NarrowTypes.AsFloats(before[part], type, second);
            TensorPrimitives.Subtract(NarrowTypes.AsFloats(after[part], type, first), start, peer);
            double squared = scale * scale * TensorPrimitives.SumOfSquares<float>(peer);
            ReadOnlySpan<float> x = NarrowTypes.AsFloats(own[part], type, second);
            TensorPrimitives.MultiplyAdd(peer, (float)scale, x, peer);
            sum += new ModelDistance(squared, TensorPrimitives.SumOfSquares(x), TensorPrimitives.SumOfSquares<float>(peer));
        }

        return sum;
    }
}
