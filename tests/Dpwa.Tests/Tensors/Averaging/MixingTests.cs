using System.Runtime.InteropServices;
using CsCheck;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Tests.Tensors.Averaging;

/// <summary>
/// Tests the two forms of averaging for each element type. The Python
/// library dpwa crashes on float64, float16 and bfloat16.
/// </summary>
public class MixingTests
{
    // Any length, so that the elements after the last full SIMD vector are tested too.
    private static readonly Gen<(float[] X, float[] Peer, float[] Own)> Models =
        Gen.Int[1, 2500].SelectMany(n => Gen.Select(Values(n), Values(n), Values(n)));

    private static Gen<float[]> Values(int count) => Gen.Float[-1000, 1000].Array[count];

    [Fact]
    public void An_average_lies_between_both_models_and_is_exact_at_factors_0_and_1() =>
        Gen.Select(Models, Gen.Double[0, 1]).Sample((m, a) =>
        {
            foreach (ElementType type in Enum.GetValues<ElementType>())
            {
                (byte[] x, byte[] peer) = (Encode(m.X, type), Encode(m.Peer, type));
                (double[] mine, double[] theirs) = (Decode(x, type), Decode(peer, type));
                byte[] mixed = [.. x];

                // Compared as values, because the sign of a zero may change.
                Mixing.Interpolate(mixed, peer, 0, type);
                Assert.Equal(mine, Decode(mixed, type));
                Mixing.Interpolate(mixed, peer, 1, type);
                Assert.Equal(theirs, Decode(mixed, type));

                // float16 has 11 bits, bfloat16 has 8.
                double precision = type switch { ElementType.BFloat16 => 1.0 / 256, ElementType.Float16 => 1.0 / 2048, _ => 1e-6 };
                Mixing.Interpolate(x, peer, a, type);
                double[] values = Decode(x, type);
                for (int i = 0; i < values.Length; i++)
                {
                    double slack = 1e-6 * (Math.Abs(mine[i]) + Math.Abs(theirs[i]));
                    Assert.InRange(values[i], Math.Min(mine[i], theirs[i]) - slack, Math.Max(mine[i], theirs[i]) + slack);
                    double expected = (1 - a) * mine[i] + a * theirs[i];
                    Assert.Equal(expected, values[i], precision * Math.Abs(expected) + slack + 1e-7);
                }
            }
        }, iter: 100);

    [Fact]
    public void Training_during_an_exchange_is_not_lost() => Gen.Select(Models, Gen.Double[0, 1]).Sample((m, a) =>
    {
        float[] mixed = [.. m.X];
        var weights = new TensorInfo("", [mixed.Length], ElementType.Float32, TensorRole.Parameter);
        Mixing.Average(Bytes(mixed), Bytes(mixed), Bytes(m.Peer), Bytes(m.Own), a, weights, nonTemporal: false, out _);
        for (int i = 0; i < mixed.Length; i++)
            Assert.Equal(m.X[i] + a * (m.Peer[i] - m.Own[i]), mixed[i], 1e-2);
    }, iter: 200);

    [Theory]
    [InlineData(1.5, 1, 1.25, 1.25)]
    [InlineData(-1, 0.5, 1, -1.5)]
    [InlineData(0.5, 0.5, 1, 0.25)]
    [InlineData(0.5, 2, 4, 0.25)]
    public void Statistics_keep_the_local_update_but_a_variance_stays_away_from_0(float x, float newest, float before, double expected)
    {
        foreach (ElementType type in Enum.GetValues<ElementType>())
        {
            byte[] mixed = Of(x, type);
            var variance = new TensorInfo("", [37], type, TensorRole.Statistic);
            Assert.True(Mixing.Add(mixed, Of(newest, type), Of(before, type), to: default, variance));
            Assert.All(Decode(mixed, type), value => Assert.Equal(expected, value));
        }

        static byte[] Of(float value, ElementType type) => Encode([.. Enumerable.Repeat(value, 37)], type);
    }

    private static Span<byte> Bytes(float[] values) => MemoryMarshal.AsBytes(values.AsSpan());

    private static byte[] Encode(float[] values, ElementType type) => type switch
    {
        ElementType.Float32 => Bytes(values).ToArray(),
        ElementType.Float64 => [.. values.SelectMany(v => BitConverter.GetBytes((double)v))],
        ElementType.Float16 => [.. values.SelectMany(v => BitConverter.GetBytes((Half)v))],
        _ => [.. values.SelectMany(v => BitConverter.GetBytes(v)[2..])],
    };

    private static double[] Decode(byte[] bytes, ElementType type) => type switch
    {
        ElementType.Float32 => [.. MemoryMarshal.Cast<byte, float>(bytes).ToArray().Select(v => (double)v)],
        ElementType.Float64 => MemoryMarshal.Cast<byte, double>(bytes).ToArray(),
        ElementType.Float16 => [.. MemoryMarshal.Cast<byte, Half>(bytes).ToArray().Select(v => (double)v)],
        _ => [.. bytes.Chunk(2).Select(b => (double)BitConverter.ToSingle([0, 0, .. b]))],
    };
}
