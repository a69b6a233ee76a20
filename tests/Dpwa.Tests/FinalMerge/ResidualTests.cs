using System.Runtime.InteropServices;
using Dpwa.FinalMerge;
using Dpwa.Replication;
using Dpwa.Tensors;
using static System.Numerics.Tensors.TensorPrimitives;
using static Dpwa.Tests.FinalMerge.SparseFleet;

namespace Dpwa.Tests.FinalMerge;

/// <summary>The arithmetic of the final merge, for one block.</summary>
public class ResidualTests
{
    private const int Length = WeightBlock.MaxLength;

    private static readonly ParameterLayout Layout = ParameterLayout.Flat(Length);
    private static readonly BlocksRequest Request = new(1, IsResidual: true, 0, 1, BlocksRequest.MaxBytes);

    [Fact]
    public void A_normal_residual_takes_less_than_1_5_bits_per_weight() =>
        Assert.InRange(8.0 * Encoded(Gaussian(Length, 1)).Length / Length, 1.3, 1.5);

    [Theory]
    [InlineData(0)]
    [InlineData(28)]
    public void Progress_that_all_workers_have_in_common_is_kept_and_zeros_stay_zero(int unasked)
    {
        float[] common = [0, .. Enumerable.Repeat(0.3f, Length - 1)];
        Assert.Equal(common, Mean([common, common, common, common], unasked), (one, other) => Math.Abs(one - other) <= 0.01 * one);
    }

    [Theory]
    [InlineData(4, 0.27)]
    [InlineData(32, 0.2)]
    public void Four_independent_residuals_estimate_the_mean_of_all(int workers, double error)
    {
        float[][] all = [.. Gaussian(workers * Length, 1).Chunk(Length)];
        float[] exact = [.. Enumerable.Range(0, Length).Select(i => all.Average(one => one[i]))];
        Assert.InRange(Distance(Mean(all[..4], workers - 4), exact) / Norm(all[0]), 0, error);
    }

    [Fact]
    public void A_dense_mean_of_bfloat16_models_is_rounded_once()
    {
        var layout = new ParameterLayout([new("w", [1], ElementType.BFloat16, TensorRole.Parameter)]);
        Snapshot own = NewModel(layout);
        NarrowTypes.Set(own.Slice(0, 2).Span, ElementType.BFloat16, 0, 128);
        byte[] next = new byte[2];
        NarrowTypes.Set(next, ElementType.BFloat16, 0, 129);

        // A running mean would round back to 128 after each model.
        new BlockMean(own, residual: null, own).Write(0, Enumerable.Repeat(((ReadOnlyMemory<byte>)next, false), 7));

        Assert.Equal(next, own.Slice(0, 2).ToArray());
    }

    private static Snapshot NewModel(ParameterLayout layout) => new(layout, (_, length) => new byte[length]);

    private static Residual ResidualOf(float[] values)
    {
        var residual = new Residual(Layout);
        residual.Set(0, [.. values]);
        return residual;
    }

    private static ReadOnlyMemory<byte> Encoded(float[] values)
    {
        var codec = new BlockCodec(Layout);
        return codec.TrySplit(Request, codec.Encode(Request, NewModel(Layout), ResidualOf(values)))![0];
    }

    /// <summary>Returns the final model of the first worker if the anchor is 0.</summary>
    private static float[] Mean(float[][] residuals, int unasked)
    {
        Snapshot own = NewModel(Layout);
        Span<float> weights = MemoryMarshal.Cast<byte, float>(own.Slice(0, own.Length).Span);
        residuals[0].CopyTo(weights);
        new BlockMean(own, ResidualOf(residuals[0]), own, unasked).Write(0, residuals[1..].Select(one => (Encoded(one), true)));
        return [.. weights];
    }
}
