using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>The arithmetic of averaging, for each element type.</summary>
internal static class Mixing
{
    /// <summary>The number of 16-bit elements that are converted at a time. They fit into the first-level cache.</summary>
    private const int Block = 1024;

    /// <summary>
    /// ½, or a little less for 16-bit elements. Two workers that average would round half a last bit to the same even value,
    /// and lose a small step. With this factor, such a tie goes to the own value in both, so the sum of the models stays.
    /// </summary>
    public static double HalfFor(ElementType type) => type.Size() == 2 ? 0.5 - 1.0 / 2048 : 0.5;

    /// <summary>
    /// <c>x ← (1−a)·x + a·peer</c>, for a factor in [0, 1]. Finite values stay finite, and non-negative ones non-negative.
    /// </summary>
    public static void Interpolate(Span<byte> x, ReadOnlySpan<byte> peer, double a, ElementType type) =>
        Average(x, x, peer, own: default, a, type);

    /// <summary>
    /// <c>x ← x + (newest − before); to ← x</c>. If to is empty, only x changes. For two non-negative values of a running mean
    /// or variance, the result is at least half the smaller one, so that a variance does not approach 0 when both sides have
    /// lowered it. Returns whether the result is finite. After writing past the caches, call <see cref="FiniteCopy.Fence"/>.
    /// </summary>
    public static bool Add(
        Span<byte> x, ReadOnlySpan<byte> newest, ReadOnlySpan<byte> before, Span<byte> to, TensorInfo tensor, bool nonTemporal = false)
    {
        ElementType type = tensor.Type;
        if (tensor.Role == TensorRole.Statistic)
            AddStatistic(x, newest, before, type);
        else if (type == ElementType.Float32)
            return Blend.Add(As<float>(x), As<float>(newest), As<float>(before), As<float>(to), nonTemporal);
        else if (type == ElementType.Float64)
            return Blend.Add(As<double>(x), As<double>(newest), As<double>(before), As<double>(to), nonTemporal);
        else
            AverageWidened(x, x, newest, before, 1, type);
        return to.IsEmpty ? FiniteCopy.IsFinite(x, type) : FiniteCopy.Copy(x, to, type);
    }

    /// <summary><c>to ← newest − before</c>. That is exact for values within a factor of 2, also with 16 bits.</summary>
    public static void Subtract(Span<byte> to, ReadOnlySpan<byte> newest, ReadOnlySpan<byte> before, ElementType type)
    {
        if (type == ElementType.Float32)
        {
            TensorPrimitives.Subtract(As<float>(newest), As<float>(before), As<float>(to));
        }
        else if (type == ElementType.Float64)
        {
            TensorPrimitives.Subtract(As<double>(newest), As<double>(before), As<double>(to));
        }
        else
        {
            to.Clear();
            AverageWidened(to, to, newest, before, 1, type);
        }
    }

    /// <summary>
    /// <c>to ← newest + a·(theirs − own)</c>; for a running mean or variance, <c>to ← (1−a)·own + a·theirs + (newest − own)</c>.
    /// Newest is this worker's newest state, and own is the one that has crossed the peer's; an empty own stands for newest. The
    /// square of the distance between theirs and own is <paramref name="squared"/>. Returns whether the result is finite. After
    /// writing past the caches, call <see cref="FiniteCopy.Fence"/>.
    /// </summary>
    public static bool Average(
        Span<byte> to,
        ReadOnlySpan<byte> newest,
        ReadOnlySpan<byte> theirs,
        ReadOnlySpan<byte> own,
        double a,
        TensorInfo tensor,
        bool nonTemporal,
        out double squared)
    {
        if (tensor.Role == TensorRole.Statistic)
        {
            squared = Average(to, own.IsEmpty ? newest : own, theirs, own: default, a, tensor.Type);
            if (!own.IsEmpty)
                AddStatistic(to, newest, own, tensor.Type);
            return FiniteCopy.IsFinite(to, tensor.Type);
        }

        squared = Average(to, newest, theirs, own, a, tensor.Type, nonTemporal);

        // A value that is not finite has an infinite distance. So has a finite value that is very far away. Only the range of 16-bit
        // values is so small that an average can leave it.
        return (double.IsFinite(squared) && tensor.Type.Size() > 2) || FiniteCopy.IsFinite(to, tensor.Type);
    }

    /// <summary>
    /// <c>to ← (1−a)·own + a·theirs</c>. A mean of two states of an optimizer is one that it could have produced itself, if its step count
    /// is whole. Returns whether the result is finite.
    /// </summary>
    public static bool AverageOptimizerState(Span<byte> to, ReadOnlySpan<byte> own, ReadOnlySpan<byte> theirs, double a, TensorInfo tensor)
    {
        Average(to, own, theirs, own: default, a, tensor.Type);
        if (tensor is { Role: TensorRole.StepCount, Type: ElementType.Float32 })
            TensorPrimitives.Ceiling<float>(As<float>(to), As<float>(to));
        else if (tensor is { Role: TensorRole.StepCount, Type: ElementType.Float64 })
            TensorPrimitives.Ceiling<double>(As<double>(to), As<double>(to));
        return FiniteCopy.IsFinite(to, tensor.Type);
    }

    private static double Average(
        Span<byte> to,
        ReadOnlySpan<byte> newest,
        ReadOnlySpan<byte> theirs,
        ReadOnlySpan<byte> own,
        double a,
        ElementType type,
        bool nonTemporal = false) => type switch
        {
            ElementType.Float32 =>
                Blend.Average(As<float>(to), As<float>(newest), As<float>(theirs), As<float>(own), (float)a, nonTemporal),
            ElementType.Float64 => Blend.Average(As<double>(to), As<double>(newest), As<double>(theirs), As<double>(own), a, nonTemporal),
            _ => AverageWidened(to, newest, theirs, own, (float)a, type),
        };

    private static void AddStatistic(Span<byte> x, ReadOnlySpan<byte> newest, ReadOnlySpan<byte> before, ElementType type)
    {
        if (type == ElementType.Float32)
            Blend.AddStatistic(As<float>(x), As<float>(newest), As<float>(before));
        else if (type == ElementType.Float64)
            Blend.AddStatistic(As<double>(x), As<double>(newest), As<double>(before));
        else
            AverageWidened(x, x, newest, before, 1, type, isStatistic: true);
    }

    /// <summary>Averages 16-bit elements as float32 and rounds the result once, to nearest even.</summary>
    [SkipLocalsInit]
    private static double AverageWidened(
        Span<byte> to,
        ReadOnlySpan<byte> newest,
        ReadOnlySpan<byte> theirs,
        ReadOnlySpan<byte> own,
        float a,
        ElementType type,
        bool isStatistic = false)
    {
        Span<float> x = stackalloc float[Block], peer = stackalloc float[Block], before = stackalloc float[Block];
        double squared = 0;
        for (int at = 0; at < to.Length; at += 2 * Block)
        {
            int length = Math.Min(2 * Block, to.Length - at), count = length / 2;
            NarrowTypes.Widen(type, newest.Slice(at, length), x[..count]);
            NarrowTypes.Widen(type, theirs.Slice(at, length), peer[..count]);
            if (!own.IsEmpty)
                NarrowTypes.Widen(type, own.Slice(at, length), before[..count]);
            if (isStatistic)
                Blend.AddStatistic(x[..count], peer, before);
            else
                squared += Blend.Average(x[..count], x, peer, own.IsEmpty ? default : before, a);
            NarrowTypes.Narrow(type, x[..count], to.Slice(at, length));
        }

        return squared;
    }

    private static Span<T> As<T>(Span<byte> bytes)
        where T : unmanaged => MemoryMarshal.Cast<byte, T>(bytes);

    private static ReadOnlySpan<T> As<T>(ReadOnlySpan<byte> bytes)
        where T : unmanaged => MemoryMarshal.Cast<byte, T>(bytes);
}
