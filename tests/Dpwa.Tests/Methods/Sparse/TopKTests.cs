using Dpwa.Methods.Sparse;

namespace Dpwa.Tests.Methods.Sparse;

public class TopKTests
{
    [Theory]
    [InlineData(1, 1)]
    [InlineData(7, 3)]
    [InlineData(4095, 10)]
    [InlineData(4096, 160)]
    [InlineData(4096, 1024)]
    public void TopK_selects_the_largest_magnitudes_within_a_margin_of_one_sixteenth(int length, int count)
    {
        var random = new Random(1);
        float[] values = [.. Enumerable.Range(0, length).Select(_ => MathF.Pow(2 * random.NextSingle() - 1, 5))];
        int[] largest = [.. Enumerable.Range(0, length).OrderByDescending(i => Math.Abs(values[i])).Take(count + count / 16)];

        foreach (float guess in (float[])[0, 1e-9f, 0.5f, 1e9f])
        {
            int[] chosen = Select(values, count, guess);
            Assert.Equal(count, chosen.Length);
            Assert.Equal(chosen.Distinct().Order(), chosen);
            Assert.Empty(chosen.Except(largest));
        }
    }

    [Fact]
    public void TopK_never_selects_an_unchanged_weight()
    {
        Assert.Equal([1, 4], Select([0, -1e-20f, 0, 0, 3, 0], count: 5));
        Assert.Empty(Select(new float[100], count: 5));
    }

    [Fact]
    public void Equal_magnitudes_do_not_exceed_the_count() =>
        Assert.Equal(10, Select([.. Enumerable.Range(0, 100).Select(i => i % 2 == 0 ? 1f : -1f)], count: 10).Length);

    private static int[] Select(float[] values, int count, float guess = 0)
    {
        int[] indices = new int[values.Length];
        return indices[..TopK.Select(values, count, ref guess, indices)];
    }
}
