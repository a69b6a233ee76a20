using System.Runtime.InteropServices;
using Dpwa.Tensors;

namespace Dpwa.Tests.Tensors;

/// <summary>Compares the vectorized passes of a visit with scalar references, for lengths with and without a remainder.</summary>
public class BlockKernelsTests
{
    private static readonly int[] Lengths = [1, 15, 16, 33, 4095, 4096];

    private readonly Random _random = new(1);

    public static MatrixTheoryData<ElementType, int> Blocks => new(Enum.GetValues<ElementType>(), Lengths);

    public static MatrixTheoryData<ElementType, int, bool> Additions =>
        new([ElementType.BFloat16, ElementType.Float32], Lengths, [false, true]);

    [Theory]
    [MemberData(nameof(Blocks))]
    public void The_residual_and_the_norms_equal_the_scalar_reference(ElementType type, int length)
    {
        byte[] weights = Draw(type, length), anchor = Draw(type, length);
        float[] widened = new float[length], residual = new float[length];

        (Norms ofResidual, Norms ofAnchor) = BlockKernels.Subtract(weights, anchor, type, widened, residual);

        Assert.Equal(Floats(weights, type).Zip(Floats(anchor, type), (x, a) => x - a), residual);
        Assert.True(type == ElementType.Float32 || widened.SequenceEqual(Floats(weights, type)));
        Check(residual, ofResidual);
        Check(Floats(anchor, type), ofAnchor);

        static void Check(float[] values, Norms norms)
        {
            Assert.Equal(values.Max(Math.Abs), norms.Largest);
            Assert.Equal(1, norms.Squared / values.Sum(x => (double)x * x), 1e-5);
        }
    }

    [Theory]
    [MemberData(nameof(Blocks))]
    public void A_weight_that_is_not_finite_shows_in_the_norm(ElementType type, int length)
    {
        foreach ((int index, float value) in new[] { (0, float.NaN), (length / 2, float.NegativeInfinity), (length - 1, float.NaN) })
        {
            byte[] weights = Draw(type, length);
            NarrowTypes.Set(weights, type, index, value);
            Norms norms = BlockKernels.Subtract(weights, Draw(type, length), type, new float[length], new float[length]).Residual;
            Assert.False(float.IsFinite(norms.Squared));
        }
    }

    [Theory]
    [MemberData(nameof(Additions))]
    public void An_addition_equals_the_scalar_reference(ElementType type, int length, bool overwrites)
    {
        byte[] x = Draw(type, length), expected = new byte[x.Length];
        float[] y = Floats(Draw(ElementType.Float32, length), ElementType.Float32);
        for (int i = 0; i < length; i++)
            NarrowTypes.Set(expected, type, i, (overwrites ? 0 : NarrowTypes.Get(x, type, i)) + 0.3f * y[i]);

        if (type == ElementType.BFloat16)
            BlockKernels.Add<ushort, float>(x, y, z: [], 0.3f, overwrites);
        else
            BlockKernels.Add<float, float>(x, y, z: [], 0.3f, overwrites);

        Assert.Equal(expected, x);
    }

    [Theory]
    [MemberData(nameof(Additions))]
    public void A_pull_in_place_equals_the_scalar_reference(ElementType type, int length, bool overwrites)
    {
        byte[] x = Draw(type, length), anchor = Draw(type, length), expected = new byte[x.Length];
        foreach ((int i, float weight) in Floats(x, type).Index())
            NarrowTypes.Set(expected, type, i, (overwrites ? 0 : weight) + 0.3f * (NarrowTypes.Get(anchor, type, i) - weight));

        if (type == ElementType.BFloat16)
            BlockKernels.Add<ushort, ushort>(x, As<ushort>(anchor), As<ushort>(x), 0.3f, overwrites);
        else
            BlockKernels.Add<float, float>(x, As<float>(anchor), As<float>(x), 0.3f, overwrites);

        Assert.Equal(expected, x);
    }

    private static ReadOnlySpan<T> As<T>(byte[] elements)
        where T : struct => MemoryMarshal.Cast<byte, T>(elements);

    private static float[] Floats(byte[] elements, ElementType type) =>
        [.. Enumerable.Range(0, elements.Length / type.Size()).Select(i => NarrowTypes.Get(elements, type, i))];

    private byte[] Draw(ElementType type, int length)
    {
        byte[] elements = new byte[length * type.Size()];
        for (int i = 0; i < length; i++)
            NarrowTypes.Set(elements, type, i, _random.NextSingle() - 0.5f);
        return elements;
    }
}
