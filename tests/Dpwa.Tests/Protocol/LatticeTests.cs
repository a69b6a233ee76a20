using System.Runtime.InteropServices;
using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Protocol;

/// <summary>Tests the code in which a model crosses to a worker that has a similar one.</summary>
public class LatticeTests
{
    private static readonly float[] Weights = [.. Normal.Values(Quantizer.Group, 1).Select(value => 0.02f * value)];

    public static TheoryData<ElementType> Types => [ElementType.Float32, ElementType.Float16, ElementType.BFloat16];

    [Theory]
    [MemberData(nameof(Types))]
    public void Receivers_with_different_models_get_the_same_bits_of_a_rounded_group(ElementType type)
    {
        byte[] mean = Bytes(Weights, type), rounded = new byte[mean.Length];
        Lattice.Round(mean, type, Lattice.ExponentFor(0.002f), rounded);
        Assert.All(Values(rounded, type).Zip(Values(mean, type)), pair => Assert.Equal(pair.Second, pair.First, 0.002 / 32));
        Assert.All([0, 0.001f, 0.006f], distance => Assert.Equal(rounded, Cross(rounded, type, roundsTo: null, distance)));
    }

    [Theory]
    [MemberData(nameof(Types))]
    public void A_group_is_rounded_only_if_the_error_is_small_beside_the_difference(ElementType type)
    {
        byte[] theirs = Bytes(Weights, type);
        int exponent = Lattice.ExponentFor(0.002f);
        byte[] arrived = Cross(theirs, type, exponent, distance: 0.002f)!;
        Assert.All(Values(arrived, type).Zip(Values(theirs, type)), pair => Assert.Equal(pair.Second, pair.First, 0.002 / 32));
        Assert.Null(Cross(theirs, type, exponent, distance: 0.0002f));
        Assert.Null(Cross(theirs, type, exponent, distance: 0.02f));
    }

    [Fact]
    public void Exact_values_arrive_exactly_or_not_at_all()
    {
        Assert.Null(Cross(Bytes(Weights, ElementType.Float32), ElementType.Float32, roundsTo: null, distance: 0.001f));
        foreach (float odd in (float[])[-0f, float.Epsilon, float.MaxValue, 1e-35f, 1e20f])
        {
            byte[] theirs = Bytes([odd, 0.25f, 0], ElementType.Float32);
            Assert.Equal(theirs, Cross(theirs, ElementType.Float32, roundsTo: null, distance: 0) ?? theirs);
        }
    }

    [Fact]
    public void A_group_has_the_bytes_of_the_documentation()
    {
        byte[] encoded = new byte[Lattice.EncodedLength(3)];
        Lattice.Encode(Bytes([0.26f, -0.25f, 65], ElementType.Float32), ElementType.Float32, roundsTo: -2, encoded);
        uint hash = (uint)System.IO.Hashing.XxHash3.HashToUInt64(Bytes([0.25f, -0.25f, 65], ElementType.Float32));
        Assert.Equal([128 + 98, 1, 255, 4, .. BitConverter.GetBytes(hash)], encoded);
    }

    [Fact]
    public void Rounding_keeps_the_largest_float16_finite()
    {
        byte[] largest = Bytes([65_504], ElementType.Float16), rounded = new byte[2];
        Lattice.Round(largest, ElementType.Float16, exponent: 10, rounded);
        Assert.Equal(largest, rounded);
    }

    /// <summary>Returns what a worker decodes whose values are up to a distance away; null if it needs the raw ones.</summary>
    private static byte[]? Cross(byte[] theirs, ElementType type, int? roundsTo, float distance)
    {
        float[] values = Values(theirs, type);
        byte[] encoded = new byte[Lattice.EncodedLength(values.Length)], decoded = new byte[theirs.Length];
        Lattice.Encode(theirs, type, roundsTo, encoded);
        byte[] own = Bytes([.. values.Select((value, i) => value + distance * MathF.Cos(i))], type);
        return Lattice.TryDecode(encoded, own, type, decoded) ? decoded : null;
    }

    private static byte[] Bytes(float[] values, ElementType type)
    {
        byte[] bytes = new byte[values.Length * type.Size()];
        if (type == ElementType.Float32)
            MemoryMarshal.AsBytes(values.AsSpan()).CopyTo(bytes);
        else
            NarrowTypes.Narrow(type, values, bytes);
        return bytes;
    }

    private static float[] Values(byte[] bytes, ElementType type) => [.. NarrowTypes.AsFloats(bytes, type, new float[bytes.Length])];
}
