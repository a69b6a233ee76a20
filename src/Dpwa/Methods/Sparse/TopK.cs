using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;

namespace Dpwa.Methods.Sparse;

/// <summary>
/// Selects the values with the largest magnitudes. One pass collects the candidates above a guessed threshold, and a bisection among these
/// few finds the true one.
/// </summary>
/// <remarks>
/// <see cref="SparseGossip"/> calls this in each visit of a block of parameters, so it avoids sorting. The caller keeps the
/// threshold of the block's last visit as the guess. The result is approximate: the bisection stops once at most a
/// sixteenth too many candidates are left. The class has no mutable state, so several threads may call it at once.
/// </remarks>
internal static class TopK
{
    /// <summary>The maximum number of bisections. Values that they cannot tell apart count as equal.</summary>
    private const int MaxPasses = 16;

    /// <summary>The share of the last threshold that is tried first. Too many candidates cost less than a second pass.</summary>
    private const float Margin = 0.9f;

    /// <summary>The factor that lowers a threshold which has found too few candidates.</summary>
    private const float RetryFactor = 0.7f;

    /// <summary>The number of such retries, after which every value that is not 0 becomes a candidate.</summary>
    private const int MaxRetries = 3;

    /// <summary>For each mask of eight bits, the positions of its ones, and then those of its zeros.</summary>
    private static readonly Vector256<int>[] Positions =
        [.. Enumerable.Range(0, 256).Select(mask => Vector256.Create<int>([.. Enumerable.Range(0, 8).OrderBy(bit => ~mask >> bit & 1)]))];

    /// <summary>Finds up to <paramref name="count"/> values that are not 0. Returns how many it has found.</summary>
    /// <param name="values">The values, which must be finite.</param>
    /// <param name="count">The number of values to select.</param>
    /// <param name="threshold">A guess of the smallest selected magnitude, or 0. It receives a guess for the next call.</param>
    /// <param name="indices">Receives their indices, in ascending order. It needs room for all values.</param>
    [SkipLocalsInit]
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static int Select(ReadOnlySpan<float> values, int count, ref float threshold, Span<int> indices)
    {
        if (count <= 0)
            return 0;
        float low = threshold > 0 ? Margin * threshold : TensorPrimitives.Norm(values) / MathF.Sqrt(values.Length);
        int candidates = IndicesAbove(values, low, indices);
        for (int tries = 0; candidates < count && low > 0; tries++)
        {
            low = tries < MaxRetries ? RetryFactor * low : 0;
            candidates = IndicesAbove(values, low, indices);
        }

        if (candidates <= count)
        {
            threshold = low;
            return candidates;
        }

        Span<float> magnitudes = stackalloc float[candidates];
        for (int i = 0; i < magnitudes.Length; i++)
            magnitudes[i] = Math.Abs(values[indices[i]]);

        // Fewer than count values exceed high, and at least count exceed low.
        // Positive floats are ordered like their bit patterns, so the maximum can be taken over integers.
        float high = BitConverter.Int32BitsToSingle(TensorPrimitives.Max<int>(MemoryMarshal.Cast<float, int>(magnitudes)));
        for (int pass = 0; pass < MaxPasses && candidates - count > count / 16; pass++)
        {
            float middle = low / 2 + high / 2;
            int above = CountAbove(magnitudes, middle);
            if (above >= count)
            {
                low = middle;
                candidates = above;
            }
            else
            {
                high = middle;
            }
        }

        // A few candidates too many may be left. Those between low and high count as equal, so the first of them are dropped.
        Span<int> kept = stackalloc int[magnitudes.Length];
        int found = 0;
        int excess = candidates - count;
        foreach (int candidate in kept[..IndicesAbove(magnitudes, low, kept)])
        {
            int skipped = excess > 0 & magnitudes[candidate] <= high ? 1 : 0;
            indices[found] = indices[candidate];
            found += 1 - skipped;
            excess -= skipped;
        }

        threshold = low;
        return found;
    }

    /// <summary>Each vector writes eight indices and keeps some, because a branch on the values would often be mispredicted.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization | MethodImplOptions.NoInlining)]
    private static int IndicesAbove(ReadOnlySpan<float> values, float threshold, Span<int> indices)
    {
        ref int first = ref indices[..values.Length][0];
        ref Vector256<int> positions = ref Positions[0];
        var limit = Vector256.Create(threshold);
        Vector256<int> start = default;
        int found = 0;
        foreach (Vector256<float> vector in MemoryMarshal.Cast<float, Vector256<float>>(values))
        {
            uint mask = Vector256.GreaterThan(Vector256.Abs(vector), limit).ExtractMostSignificantBits();
            (start + Unsafe.Add(ref positions, mask)).StoreUnsafe(ref first, (uint)found);
            found += BitOperations.PopCount(mask);
            start += Vector256.Create(8);
        }

        for (int i = start[0]; i < values.Length; i++)
        {
            indices[found] = i;
            found += Math.Abs(values[i]) > threshold ? 1 : 0;
        }

        return found;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static int CountAbove(ReadOnlySpan<float> magnitudes, float threshold)
    {
        // A comparison gives −1 for each value that is above.
        Vector<int> counts = Vector<int>.Zero;
        Vector<float> limit = new(threshold);
        ReadOnlySpan<Vector<float>> vectors = MemoryMarshal.Cast<float, Vector<float>>(magnitudes);
        foreach (Vector<float> vector in vectors)
            counts -= Vector.GreaterThan(vector, limit);
        int count = Vector.Sum(counts);
        foreach (float size in magnitudes[(vectors.Length * Vector<float>.Count)..])
            count += size > threshold ? 1 : 0;
        return count;
    }
}
