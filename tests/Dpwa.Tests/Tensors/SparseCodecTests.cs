using Dpwa.Tensors;

namespace Dpwa.Tests.Tensors;

public class SparseCodecTests
{
    private readonly int[] _indices = new int[WeightBlock.MaxLength];
    private readonly float[] _values = new float[WeightBlock.MaxLength];

    [Theory]
    [InlineData(1, 1, 0)]
    [InlineData(100, 100, 3)]
    [InlineData(4096, 1, 100)]
    [InlineData(4096, 160, 1 << 20)]
    [InlineData(4096, 4096, 1 << 20)]
    public void A_message_decodes_to_its_indices_and_exact_quantized_values(int length, int count, int largestLevel)
    {
        (int[] indices, int[] levels) = Draw(length, count, largestLevel);
        float step = SparseCodec.StepFor(0.013f, largest: 1);

        byte[] message = Encode(length, indices, levels, step);

        Assert.Equal(count, TryDecode(message, length));
        Assert.Equal(indices, _indices[..count]);
        Assert.Equal(levels.Select(level => step * level), _values[..count]);
    }

    [Fact]
    public void A_typical_weight_takes_less_than_two_bytes()
    {
        (int[] indices, int[] levels) = Draw(4096, 160, largestLevel: 50);
        Assert.InRange(Encode(4096, indices, levels, step: 1).Length, 160, 2 * 160);
    }

    [Fact]
    public void A_message_is_rejected_if_it_is_cut_off_is_too_long_or_leaves_its_block()
    {
        byte[] message = Encode(4096, [5, 900, 4000], [7, -300, 0], step: 0.5f);

        Assert.All(Enumerable.Range(0, message.Length), end =>
            Assert.Null(TryDecode(message.AsSpan(..end), 4096)));
        Assert.Null(TryDecode([.. message, 0], 4096));
        Assert.Null(TryDecode(message, 4000));
    }

    [Theory]
    [InlineData(float.NaN)]
    [InlineData(float.PositiveInfinity)]
    [InlineData(-1)]
    [InlineData(0)]
    [InlineData(1e38f)]
    public void A_message_is_rejected_unless_its_step_is_positive_and_its_values_are_finite(float step) =>
        Assert.Null(TryDecode(Encode(10, [1], [100], step), 10));

    [Theory]
    [InlineData(1e-30f, 1e30f)]
    [InlineData(0, 1)]
    [InlineData(0, 0)]
    public void No_weight_overflows_its_level_however_small_the_residuals_are(float wanted, float weight)
    {
        float step = SparseCodec.StepFor(wanted, weight);

        byte[] message = Encode(1, [0], [(int)MathF.Round(weight / step)], step);

        Assert.Equal(1, TryDecode(message, 1));
        Assert.Equal(weight, _values[0], step);
    }

    private int? TryDecode(ReadOnlySpan<byte> message, int length) => SparseCodec.TryDecode(message, length, _indices, _values, out _);

    private static byte[] Encode(int length, int[] indices, int[] levels, float step) =>
        [.. SparseCodec.Encode(length, indices, levels, step, new byte[SparseCodec.BufferBytes])];

    private static (int[] Indices, int[] Levels) Draw(int length, int count, int largestLevel)
    {
        var random = new Random(1);
        int[] indices = [.. Enumerable.Range(0, length).OrderBy(_ => random.Next()).Take(count).Order()];
        return (indices, [.. indices.Select(_ => random.Next(-largestLevel, largestLevel + 1))]);
    }
}
