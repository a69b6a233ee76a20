using System.IO.Hashing;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Model;

namespace Dpwa.Codecs;

/// <summary>Encodes a group of values in 8 bits each, for a receiver whose own values are close to them.</summary>
/// <remarks>
/// The sender rounds the values to multiples of a power of two, the <i>step</i>, and sends the multiples modulo 256. Unlike
/// with the <see cref="Quantizer"/>, all receivers decode exactly the same bits. A checksum of those bits tells a receiver
/// whether its values were close enough.
/// </remarks>
internal static class Lattice
{
    /// <summary>The range of the exponents of a step.</summary>
    private const int MinExponent = -100, MaxExponent = MinExponent + 127;

    /// <summary>Set in a group's first byte if rounding changed its values. The other seven bits hold the exponent.</summary>
    private const int RoundedBit = 0x80;

    /// <summary>The receiver accepts rounded values only if they differ from its own by at least this many steps.</summary>
    private const int MinSteps = 8;

    /// <summary>Returns the size of an encoded group in bytes: the step, the remainders, and the checksum.</summary>
    public static int EncodedLength(int values) => 1 + values + sizeof(uint);

    /// <summary>Returns the exponent of the step size at which a distance spans 16 to 31 steps, leaving fourfold headroom.</summary>
    public static int ExponentFor(float distance) => Math.Clamp(MathF.ILogB(distance), MinExponent + 4, MaxExponent) - 4;

    /// <summary>Returns the exponent of the largest step of which all values are multiples.</summary>
    [SkipLocalsInit]
    public static int ExponentOf(ReadOnlySpan<byte> group, ElementType type)
    {
        int exponent = MaxExponent;
        ReadOnlySpan<float> values = NarrowTypes.AsFloats(group, type, stackalloc float[Quantizer.Group]);
        foreach (int bits in MemoryMarshal.Cast<float, int>(values))
        {
            // A float32 is its 24-bit significand times 2^(e − 150).
            if (bits << 1 != 0)
                exponent = Math.Min(exponent, (bits >> 23 & 0xFF) - 150 + int.TrailingZeroCount(bits | 1 << 23));
        }

        return Math.Max(exponent, MinExponent);
    }

    /// <summary>Rounds a group to the nearest multiples of a step, unless that leaves the range of its type.</summary>
    [SkipLocalsInit]
    public static void Round(ReadOnlySpan<byte> group, ElementType type, int exponent, Span<byte> rounded)
    {
        Span<float> multiples = stackalloc float[group.Length / type.Size()];
        ToMultiples(group, type, exponent, multiples);
        FromMultiples(multiples, type, exponent, rounded);
        if (!FiniteCopy.IsFinite(rounded, type))
            group.CopyTo(rounded);
    }

    /// <summary>Encodes a group.</summary>
    /// <param name="group">Up to <see cref="Quantizer.Group"/> values of 16 or 32 bits.</param>
    /// <param name="type">Their type.</param>
    /// <param name="roundsTo">The exponent of the step; null if the receiver must get exactly these values.</param>
    /// <param name="encoded"><see cref="EncodedLength"/> bytes.</param>
    [SkipLocalsInit]
    public static void Encode(ReadOnlySpan<byte> group, ElementType type, int? roundsTo, Span<byte> encoded)
    {
        int count = group.Length / type.Size(), exponent = roundsTo ?? ExponentOf(group, type);
        Span<float> multiples = stackalloc float[count];
        Span<byte> rounded = stackalloc byte[group.Length];
        ToMultiples(group, type, exponent, multiples);
        Remainders(multiples, encoded.Slice(1, count));
        FromMultiples(multiples, type, exponent, rounded);
        bool isRounded = roundsTo is not null && !group.SequenceEqual(rounded) && FiniteCopy.IsFinite(rounded, type);
        encoded[0] = (byte)((exponent - MinExponent) | (isRounded ? RoundedBit : 0));
        MemoryMarshal.Write(encoded[(1 + count)..], (uint)XxHash3.HashToUInt64(isRounded ? rounded : group));
    }

    /// <summary>
    /// Decodes a group. Returns false if it is too far from this worker's values, or so close that the rounding error would
    /// matter.
    /// </summary>
    /// <param name="encoded"><see cref="EncodedLength"/> bytes; untrusted.</param>
    /// <param name="own">This worker's values.</param>
    /// <param name="type">Their type.</param>
    /// <param name="group">Receives the sender's values.</param>
    [SkipLocalsInit]
    public static bool TryDecode(ReadOnlySpan<byte> encoded, ReadOnlySpan<byte> own, ElementType type, Span<byte> group)
    {
        int count = own.Length / type.Size(), exponent = (encoded[0] & ~RoundedBit) + MinExponent;
        Span<float> multiples = stackalloc float[count], differences = stackalloc float[count];
        Span<byte> remainders = stackalloc byte[count];
        ToMultiples(own, type, exponent, multiples);
        Remainders(multiples, remainders);

        // The nearest multiple with the sender's remainder is from 128 steps below to 127 above.
        TensorPrimitives.Subtract(encoded.Slice(1, count), remainders, remainders);
        TensorPrimitives.ConvertTruncating<sbyte, float>(MemoryMarshal.Cast<byte, sbyte>(remainders), differences);
        TensorPrimitives.Add(multiples, differences, multiples);
        FromMultiples(multiples, type, exponent, group);
        return (uint)XxHash3.HashToUInt64(group) == MemoryMarshal.Read<uint>(encoded[(1 + count)..])
            && ((encoded[0] & RoundedBit) == 0 || Math.Abs(TensorPrimitives.MaxMagnitude<float>(differences)) >= MinSteps);
    }

    private static void ToMultiples(ReadOnlySpan<byte> group, ElementType type, int exponent, Span<float> multiples)
    {
        TensorPrimitives.Multiply(NarrowTypes.AsFloats(group, type, multiples), MathF.ScaleB(1, -exponent), multiples);
        TensorPrimitives.Round(multiples, multiples);
    }

    private static void FromMultiples(Span<float> multiples, ElementType type, int exponent, Span<byte> group)
    {
        // Adding 0 normalizes −0, which has the same remainder as 0 but other bits.
        Span<float> values = type == ElementType.Float32 ? MemoryMarshal.Cast<byte, float>(group) : multiples;
        TensorPrimitives.Multiply(multiples, MathF.ScaleB(1, exponent), values);
        TensorPrimitives.Add(values, 0, values);
        if (type != ElementType.Float32)
            NarrowTypes.Narrow(type, values, group);
    }

    [SkipLocalsInit]
    private static void Remainders(ReadOnlySpan<float> multiples, Span<byte> remainders)
    {
        Span<int> whole = stackalloc int[multiples.Length];
        TensorPrimitives.ConvertToInteger(multiples, whole);
        TensorPrimitives.ConvertTruncating<int, byte>(whole, remainders);
    }
}
