using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Dpwa.Model;

/// <summary>
/// Copies values and checks in the same pass whether they are finite. A value is finite if not all of its exponent bits
/// are 1.
/// </summary>
internal static unsafe class FiniteCopy
{
    /// <summary>Copies values. Returns true if all of them are finite; otherwise, false.</summary>
    /// <param name="source">The values.</param>
    /// <param name="destination">The destination, of the same length, at a multiple of 64 bytes.</param>
    /// <param name="type">The element type.</param>
    /// <param name="nonTemporal">true to bypass the caches, for copies that do not fit into them; otherwise,
    /// false.</param>
    public static bool Copy(ReadOnlySpan<byte> source, Span<byte> destination, ElementType type, bool nonTemporal = false) => type switch
    {
        ElementType.Float32 => Copy<uint>(source, destination, FiniteBits.Float32Exponent, nonTemporal),
        ElementType.Float64 => Copy<ulong>(source, destination, FiniteBits.Float64Exponent, nonTemporal),
        ElementType.Float16 => Copy<ushort>(source, destination, FiniteBits.Float16Exponent, nonTemporal),
        ElementType.BFloat16 => Copy<ushort>(source, destination, FiniteBits.BFloat16Exponent, nonTemporal),
        _ => throw new ArgumentOutOfRangeException(nameof(type), type, "Unknown element type."),
    };

    public static bool IsFinite(ReadOnlySpan<byte> values, ElementType type) => type switch
    {
        ElementType.Float32 => FiniteBits.AreFinite<uint>(values, FiniteBits.Float32Exponent),
        ElementType.Float64 => FiniteBits.AreFinite<ulong>(values, FiniteBits.Float64Exponent),
        ElementType.Float16 => FiniteBits.AreFinite<ushort>(values, FiniteBits.Float16Exponent),
        ElementType.BFloat16 => FiniteBits.AreFinite<ushort>(values, FiniteBits.BFloat16Exponent),
        _ => throw new ArgumentOutOfRangeException(nameof(type), type, "Unknown element type."),
    };

    /// <summary>
    /// Non-temporal stores are not ordered. This makes them visible before any later store, such as a publication.
    /// </summary>
    public static void Fence() => Interlocked.MemoryBarrier();

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static bool Copy<T>(ReadOnlySpan<byte> source, Span<byte> destination, T exponent, bool nonTemporal)
        where T : unmanaged, IBinaryInteger<T>
    {
        ReadOnlySpan<T> from = MemoryMarshal.Cast<byte, T>(source);
        Span<T> to = MemoryMarshal.Cast<byte, T>(destination)[..from.Length];
        var mask = new Vector<T>(exponent);
        Vector<T> found = Vector<T>.Zero;
        ref T start = ref MemoryMarshal.GetReference(from);
        ref T end = ref MemoryMarshal.GetReference(to);
        nuint i = 0, width = (nuint)Vector<T>.Count, length = (nuint)from.Length;
        if (nonTemporal)
        {
            fixed (T* there = to)
            {
                for (; i + width <= length; i += width)
                {
                    var values = Vector.LoadUnsafe(ref start, i);
                    found |= Vector.Equals(values & mask, mask);
                    values.StoreAlignedNonTemporal(there + i);
                }
            }

            Fence();
        }

        for (; i + width <= length; i += width)
        {
            var values = Vector.LoadUnsafe(ref start, i);
            found |= Vector.Equals(values & mask, mask);
            values.StoreUnsafe(ref end, i);
        }

        bool finite = found == Vector<T>.Zero;
        for (int rest = (int)i; rest < from.Length; rest++)
        {
            finite &= (from[rest] & exponent) != exponent;
            to[rest] = from[rest];
        }

        return finite;
    }
}
