using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Simulation;
using Dpwa.Simulation.Network;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Protocol;

/// <summary>Tests exchanges in which only the difference of the two models crosses, in 4 bits a value.</summary>
public class DifferenceTests
{
    private const int Length = 3000;

    [Fact]
    public void Both_sides_see_the_same_difference_with_opposite_signs_and_it_is_right_on_average()
    {
        float[] one = Normal.Values(Quantizer.Group, 1), other = [.. one.Select((x, i) => x + (i % 5 - 2) * 0.0001f)];
        byte[] first = new byte[Quantizer.EncodedLength(one.Length)], second = new byte[Quantizer.EncodedLength(one.Length)];
        float[] seen = new float[one.Length], alsoSeen = new float[one.Length];
        double[] sum = new double[one.Length];
        const int times = 2000;
        for (uint seed = 0; seed < times; seed++)
        {
            Quantizer.Encode(one, 110, seed, 7, first);
            Quantizer.Encode(other, 110, seed, 7, second);
            byte next = Quantizer.Decode(second, one, ElementType.Float32, 110, seed, 7, seen, out _);
            Assert.Equal(next, Quantizer.Decode(first, other, ElementType.Float32, 110, seed, 7, alsoSeen, out _));
            for (int i = 0; i < one.Length; i++)
            {
                Assert.Equal(seen[i], -alsoSeen[i]);
                sum[i] += seen[i];
            }
        }

        // The step is 2^-12.5, so the mean of so many has a deviation of 2e-6.
        for (int i = 0; i < one.Length; i++)
            Assert.Equal(other[i] - one[i], sum[i] / times, 1.5e-5);
    }

    [Theory]
    [InlineData(0.01f)]
    [InlineData(1f)]
    [InlineData(1e20f)]
    public void A_difference_that_does_not_fit_moves_nothing_and_the_step_grows(float distance)
    {
        float[] one = Normal.Values(Quantizer.Group, 1), other = [.. one.Select((x, i) => i == 9 ? x + distance : x)];
        byte[] encoded = new byte[Quantizer.EncodedLength(one.Length)];
        float[] seen = new float[one.Length];
        Quantizer.Encode(other, 110, 1, 7, encoded);
        Assert.Equal(118, Quantizer.Decode(encoded, one, ElementType.Float32, 110, 1, 7, seen, out _));
        Assert.All(seen, difference => Assert.Equal(0, difference));
    }

    /// <summary>A model of 500 MB has so many groups. With a checksum of 16 bits, some of them moved on one side only.</summary>
    [Fact]
    public void None_of_half_a_million_differences_that_do_not_fit_is_taken_for_a_small_one()
    {
        const float step = 1f / 1024;
        float[] one = [1, 2, 3], other = [1 + 19 * step, 2 - 35 * step, 3 + 50 * step], seen = new float[3];
        byte[] encoded = new byte[Quantizer.EncodedLength(one.Length)];
        Assert.Equal(0, Enumerable.Range(0, 500_000).Count(group =>
        {
            Quantizer.Encode(other, Quantizer.FirstScale, 1, group, encoded);
            Quantizer.Decode(encoded, one, ElementType.Float32, Quantizer.FirstScale, 1, group, seen, out _);
            return seen.AsSpan().ContainsAnyExcept(0);
        }));
    }

    /// <summary>
    /// Workers that do not train come to agree, and the sum of their models stays the same. If a connection breaks, at most one of two
    /// sides has averaged, and all values stay in between.
    /// </summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Workers_agree_and_the_sum_of_their_models_stays(bool hasFaults)
    {
        for (int seed = 1; seed <= 10; seed++)
        {
            VirtualCluster cluster = Cluster(PayloadCodec.Difference, seed);
            if (hasFaults)
                cluster.Faults = random => new() { CutAt = random.Next(3) == 0 ? random.Next(1, 20_000) : long.MaxValue };
            for (int i = 0; i < cluster.Count; i++)
                Normal.Values(Length, 1).Select(x => x + 0.01f * i).ToArray().CopyTo(cluster.Model(i).Values());
            double sum = Sum(cluster);
            Step(cluster, 100);
            Assert.InRange(Math.Abs(Sum(cluster) - sum) / Length, 0, hasFaults ? 0.02 : 1e-5);
            for (int k = 0; k < Length; k++)
            {
                float[] values = [.. Enumerable.Range(0, cluster.Count).Select(i => cluster.Model(i).Values()[k])];
                Assert.InRange(values.Max() - values.Min(), 0, 0.002);
            }
        }
    }

    /// <summary>Biases and the second factor of LoRA begin with zeros. The step for them was 13 at first.</summary>
    [Fact]
    public void Values_that_are_0_for_a_while_do_not_jump_when_they_change()
    {
        VirtualCluster cluster = Cluster(PayloadCodec.Difference, 1);
        Step(cluster, 20);
        for (int step = 1; step <= 100; step++)
        {
            for (int i = 0; i < cluster.Count; i++)
            {
                foreach (ref float value in cluster.Model(i).Values())
                    value += 0.0001f * (1 + i);
            }

            Step(cluster, 1);
            Assert.All(Enumerable.Range(0, cluster.Count), i =>
                Assert.InRange(cluster.Model(i).Values().ToArray().Max(Math.Abs), 0, 0.0004 * step + 0.01));
        }
    }

    [Theory]
    [InlineData(1e12f)]
    [InlineData(1e20f)]
    public void Huge_values_are_averaged(float size)
    {
        VirtualCluster cluster = Cluster(PayloadCodec.Difference, 1);
        for (int i = 0; i < cluster.Count; i++)
            cluster.Model(i).Values().Fill(size * (1 + i * 0.001f));
        Step(cluster, 100);
        Assert.All(Enumerable.Range(0, cluster.Count), i => Assert.Equal(1.0015f, cluster.Model(i).Values()[0] / size, 0.0005f));
    }

    [Fact]
    public void An_eighth_of_the_bytes_crosses()
    {
        VirtualCluster whole = Cluster(PayloadCodec.Float32, 1), difference = Cluster(PayloadCodec.Difference, 1);
        Step(whole, 20);
        Step(difference, 20);

        // The two clusters do not exchange equally often.
        Assert.InRange((double)whole.BytesSent / difference.BytesSent, 7, 9);
    }

    /// <summary>An exchange of whole models would take six steps, which is longer than it may, or half a step, or no time.</summary>
    [Theory]
    [InlineData(1e4, true)]
    [InlineData(1e5, true)]
    [InlineData(1e9, false)]
    public void Workers_send_differences_as_soon_as_they_notice_that_the_network_is_slow(double bytesPerSecond, bool areDifferences)
    {
        VirtualCluster cluster = Cluster(
            PayloadCodec.Auto,
            1,
            new()
            {
                BytesPerSecond = bytesPerSecond,
                Latency = 0.0001,
            });
        Step(cluster, 20, ms: 200);
        long before = cluster.BytesSent;
        long exchanges = Exchanges();
        Step(cluster, 50, ms: 200);
        double bytes = (cluster.BytesSent - before) / (double)(Exchanges() - exchanges);
        Assert.Equal(areDifferences, bytes < 2 * Length);

        long Exchanges() => Enumerable.Range(0, cluster.Count).Sum(i =>
            cluster[i].Worker.Endpoint.Peers.Statuses(cluster.Now).Sum(peer => peer.Exchanges));
    }

    private static VirtualCluster Cluster(
        PayloadCodec codec, int seed, VirtualNetworkSettings? network = null, ParameterLayout? layout = null) => new(
        GossipMethods.Options("ad-psgd") with
        {
            Workers = [.. Enumerable.Range(0, 4).Select(i => new WorkerAddress($"w{i}", "virtual", 1 + i))],
            Codec = codec,
            Timeout = TimeSpan.FromSeconds(1),
            ExchangeDeadline = TimeSpan.FromSeconds(1),
        },
        layout ?? ParameterLayout.Flat(Length),
        seed,
        network);

    private static double Sum(VirtualCluster cluster)
    {
        double sum = 0;
        for (int i = 0; i < cluster.Count; i++)
        {
            foreach (float value in cluster.Model(i).Values())
                sum += value;
        }

        return sum;
    }

    private static void Step(VirtualCluster cluster, int steps, double ms = 40)
    {
        cluster.StepTogether(steps, TimeSpan.FromMilliseconds(ms));
        cluster.Run(TimeSpan.FromSeconds(10));
        for (int i = 0; i < cluster.Count; i++)
            cluster[i].Steps.ApplyRemoteUpdates();
    }
}
