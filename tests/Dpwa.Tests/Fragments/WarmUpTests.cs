using Dpwa.Codecs;

namespace Dpwa.Tests.Fragments;

/// <summary>Tests quantized fragments during a warm-up, when a group's last scale is too small for its next exchange.</summary>
public class WarmUpTests
{
    private const int Length = 1 << 16;

    [Fact]
    public void Most_groups_are_averaged_while_the_differences_grow()
    {
        using var cluster = new DeviceCluster(
            workers: 2,
            ParameterLayout.Flat(Length),
            DeviceCluster.Link(Length * sizeof(float), steps: 128),
            new() { Codec = PayloadCodec.Difference, Policies = new() { OuterOptimizer = false } });
        cluster.Train(100);
        for (int step = 0; step < 100; step += 5)
        {
            Array.ForEach(cluster.Workers, worker => worker.Noise *= 1.3f);
            cluster.Train(5);
        }

        // Without noise, only averaging changes a value. Every block gets one more exchange.
        Array.ForEach(cluster.Workers, worker => worker.Noise = 0);
        float[][] before = [.. cluster[0].Device[0].Chunk(Quantizer.Group)];
        cluster.Train((int)Math.Ceiling(cluster[0].Decisions.StepsPerAverage));
        float[][] after = [.. cluster[0].Device[0].Chunk(Quantizer.Group)];
        double averaged = after.Zip(before).Average(pair => pair.First.SequenceEqual(pair.Second) ? 0 : 1);

        // Without headroom in the scales, the share is 0.62.
        Assert.InRange(averaged, 0.85, 1);
    }

    [Theory]
    [InlineData(140, 1f, 148)]
    [InlineData(156, 1.5f, 160)]
    [InlineData(170, 1f, 170)]
    [InlineData(120, 0f, 120)]
    [InlineData(120, float.NaN, 120)]
    public void Headroom_never_makes_a_step_larger_than_the_values(byte scale, float size, byte raised) =>
        Assert.Equal(raised, Quantizer.Raised(scale, headroom: 8, size));
}
