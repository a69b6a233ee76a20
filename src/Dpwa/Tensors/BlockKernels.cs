using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics.X86;

namespace Dpwa.Tensors;

/// <summary>The largest magnitude and the squared norm of some values. The norm is not finite if any value is not.</summary>
internal readonly record struct Norms(float Largest, float Squared);

/// <summary>The passes of a visit over a whole block. They convert bfloat16 in registers, so that each is one pass over memory.</summary>
/// <remarks>An element type T is <see cref="float"/>, or <see cref="ushort"/> for bfloat16.</remarks>
internal static unsafe class BlockKernels
{
    private const MethodImplOptions Kernel = MethodImplOptions.AggressiveOptimization | MethodImplOptions.NoInlining;

    /// <summary>The distance of prefetches in bytes. The processor's own prefetcher stops at the end of each page.</summary>
    private const int PrefetchBytes = 4096;

    /// <summary>Computes <c>residual ← weights − anchor</c> in float32, and returns the norms of the residual and of the anchor.</summary>
    /// <param name="weights">The elements of the weights.</param>
    /// <param name="anchor">The elements of the anchor.</param>
    /// <param name="type">Their type.</param>
    /// <param name="widened">Receives the weights, unless they are float32 already.</param>
    /// <param name="residual">Receives the residual. Its length is the number of elements.</param>
    public static (Norms Residual, Norms Anchor) Subtract(
        ReadOnlySpan<byte> weights, ReadOnlySpan<byte> anchor, ElementType type, Span<float> widened, Span<float> residual) =>
        type == ElementType.BFloat16
            ? Subtract(MemoryMarshal.Cast<byte, ushort>(weights), MemoryMarshal.Cast<byte, ushort>(anchor), widened, residual)
            : Subtract(NarrowTypes.AsFloats(weights, type, widened), NarrowTypes.AsFloats(anchor, type, residual), widened, residual);

    /// <summary>Computes <c>x ← x + scale·(y − z)</c> in float32, and rounds once.</summary>
    /// <param name="x">The elements to change. They may be those of y or z.</param>
    /// <param name="y">As many other elements.</param>
    /// <param name="z">As many again, or none for 0.</param>
    /// <param name="scale">The factor.</param>
    /// <param name="overwrites">true to take x as 0, without reading it.</param>
    [MethodImpl(Kernel)]
    public static void Add<T, TOther>(
        Span<byte> x, ReadOnlySpan<TOther> y, ReadOnlySpan<TOther> z = default, float scale = 1, bool overwrites = false)
        where T : unmanaged, INumberBase<T>
        where TOther : unmanaged, INumberBase<TOther>
    {
        fixed (T* to = MemoryMarshal.Cast<byte, T>(x)[..y.Length])
        fixed (TOther* plus = y, minus = z.IsEmpty ? z : z[..y.Length])
        {
            nint i = 0, step = 2 * Vector<float>.Count;
            for (Vector<float> factor = new(scale); i <= y.Length - step; i += step)
            {
                bool inAnyOrder = typeof(T) == typeof(TOther);
                Load(plus + i, out Vector<float> y0, out Vector<float> y1, inAnyOrder);
                Vector<float> x0 = default, x1 = default, z0 = default, z1 = default;
                if (minus is not null)
                    Load(minus + i, out z0, out z1, inAnyOrder);
                if (!overwrites)
                    Load(to + i, out x0, out x1, inAnyOrder);
                Store(x0 + factor * (y0 - z0), x1 + factor * (y1 - z1), to + i, inAnyOrder);
            }

            for (; i < y.Length; i++)
                to[i] = NarrowTypes.To<T>((overwrites ? 0 : NarrowTypes.From(to[i])) + scale * Difference(y, z, (int)i));
        }
    }

    /// <summary>Returns <c>y − z</c> at an index, where an empty z stands for 0.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static float Difference<T>(ReadOnlySpan<T> y, ReadOnlySpan<T> z, int index)
        where T : INumberBase<T> => NarrowTypes.From(y[index]) - (z.IsEmpty ? 0 : NarrowTypes.From(z[index]));

    [MethodImpl(Kernel)]
    private static (Norms, Norms) Subtract<T>(ReadOnlySpan<T> weights, ReadOnlySpan<T> anchor, Span<float> widened, Span<float> residual)
        where T : unmanaged, INumberBase<T>
    {
        int length = residual.Length;
        fixed (T* x = weights[..length], a = anchor[..length])
        fixed (float* wide = widened[..length], to = residual)
        {
            Vector<float> largest = default, squared = default, largestAnchor = default, squaredAnchor = default;
            nint i = 0;
            for (nint step = 2 * Vector<float>.Count; i <= length - step; i += step)
            {
                if (Sse.IsSupported)
                {
                    Sse.Prefetch1((byte*)(x + i) + PrefetchBytes);
                    Sse.Prefetch1((byte*)(a + i) + PrefetchBytes);
                }

                Load(x + i, out Vector<float> x0, out Vector<float> x1);
                Load(a + i, out Vector<float> a0, out Vector<float> a1);
                if (typeof(T) == typeof(ushort))
                    Store(x0, x1, wide + i);
                Vector<float> r0 = x0 - a0, r1 = x1 - a1;
                Store(r0, r1, to + i);
                largest = Vector.MaxNative(largest, Vector.MaxNative(Vector.Abs(r0), Vector.Abs(r1)));
                largestAnchor = Vector.MaxNative(largestAnchor, Vector.MaxNative(Vector.Abs(a0), Vector.Abs(a1)));
                squared += r0 * r0 + r1 * r1;
                squaredAnchor += a0 * a0 + a1 * a1;
            }

            Norms ofResidual = Reduce(largest, squared), ofAnchor = Reduce(largestAnchor, squaredAnchor);
            for (; i < length; i++)
            {
                float old = NarrowTypes.From(a[i]);
                float weight = NarrowTypes.From(x[i]);
                wide[i] = weight;
                to[i] = weight - old;
                ofResidual = With(ofResidual, to[i]);
                ofAnchor = With(ofAnchor, old);
            }

            return (ofResidual, ofAnchor);
        }

        static Norms With(Norms norms, float value) => new(Math.Max(norms.Largest, Math.Abs(value)), norms.Squared + value * value);
    }

    /// <summary>Loads two vectors. If their order does not matter, bfloat16 is split into even and odd, which needs no shuffle.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Load<T>(T* elements, out Vector<float> low, out Vector<float> high, bool inAnyOrder = false)
        where T : unmanaged
    {
        if (typeof(T) == typeof(ushort))
        {
            var pairs = Vector.Load((uint*)elements);
            low = (Vector<float>)((inAnyOrder ? pairs : Vector.WidenLower((Vector<ushort>)pairs)) << 16);
            high = (Vector<float>)(inAnyOrder ? pairs & new Vector<uint>(0xFFFF_0000) : Vector.WidenUpper((Vector<ushort>)pairs) << 16);
            return;
        }

        low = Vector.Load((float*)elements);
        high = Vector.Load((float*)elements + Vector<float>.Count);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Store<T>(Vector<float> low, Vector<float> high, T* elements, bool inAnyOrder = false)
        where T : unmanaged
    {
        if (typeof(T) == typeof(ushort))
        {
            Vector<uint> first = NarrowTypes.ToBFloat16(low), second = NarrowTypes.ToBFloat16(high);
            (inAnyOrder ? (Vector<ushort>)(first | second << 16) : Vector.Narrow(first, second)).Store((ushort*)elements);
            return;
        }

        low.Store((float*)elements);
        high.Store((float*)elements + Vector<float>.Count);
    }

    private static Norms Reduce(Vector<float> largest, Vector<float> squared)
    {
        float max = 0;
        for (int i = 0; i < Vector<float>.Count; i++)
            max = float.MaxNative(max, largest[i]);
        return new(max, Vector.Sum(squared));
    }
}
