using Dpwa.Simulation;
using Dpwa.Tests.Faults;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Fragments;

/// <summary>Tests quantized differences of models in every element type, and of models that mix them.</summary>
public class NarrowCodecTests
{
    private const int Length = 20_000;

    [Theory]
    [InlineData(ElementType.BFloat16, ElementType.BFloat16)]
    [InlineData(ElementType.Float16, ElementType.Float16)]
    [InlineData(ElementType.Float64, ElementType.Float64)]
    [InlineData(ElementType.Float32, ElementType.BFloat16)]
    public void Workers_come_to_agree_in_4_bits_a_value_and_their_mean_has_no_bias(ElementType one, ElementType other)
    {
        var layout = new ParameterLayout([new("a", [Length], one, TensorRole.Parameter), new("b", [Length], other, TensorRole.Parameter)]);
        var values = new ModelValues(layout);
        var cluster = new VirtualCluster(new DpwaOptions { Codec = PayloadCodec.Difference }.Workers(4), layout, seed: 1);
        float[] common = Normal.Values(values.Count, 1);
        for (int i = 0; i < cluster.Count; i++)
            values.Write(cluster.Model(i), [.. common.Zip(Normal.Values(values.Count, 2 + i), (x, own) => 0.02 * x + 0.002 * (own + i))]);
        (double[] before, double apart) = (Mean(), Distance());

        cluster.StepTogether(60, TimeSpan.FromMilliseconds(100));

        // A typical last bit of bfloat16 is 1e-4 here. Rounding to nearest once shrank the weights by a tenth of that.
        double[] moves = [.. Mean().Zip(before, (now, then) => now - then)];
        Assert.InRange(Distance(), 0, apart / 20);
        Assert.InRange(moves.Average(), -2e-6, 2e-6);
        Assert.InRange(moves.Zip(before, (move, then) => move * Math.Sign(then)).Average(), -2e-6, 2e-6);
        PeerStatus peer = cluster[0].Worker.Endpoint.Peers.Statuses(cluster.Now)[0];
        Assert.InRange(8.0 * peer.BytesReceived / peer.Exchanges / values.Count, 4, 4.4);

        double[] Mean()
        {
            double[][] models = [.. Enumerable.Range(0, cluster.Count).Select(i => values.Of(cluster.Model(i)))];
            return [.. Enumerable.Range(0, values.Count).Select(k => models.Average(model => model[k]))];
        }

        double Distance() => ModelValues.Distance(values.Of(cluster.Model(0)), values.Of(cluster.Model(3)));
    }
}
