using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Dpwa.Tensors.Averaging;

/// <summary>The arithmetic of averaging, for each element type.</summary>
/// <remarks>
/// Callers such as <see cref="LiveKernels"/> pass the raw bytes of a piece of a tensor, and this class chooses the
/// <see cref="Blend"/> kernel for its type and role. Elements of 16 bits are widened to float32 and rounded once at the
/// end. Running statistics have their own formulas, which keep a variance positive. The class has no state, so any thread
/// may call it.
/// </remarks>
internal static class Mixing
{
    /// <summary>The number of 16-bit elements that are converted at a time. They fit into the first-level cache.</summary>
    private const int Block = 1024;

    /// <summary>Returns the mixing factor of a symmetric average: ½, or slightly less for 16-bit types.</summary>
    /// <remarks>
    /// With exactly ½, two values one ulp apart would both round to the same even value, and a small update would be lost.
    /// With a slightly smaller factor, each worker keeps its own value in a tie, which conserves the sum of the models.
    /// </remarks>
    public static double HalfFor(ElementType type) => type.Size() == 2 ? 0.5 - 1.0 / 2048 : 0.5;

    /// <summary>
    /// <c>x ← (1−a)·x + a·peer</c>, for a factor in [0, 1]. Finite values stay finite, and non-negative ones non-negative.
    /// </summary>
    public static void Interpolate(Span<byte> x, ReadOnlySpan<byte> peer, double a, ElementType type) =>
        Average(x, x, peer, own: default, a, type);

    /// <summary>
    /// Computes <c>x ← x + (newest − before)</c>, and copies the result to <paramref name="to"/> unless that is empty.
    /// Returns true if the result is finite. After non-temporal stores, call <see cref="FiniteCopy.Fence"/>.
    /// </summary>
    /// <remarks>
    /// A non-negative running statistic is clamped to half of min(x, newest), so that a variance does not collapse to 0
    /// when both training and averaging have lowered it.
    /// </remarks>
    public static bool Add(
        Span<byte> x, ReadOnlySpan<byte> newest, ReadOnlySpan<byte> before, Span<byte> to, TensorInfo tensor, bool nonTemporal = false)
    {
        ElementType type = tensor.Type;
        if (tensor.Role != TensorRole.Parameter)
            AddStatistic(x, newest, before, type);
        else if (type == ElementType.Float32)
            return Blend.Add(As<float>(x), As<float>(newest), As<float>(before), As<float>(to), nonTemporal);
        else if (type == ElementType.Float64)
            return Blend.Add(As<double>(x), As<double>(newest), As<double>(before), As<double>(to), nonTemporal);
        else
            AverageWidened(x, x, newest, before, a: 1, type);
        return FiniteCopy.Copy(x, to, type);
    }

    /// <summary>Computes <c>to ← newest − before</c>. This is exact for values within a factor of 2 (Sterbenz lemma).</summary>
    public static void Subtract(Span<byte> to, ReadOnlySpan<byte> newest, ReadOnlySpan<byte> before, ElementType type)
    {
        to.Clear();
        Average(to, to, newest, before, a: 1, type);
    }

    /// <summary>
    /// Computes <c>to ← newest + a·(theirs − own)</c>, or <c>(1−a)·own + a·theirs + (newest − own)</c> for a running
    /// statistic. Returns true if the result is finite. After non-temporal stores, call <see cref="FiniteCopy.Fence"/>.
    /// </summary>
    /// <remarks>
    /// <paramref name="newest"/> is the current shared state, and <paramref name="own"/> is the snapshot that was sent to
    /// the peer (empty if they are the same). <paramref name="squared"/> receives the squared distance between theirs and
    /// own.
    /// </remarks>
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
        if (tensor.Role != TensorRole.Parameter)
        {
            squared = Average(to, own.IsEmpty ? newest : own, theirs, own: default, a, tensor.Type);
            if (!own.IsEmpty)
                AddStatistic(to, newest, own, tensor.Type);
            return FiniteCopy.IsFinite(to, tensor.Type);
        }

        squared = Average(to, newest, theirs, own, a, tensor.Type, nonTemporal);

        // A finite distance proves that the inputs are finite, which saves a pass. Only 16-bit results can still overflow.
        return (double.IsFinite(squared) && tensor.Type.Size() > 2) || FiniteCopy.IsFinite(to, tensor.Type);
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
            AverageWidened(x, x, newest, before, a: 1, type, isStatistic: true);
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
        Span<float> x = stackalloc float[Block];
        Span<float> peer = stackalloc float[Block];
        Span<float> before = stackalloc float[Block];
        double squared = 0;
        for (int at = 0; at < to.Length; at += sizeof(ushort) * Block)
        {
            int length = Math.Min(sizeof(ushort) * Block, to.Length - at);
            int count = length / sizeof(ushort);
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
