using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Tensors;

namespace Dpwa.Membership;

/// <summary>Sketches sequences of tokens, so that workers can tell a few changed tokens from another sample.</summary>
/// <remarks>
/// A sketch has eight MinHashes of a sample's trigrams, so it survives tokens that shift. It leaves out the <i>template</i>, which is
/// what most samples have in common. A date in the template then changes nothing, and a long system prompt does not hide that the rest
/// is another text.
/// </remarks>
internal sealed class TokenSketch
{
    /// <summary>The share of the samples that have each part of the template.</summary>
    private const double TemplateShare = 0.75;

    /// <summary>The length of the shortest passage that counts as part of the template.</summary>
    private const int PassageLength = 4;

    private const int ShingleLength = 3;
    private const int Hashes = sizeof(ulong);

    /// <summary>Stands before and after a sequence, so that a short one has n-grams too.</summary>
    private const float Edge = float.NegativeInfinity;

    private readonly HashSet<ulong> _commonPassages;

    /// <summary>The tokens that most samples have equally often outside those passages, such as a short date.</summary>
    private readonly HashSet<float> _commonTokens;

    /// <param name="samples">The samples in which to find the template.</param>
    public TokenSketch(float[][] samples)
    {
        _commonPassages = [.. InMost(samples, sample => NGrams(sample, PassageLength))];
        _commonTokens = [.. InMost(samples, sample => WithoutPassages(sample).CountBy(token => token)).Select(counted => counted.Key)];
    }

    /// <summary>Returns the number of samples in which two workers' sketches have nothing in common.</summary>
    public static int CountDifferent(ulong[] own, ulong[] theirs) => own.Zip(theirs).Count(pair =>
        Enumerable.Range(0, Hashes).All(hash => (byte)(pair.First >> (8 * hash)) != (byte)(pair.Second >> (8 * hash))));

    /// <summary>Returns the sketch of a sample.</summary>
    public ulong Of(float[] sample)
    {
        ulong[] shingles = NGrams(WithoutTemplate(sample), ShingleLength);
        ulong sketch = 0;
        for (ulong hash = 0; hash < Hashes; hash++)
            sketch = (sketch << 8) | (byte)shingles.Min(shingle => SplitMix64.Mix(shingle + hash));
        return sketch;
    }

    /// <summary>Returns a hash that changes with any token outside the template.</summary>
    public ulong HashOf(float[] sample) => XxHash3.HashToUInt64(MemoryMarshal.AsBytes(WithoutTemplate(sample).AsSpan()));

    private float[] WithoutTemplate(float[] sample) => [.. WithoutPassages(sample).Where(token => !_commonTokens.Contains(token))];

    private IEnumerable<float> WithoutPassages(float[] sample)
    {
        // Passage number i ends at token i, so the passages i to i + PassageLength - 1 contain that token.
        bool[] isCommon = [.. NGrams(sample, PassageLength).Select(_commonPassages.Contains)];
        return sample.Where((_, i) => !isCommon.AsSpan(i, PassageLength).Contains(true));
    }

    private static IEnumerable<T> InMost<T>(float[][] samples, Func<float[], IEnumerable<T>> partsOf)
        where T : notnull
    {
        return samples.SelectMany(sample => partsOf(sample).Distinct()).CountBy(part => part)
            .Where(counted => counted.Value >= TemplateShare * samples.Length)
            .Select(counted => counted.Key);
    }

    private static ulong[] NGrams(float[] tokens, int length)
    {
        float[] edge = [.. Enumerable.Repeat(Edge, length - 1)];
        float[] padded = [.. edge, .. tokens, .. edge];
        ulong[] hashes = new ulong[padded.Length - length + 1];
        for (int i = 0; i < hashes.Length; i++)
            hashes[i] = XxHash3.HashToUInt64(MemoryMarshal.AsBytes(padded.AsSpan(i, length)));
        return hashes;
    }
}
