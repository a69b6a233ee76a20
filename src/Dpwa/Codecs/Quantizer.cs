using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Dpwa.Codecs;

/// <summary>Specifies whether a difference fits into 4 bits at the current step size.</summary>
internal enum Fit
{
    Fits,

    /// <summary>The difference needs a larger step size, and is treated as 0 in this exchange.</summary>
    Misses,

    /// <summary>Not even the largest step is enough, so the two workers must exchange raw values.</summary>
    Overflows,
}

/// <summary>Quantizes the difference of two similar models to 4 bits per value (Moniqua, arXiv 2002.11787).</summary>
/// <remarks>
/// Each side rounds its values to multiples of a <i>step</i> size and sends them modulo 16. The receiver picks the number
/// with that remainder that is nearest to its own value. Both sides get the same difference with opposite signs, so
/// averaging conserves the sum of the models. A <i>scale</i> is the logarithm of a step size. See <c>docs/protocol.md</c>.
/// </remarks>
internal static unsafe class Quantizer
{
    /// <summary>The number of values in a group. Each group has a step of its own.</summary>
    public const int Group = 256;

    /// <summary>The initial scale of a group: a step size of 2^-10.</summary>
    public const byte FirstScale = 120;

    /// <summary>The scale of step size 1. The step size doubles every four scales.</summary>
    private const int ScaleOfOne = 160;

    /// <summary>
    /// The increase of a group's scale after its difference did not fit, which quadruples the step size. With less, workers
    /// with non-IID data drift apart faster than the step size grows.
    /// </summary>
    public const int Growth = 8;

    private static readonly float[] Roots = [1, 1.18920712f, 1.41421356f, 1.68179283f];

    /// <summary>
    /// The change of a scale, indexed by the largest difference in steps. It leaves headroom for the next difference, and
    /// shrinks oversized steps quickly, so that one bad worker cannot keep them large.
    /// </summary>
    private static ReadOnlySpan<sbyte> Changes => [-4, -4, -2, -1, -1, 0, 1, 2];

    /// <summary>
    /// Returns the common scale for two proposals: the larger one, but at most <see cref="Growth"/> above the smaller, so
    /// that a malicious peer cannot force a huge step size.
    /// </summary>
    public static byte Agreed(byte one, byte other) => (byte)Math.Min(Math.Max(one, other), Math.Min(one, other) + Growth);

    /// <summary>Returns a scale plus some headroom, but adds none beyond the cap for a group whose largest magnitude is given.</summary>
    public static byte Raised(byte scale, int headroom, float size) => float.IsNormal(size)
        ? (byte)Math.Clamp(Math.Min(scale + headroom, LargestScale(size)), scale, byte.MaxValue)
        : scale;

    /// <summary>Returns the step of a scale.</summary>
    public static float StepOf(byte scale) => MathF.ScaleB(Roots[scale & 3], (scale - ScaleOfOne) >> 2);

    /// <summary>Returns the size of an encoded group in bytes: two values per byte, and a checksum of the rounded values.</summary>
    public static int EncodedLength(int values) => (values + 1) / 2 + sizeof(uint);

    /// <summary>Encodes a group.</summary>
    /// <param name="values">The values, up to <see cref="Group"/>; the rest counts as zeros.</param>
    /// <param name="scale">The agreed scale.</param>
    /// <param name="seed">The seed for rounding, which both sides know.</param>
    /// <param name="index">The index of the group.</param>
    /// <param name="encoded"><see cref="EncodedLength"/> bytes.</param>
    [SkipLocalsInit]
    public static void Encode(ReadOnlySpan<float> values, byte scale, uint seed, int index, Span<byte> encoded)
    {
        float* x = stackalloc float[Group];
        int* steps = stackalloc int[Group];
        Fill(values, x);
        Vector<uint> check = Vector<uint>.Zero;
        float inverse = 1 / StepOf(scale);
        for (int i = 0; i < Group; i += Vector<int>.Count)
        {
            Vector<uint> random = Random(seed, index, i);
            Vector<int> whole = Steps(Vector.Load(x + i), inverse, random);
            whole.Store(steps + i);
            check += Check(whole, random);
        }

        int half = (values.Length + 1) / 2;
        for (int i = 0; i < half; i++)
            encoded[i] = (byte)((steps[i] & 15) | (steps[i + half] << 4));
        MemoryMarshal.Write(encoded[half..], Vector.Sum(check));
    }

    /// <summary>
    /// Decodes a group of the peer into its difference from this worker's, or into zeros if that is too large. Returns the scale for the
    /// next exchange.
    /// </summary>
    /// <param name="encoded"><see cref="EncodedLength"/> bytes; untrusted.</param>
    /// <param name="own">This worker's values, which are sent to the peer in the same exchange.</param>
    /// <param name="type">The type in which the model keeps them.</param>
    /// <param name="scale">The agreed scale.</param>
    /// <param name="seed">The seed for rounding.</param>
    /// <param name="index">The index of the group.</param>
    /// <param name="differences">Receives the differences. It has the same length as <paramref name="own"/>.</param>
    /// <param name="fit">Receives whether the difference fit into 4 bits.</param>
    [SkipLocalsInit]
    public static byte Decode(
        ReadOnlySpan<byte> encoded,
        ReadOnlySpan<float> own,
        ElementType type,
        byte scale,
        uint seed,
        int index,
        Span<float> differences,
        out Fit fit)
    {
        float* x = stackalloc float[Group], values = stackalloc float[Group];
        int* codes = stackalloc int[Group];
        Fill(own, x);
        int half = (own.Length + 1) / 2;
        for (int i = 0; i < half; i++)
            (codes[i], codes[i + half]) = (encoded[i], encoded[i] >> 4);
        new Span<int>(codes, Group)[own.Length..].Clear();
        float step = StepOf(scale), inverse = 1 / step;
        bool isNarrow = type.Size() == 2;
        Vector<uint> check = Vector<uint>.Zero;
        Vector<int> largest = Vector<int>.Zero, smallest = largest;
        Vector<float> magnitude = Vector<float>.Zero;
        for (int i = 0; i < Group; i += Vector<int>.Count)
        {
            var mine = Vector.Load(x + i);
            Vector<uint> random = Random(seed, index, i);
            Vector<int> whole = Steps(mine, inverse, random);

            // The nearest number with the peer's remainder is from 8 steps below to 7 above: the lowest 4 bits with their sign.
            Vector<int> difference = ((Vector.Load(codes + i) - whole) << 28) >> 28;
            check += Check(whole + difference, random);
            (largest, smallest) = (Vector.Max(largest, difference), Vector.Min(smallest, difference));
            magnitude = Vector.Max(magnitude, Vector.Abs(mine));
            Vector<float> seen = Vector.ConvertToSingle(difference) * step;
            (isNarrow ? OnGrid(mine, seen, random, type) : seen).Store(values + i);
        }

        int most = 0;
        float size = 0;
        for (int i = 0; i < Vector<int>.Count; i++)
            (most, size) = (Math.Max(most, Math.Max(largest[i], -smallest[i])), Math.Max(size, magnitude[i]));

        // A difference of −8 steps is indistinguishable from +8, so both sides reject it.
        bool fits = most < 8 && Vector.Sum(check) == MemoryMarshal.Read<uint>(encoded[half..]);
        if (fits)
            new ReadOnlySpan<float>(values, own.Length).CopyTo(differences);
        else
            differences.Clear();

        // Rounding is unbiased, but a step size far above the values would occasionally destroy one, so the scale is capped
        // by their magnitude. A group of zeros has no magnitude yet.
        fit = fits ? Fit.Fits : Fit.Misses;
        if (size == 0)
            return (byte)(fits ? Math.Min(scale, FirstScale) : Math.Min(scale + Growth, byte.MaxValue));
        int largestScale = LargestScale(size), smallestScale = largestScale - 4 * MaxSteps(type);
        if ((!fits && scale >= Math.Min(largestScale, byte.MaxValue)) || smallestScale > byte.MaxValue)
            fit = Fit.Overflows;
        return (byte)Math.Clamp(Math.Clamp(scale + (fits ? Changes[most] : Growth), smallestScale, largestScale), 0, byte.MaxValue);
    }

    private static int LargestScale(float size) => ScaleOfOne + 4 * MathF.ILogB(size);

    /// <summary>
    /// Returns log2 of the maximum number of steps in the largest value. With a finer step size, a change of one ulp would
    /// not fit.
    /// </summary>
    private static int MaxSteps(ElementType type) => type switch
    {
        ElementType.BFloat16 => 8,
        ElementType.Float16 => 11,
        _ => 20,
    };

    /// <summary>
    /// Adjusts a difference so that the average is representable in a 16-bit type. Rounding to nearest would shrink the
    /// weights slightly in each exchange, so the move is rounded stochastically, in the same way on both sides.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<float> OnGrid(Vector<float> own, Vector<float> difference, Vector<uint> random, ElementType type)
    {
        Vector<uint> lostBits = new(type == ElementType.BFloat16 ? 0xFFFFu : 0x1FFFu);
        var mean = Vector.AsVectorUInt32(own + difference * 0.5f);
        var isInward = Vector.AsVectorUInt32(Vector.AsVectorInt32(mean ^ Vector.AsVectorUInt32(difference)) >> 31);
        Vector<float> move = Vector.AsVectorSingle((mean + ((random ^ isInward) & lostBits)) & ~lostBits) - own;

        // The average rounds a tie towards this worker's value, so the peer's value must round one away from it.
        return move * (2 + 1f / 512);
    }

    private static void Fill(ReadOnlySpan<float> values, float* group)
    {
        var all = new Span<float>(group, Group);
        values.CopyTo(all);
        all[values.Length..].Clear();
    }

    /// <summary>Returns a random number for each value, which is the same on both sides.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<uint> Random(uint seed, int group, int first)
    {
        Vector<uint> index = Vector<uint>.Indices + new Vector<uint>((uint)group * Group + (uint)first);
        Vector<uint> random = (index * 0x9E3779B1) ^ new Vector<uint>(seed);
        random = (random ^ (random >>> 15)) * 0x85EBCA77;
        return (random ^ (random >>> 13)) * 0xC2B2AE3D;
    }

    /// <summary>Rounds values stochastically to whole steps, so that small differences are preserved in expectation.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<int> Steps(Vector<float> values, float inverse, Vector<uint> random)
    {
        Vector<float> part = Vector.ConvertToSingle(Vector.AsVectorInt32(random >>> 8)) * (1f / (1 << 24));
        return Vector.ConvertToInt32(Vector.Floor(values * inverse + part));
    }

    /// <summary>
    /// Returns a value's term of the checksum. It is hashed, because errors of +16 and −16 steps would cancel in a plain
    /// sum.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<uint> Check(Vector<int> whole, Vector<uint> random)
    {
        Vector<uint> hash = ((Vector.AsVectorUInt32(whole) * 0x9E3779B1) ^ random) * 0x85EBCA77;
        return hash ^ (hash >>> 16);
    }
}
