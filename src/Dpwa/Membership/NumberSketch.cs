using System.Numerics;
using Dpwa.Tensors;

namespace Dpwa.Membership;

/// <summary>Sketches vectors of numbers, so that workers can tell rounding and noise from another sample.</summary>
/// <remarks>A sketch has four random projections in bfloat16, which roughly keep the distances between vectors.</remarks>
internal static class NumberSketch
{
    private const int Projections = 4;

    /// <summary>The distance up to which a sample is the same, as a share of the samples' distance from their mean.</summary>
    private const float MaxNoise = 0.7f;

    /// <summary>The distance that another dtype can explain, as a share of a sample's norm.</summary>
    private const float MaxRounding = 0.02f;

    /// <summary>Returns the sketch of a sample. Missing values count as 0.</summary>
    public static ulong Of(float[] sample)
    {
        ulong sketch = 0;
        for (int projection = 0; projection < Projections; projection++)
        {
            double sum = 0;
            for (int i = 0; i < sample.Length; i++)
            {
                bool isNegated = ((SplitMix64.Mix((ulong)i + 1) >> projection) & 1) == 1;
                if (float.IsFinite(sample[i]))
                    sum += isNegated ? -sample[i] : sample[i];
            }

            sketch = (sketch << 16) | (BitConverter.SingleToUInt32Bits((float)sum) >> 16);
        }

        return sketch;
    }

    /// <summary>Returns the number of samples in which two workers' sketches are nearly as far apart as those of other samples.</summary>
    public static int CountDifferent(ulong[] own, ulong[] theirs)
    {
        Vector4[] mine = [.. own.Select(Unpack)], other = [.. theirs.Select(Unpack)];
        float noise = MaxNoise * Math.Min(SpreadOf(mine), SpreadOf(other));
        return mine.Zip(other).Count(pair =>
        {
            float rounding = MaxRounding * Math.Max(pair.First.Length(), pair.Second.Length());
            return Vector4.Distance(pair.First, pair.Second) > noise + rounding;
        });
    }

    private static Vector4 Unpack(ulong sketch)
    {
        return new Vector4(At(0), At(1), At(2), At(3));

        float At(int projection) => BitConverter.UInt32BitsToSingle((uint)(sketch >> (16 * projection)) << 16);
    }

    private static float SpreadOf(Vector4[] samples)
    {
        Vector4 mean = samples.Aggregate(Vector4.Zero, Vector4.Add) / samples.Length;
        return MathF.Sqrt(samples.Sum(sample => Vector4.DistanceSquared(sample, mean)) / samples.Length);
    }
}
