using System.Numerics;
using System.Runtime.CompilerServices;

namespace Dpwa.Tensors;

/// <summary>Copies values, and checks in the same pass whether they are finite: not all of their exponent bits are 1.</summary>
internal static unsafe class FiniteCopy
{
    /// <summary>Copies values. Returns true if all of them are finite; otherwise, false.</summary>
    /// <param name="source">The values.</param>
    /// <param name="destination">The destination, at a multiple of 64 bytes; empty to only check the values.</param>
    /// <param name="type">The element type.</param>
    /// <param name="nonTemporal">true to bypass the caches. Call <see cref="Fence"/> after the last such copy.</param>
    public static bool Copy(ReadOnlySpan<byte> source, Span<byte> destination, ElementType type, bool nonTemporal = false) => type switch
    {
        ElementType.Float32 => Copy<uint>(source, destination, 0x7F80_0000, nonTemporal),
        ElementType.Float64 => Copy<ulong>(source, destination, 0x7FF0_0000_0000_0000, nonTemporal),
        ElementType.Float16 => Copy<ushort>(source, destination, 0x7C00, nonTemporal),
        _ => Copy<ushort>(source, destination, 0x7F80, nonTemporal),
    };

    public static bool IsFinite(ReadOnlySpan<byte> values, ElementType type) => Copy(values, destination: default, type);

    /// <summary>Non-temporal stores are not ordered. This makes them visible before any later store, such as a publication.</summary>
    public static void Fence() => Interlocked.MemoryBarrier();

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static bool Copy<T>(ReadOnlySpan<byte> source, Span<byte> destination, T exponent, bool nonTemporal)
        where T : unmanaged, IBinaryInteger<T>
    {
        fixed (byte* start = source, target = destination.IsEmpty ? default : destination[..source.Length])
        {
            T* from = (T*)start, to = (T*)target;
            Vector<T> mask = new(exponent), found = Vector<T>.Zero;
            int i = 0, length = source.Length / sizeof(T);
            for (; i + Vector<T>.Count <= length; i += Vector<T>.Count)
            {
                var values = Vector.Load(from + i);
                found |= Vector.Equals(values & mask, mask);
                if (nonTemporal)
                    values.StoreAlignedNonTemporal(to + i);
                else if (to is not null)
                    values.Store(to + i);
            }

            bool isFinite = found == Vector<T>.Zero;
            for (; i < length; i++)
            {
                isFinite &= (from[i] & exponent) != exponent;
                if (to is not null)
                    to[i] = from[i];
            }

            return isFinite;
        }
    }
}
