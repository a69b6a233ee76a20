using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>The squared distance between a peer's model and this worker's, and the squared norms of both.</summary>
/// <param name="Squared">The sum of all <c>(peer − own)²</c>.</param>
/// <param name="OwnSize">The sum of all <c>own²</c>.</param>
/// <param name="PeerSize">The sum of all <c>peer²</c>.</param>
internal readonly record struct ModelDistance(double Squared, double OwnSize, double PeerSize)
{
    /// <summary>The number of 16-bit elements that are converted at a time.</summary>
    private const int Block = 1024;

    /// <summary>
    /// Recovers the distance of a piece from <c>average = basis + factor·(peer − own)</c>. The peer's values are no longer
    /// available, because they are averaged in place as they arrive.
    /// </summary>
    public static ModelDistance FromAverage(Snapshot average, Snapshot basis, Snapshot own, double factor, in Piece piece) =>
        Of(piece.In(average), piece.In(basis), piece.In(own), 1 / factor, piece.Tensor.Type);

    /// <summary>Compares the live model, in the role of the peer, with a snapshot.</summary>
    public static ModelDistance Between(IParameterSet model, Snapshot own)
    {
        ModelDistance sum = default;
        foreach (Piece piece in own.Layout.Pieces)
            sum += Of(piece.In(model), piece.In(own), piece.In(own), 1, piece.Tensor.Type);
        return sum;
    }

    /// <summary>Compares two snapshots in the same way.</summary>
    public static ModelDistance Between(Snapshot other, Snapshot own)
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
        if (type == ElementType.Float32)
            return Of(As<float>(after), As<float>(before), As<float>(own), (float)scale);
        if (type == ElementType.Float64)
            return Of(As<double>(after), As<double>(before), As<double>(own), scale);

        Span<float> a = stackalloc float[Block], b = stackalloc float[Block], x = stackalloc float[Block];
        ModelDistance sum = default;
        for (int at = 0; at < own.Length; at += 2 * Block)
        {
            int length = Math.Min(2 * Block, own.Length - at), count = length / 2;
            NarrowTypes.Widen(type, after.Slice(at, length), a[..count]);
            NarrowTypes.Widen(type, before.Slice(at, length), b[..count]);
            NarrowTypes.Widen(type, own.Slice(at, length), x[..count]);
            sum += Of<float>(a, b, x[..count], (float)scale);
        }

        return sum;
    }

    private static ModelDistance Of<T>(ReadOnlySpan<T> after, ReadOnlySpan<T> before, ReadOnlySpan<T> own, T scale)
        where T : unmanaged, IFloatingPoint<T>
    {
        Vector<T> squares = Vector<T>.Zero, ownSquares = squares, peerSquares = squares;
        int i = 0;
        for (; i + Vector<T>.Count <= own.Length; i += Vector<T>.Count)
        {
            Vector<T> x = new(own[i..]), difference = (new Vector<T>(after[i..]) - new Vector<T>(before[i..])) * scale;
            squares += difference * difference;
            ownSquares += x * x;
            peerSquares += (x + difference) * (x + difference);
        }

        ModelDistance sum = new(Sum(squares), Sum(ownSquares), Sum(peerSquares));
        for (; i < own.Length; i++)
        {
            double x = double.CreateTruncating(own[i]), difference = double.CreateTruncating((after[i] - before[i]) * scale);
            sum += new ModelDistance(difference * difference, x * x, (x + difference) * (x + difference));
        }

        return sum;

        static double Sum(Vector<T> values) => double.CreateTruncating(Vector.Sum(values));
    }

    private static ReadOnlySpan<T> As<T>(ReadOnlySpan<byte> bytes)
        where T : unmanaged => MemoryMarshal.Cast<byte, T>(bytes);
}
