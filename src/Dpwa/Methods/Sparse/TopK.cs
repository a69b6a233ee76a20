using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;

namespace Dpwa.Methods.Sparse;

/// <summary>Selects the values with the largest magnitudes. It searches for a threshold, which is much faster than sorting.</summary>
internal static class TopK
{
    /// <summary>The maximum number of bisections. Values that they cannot tell apart count as equal.</summary>
    private const int MaxPasses = 24;

    /// <summary>Finds up to <paramref name="count"/> values that are not 0. Returns how many it has found.</summary>
    /// <param name="values">The values, which must be finite.</param>
    /// <param name="count">The number of values to select.</param>
    /// <param name="scratch">Memory for as many values.</param>
    /// <param name="indices">Receives their indices, in ascending order.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static int Select(ReadOnlySpan<float> values, int count, Span<float> scratch, Span<int> indices)
    {
        if (count <= 0)
            return 0;
        Span<float> sizes = scratch[..values.Length];
        TensorPrimitives.Abs(values, sizes);

        // Fewer than count values exceed high, and at least count exceed low, unless low is 0.
        float low = 0;
        float high = TensorPrimitives.Max<float>(sizes);
        int aboveLow = values.Length;
        int aboveHigh = 0;
        for (int pass = 0; pass < MaxPasses && aboveLow - count > count / 16; pass++)
        {
            float middle = low / 2 + high / 2;
            if (CountAbove(sizes, middle) is var above && above >= count)
            {
                low = middle;
                aboveLow = above;
            }
            else
            {
                high = middle;
                aboveHigh = above;
            }
        }

        int found = 0;
        int between = count - aboveHigh;
        int i = 0;
        for (var limit = Vector128.Create(low); i < sizes.Length; i += Vector128<float>.Count)
        {
            uint candidates = i + Vector128<float>.Count <= sizes.Length
                ? Vector128.GreaterThan(Vector128.Create<float>(sizes[i..]), limit).ExtractMostSignificantBits()
                : (1u << (sizes.Length - i)) - 1;
            for (; candidates != 0; candidates &= candidates - 1)
            {
                int index = i + BitOperations.TrailingZeroCount(candidates);
                if (sizes[index] > high || (sizes[index] > low && between-- > 0))
                    indices[found++] = index;
            }
        }

        return found;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static int CountAbove(ReadOnlySpan<float> sizes, float threshold)
    {
        // A comparison gives −1 for each value that is above.
        Vector<int> counts = Vector<int>.Zero;
        Vector<float> limit = new(threshold);
        ReadOnlySpan<Vector<float>> vectors = MemoryMarshal.Cast<float, Vector<float>>(sizes);
        foreach (Vector<float> vector in vectors)
            counts -= Vector.GreaterThan(vector, limit);
        int count = Vector.Sum(counts);
        foreach (float size in sizes[(vectors.Length * Vector<float>.Count)..])
            count += size > threshold ? 1 : 0;
        return count;
    }
}
