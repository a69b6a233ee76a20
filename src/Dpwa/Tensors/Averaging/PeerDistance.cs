using System.Numerics.Tensors;
using System.Runtime.CompilerServices;

namespace Dpwa.Tensors.Averaging;

/// <summary>The squared distance between a peer's model and this worker's, and the squared norms of both.</summary>
/// <remarks>
/// The outlier filter uses these three numbers to tell whether two models are far apart, and which of them has diverged.
/// All are sums over the elements, so the results for the pieces of a model add up to that for the whole. Elements of any
/// type are compared as float32, a block at a time on the stack, so measuring allocates nothing.
/// </remarks>
/// <param name="Squared">The sum of all <c>(peer − own)²</c>.</param>
/// <param name="OwnSize">The squared norm of this worker's model: the sum of all <c>own²</c>.</param>
/// <param name="PeerSize">The squared norm of the peer's model: the sum of all <c>peer²</c>.</param>
internal readonly record struct PeerDistance(double Squared, double OwnSize, double PeerSize)
{
    /// <summary>The number of elements that are converted at a time.</summary>
    private const int BlockLength = 1024;

    /// <summary>
    /// Recovers the distance of a piece from <c>average = basis + factor·(peer − own)</c>. The peer's values are no longer
    /// available, because they are averaged in place as they arrive.
    /// </summary>
    public static PeerDistance FromAverage(
        ParameterBuffer average, ParameterBuffer basis, ParameterBuffer own, double factor, in Piece piece) =>
        Measure(piece.In(average), piece.In(basis), piece.In(own), scale: 1 / factor, piece.Tensor.Type);

    /// <summary>Compares the live model, in the role of the peer, with a snapshot.</summary>
    public static PeerDistance Between(IParameterSet model, ParameterBuffer own)
    {
        PeerDistance sum = default;
        foreach (Piece piece in own.Layout.Pieces)
            sum += Measure(after: piece.In(model), before: piece.In(own), own: piece.In(own), scale: 1, piece.Tensor.Type);
        return sum;
    }

    /// <summary>Compares two snapshots in the same way.</summary>
    public static PeerDistance Between(ParameterBuffer other, ParameterBuffer own)
    {
        PeerDistance sum = default;
        foreach (Piece piece in own.Layout.Pieces)
            sum += FromAverage(other, own, own, factor: 1, piece);
        return sum;
    }

    public static PeerDistance operator +(PeerDistance one, PeerDistance other) =>
        new(one.Squared + other.Squared, one.OwnSize + other.OwnSize, one.PeerSize + other.PeerSize);

    /// <summary>Compares own with <c>peer = own + scale·(after − before)</c>.</summary>
    [SkipLocalsInit]
    private static PeerDistance Measure(
        ReadOnlySpan<byte> after, ReadOnlySpan<byte> before, ReadOnlySpan<byte> own, double scale, ElementType type)
    {
        // Each buffer is used twice for a block, so the two phases below must stay in this order.
        Span<float> resultBuffer = stackalloc float[BlockLength];
        Span<float> inputBuffer = stackalloc float[BlockLength];
        int blockBytes = type.Size() * BlockLength;
        PeerDistance sum = default;
        for (int offset = 0; offset < own.Length; offset += blockBytes)
        {
            Range block = offset..Math.Min(offset + blockBytes, own.Length);

            // First, the distance. The difference may overwrite afterValues.
            ReadOnlySpan<float> beforeValues = NarrowTypes.AsFloats(before[block], type, inputBuffer);
            ReadOnlySpan<float> afterValues = NarrowTypes.AsFloats(after[block], type, resultBuffer);
            Span<float> difference = resultBuffer[..afterValues.Length];
            TensorPrimitives.Subtract(afterValues, beforeValues, difference);
            double squaredDistance = scale * scale * TensorPrimitives.SumOfSquares<float>(difference);

            // Second, the norms. ownValues may overwrite beforeValues, and peerValues overwrites the difference.
            ReadOnlySpan<float> ownValues = NarrowTypes.AsFloats(own[block], type, inputBuffer);
            Span<float> peerValues = difference;
            TensorPrimitives.MultiplyAdd(difference, (float)scale, ownValues, peerValues);
            sum += new PeerDistance(
                squaredDistance,
                OwnSize: TensorPrimitives.SumOfSquares(ownValues),
                PeerSize: TensorPrimitives.SumOfSquares<float>(peerValues));
        }

        return sum;
    }
}
