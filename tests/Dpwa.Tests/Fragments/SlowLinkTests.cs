using Dpwa.Simulation.Network;
using Dpwa.Tests.Support;
using static Dpwa.Tests.Fragments.DeviceCluster;

namespace Dpwa.Tests.Fragments;

/// <summary>Tests exchanges, late joins, takeovers and merges on links that need many steps for the model.</summary>
public class SlowLinkTests
{
    private const int Bytes = 1 << 20;

    private static readonly ParameterLayout Layout = ParameterLayout.Flat(Bytes / sizeof(float));

    /// <summary>An exchange may take a second, and the model needs three on the link of <see cref="Slow"/>.</summary>
    private static readonly DpwaOptions Impatient = new() { Timeout = 4 * StepTime, ExchangeDeadline = 10 * StepTime };
    private static readonly VirtualNetworkSettings Slow = Link(Bytes, steps: 30);

    [Theory]
    [InlineData(PayloadCodec.Float32, 8, 8)]
    [InlineData(PayloadCodec.Auto, 32, 4.3)]
    public void A_fragment_crosses_in_half_a_step_and_the_status_says_how_often_the_model_does(PayloadCodec codec, int link, double best)
    {
        using var cluster = new DeviceCluster(4, Layout, Link(Bytes, link), new() { Codec = codec });
        cluster.Train(150);
        foreach (DeviceWorker worker in cluster.Workers)
        {
            TimeSpan[] transfers = [.. worker.Results[50..].Where(result => result.HasFetched).Select(result => result.Transfer).Order()];
            Assert.InRange(transfers[transfers.Length / 2] / StepTime, 0.4, 0.7);
            Assert.Equal(FragmentLimit.Link, worker.Decisions.FragmentLimit);
            Assert.InRange(worker.Decisions.StepsPerAverage, best, 2 * best);
            Assert.Single(worker.Said("exchanges fragments of the model, because the link"));
            Assert.Empty(worker.Said("too rare"));
        }
    }

    [Theory]
    [InlineData(0.2, true)]
    [InlineData(8, false)]
    public void Whole_models_cross_a_fast_link_or_if_fragments_are_off(double link, bool isOn)
    {
        var options = new DpwaOptions { Codec = PayloadCodec.Float32, Policies = new() { Fragments = isOn } };
        using var cluster = new DeviceCluster(2, Layout, Link(Bytes, link), options);
        cluster.Train(40);
        Assert.Equal([0, Bytes], cluster[0].Results[3..].Select(result => result.Bytes).Append(0).Distinct().Order());
        Assert.Equal(FragmentLimit.None, cluster[0].Decisions.FragmentLimit);
    }

    [Fact]
    public void Averaging_that_is_too_rare_to_help_gets_one_warning_that_says_what_would()
    {
        using var cluster = new DeviceCluster(2, Layout, Link(Bytes, steps: 100), new() { Codec = PayloadCodec.Float32 });
        cluster.Train(150);
        Assert.Contains("gradient accumulation", Assert.Single(cluster[0].Said("too rare")), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(PayloadCodec.Float32)]
    [InlineData(PayloadCodec.Difference)]
    public void The_merged_model_has_the_mean_of_all_steps_in_each_value(PayloadCodec codec)
    {
        using var cluster = new DeviceCluster(3, Layout, Slow, Impatient with { Codec = codec });
        float[] initial = [.. cluster[0].Device[0]];
        cluster.Train(60);
        cluster.Cluster.Run(TimeSpan.FromSeconds(1));

        Assert.All(cluster.Merge(), result => Assert.Empty(result.Missing));
        Assert.All(cluster.Workers, worker => Assert.True(cluster[0].Device[0].SequenceEqual(worker.Device[0])));
        for (int i = 0; i < initial.Length; i += 7)
            Assert.Equal(initial[i] + cluster.Workers.Average(worker => worker.Learned[0][i]), cluster[0].Device[0][i], 1e-5);
    }

    [Fact]
    public void A_merge_resumes_after_a_cut_and_shows_its_progress()
    {
        var cut = new NetworkPartition(0, 0, TimeSpan.FromSeconds(4), TimeSpan.FromSeconds(7));
        DpwaOptions options = new() { Timeout = 20 * StepTime };
        using var cluster = new DeviceCluster(2, Layout, Slow with { Partitions = [cut] }, options);
        cluster.Train(20);
        long before = cluster.Cluster.Network.BytesBetweenHosts;

        Assert.All(cluster.Merge(), result => Assert.Equal(1, result.Merged));

        Assert.True(cluster[0].Device[0].SequenceEqual(cluster[1].Device[0]));

        // The model goes there and back. The cut comes after two thirds of the first, which a new start would send again.
        Assert.InRange(cluster.Cluster.Network.BytesBetweenHosts - before, 2 * Bytes, 2.4 * Bytes);
        string[] progress = [.. cluster.Workers.SelectMany(worker => worker.Said("for the final merge: "))];
        Assert.Contains(progress, line => line.EndsWith(" s left", StringComparison.Ordinal));
    }

    [Fact]
    public void A_late_worker_copies_one_version_once_and_then_averages()
    {
        using var cluster = new DeviceCluster(2, Layout, Slow, Impatient);
        cluster.Start(cluster[0], steps: 150);
        cluster.Cluster.Run(30.5 * StepTime);
        float[] frozen = [.. cluster[0].Device[0]];

        BootstrapResult result = cluster.Connect(cluster[1]).Bootstrap();

        Assert.Equal(Bytes, result.Bytes);
        Assert.True(frozen.SequenceEqual(cluster[1].Device[0]));
        cluster.Train(30, only: 1);
        Assert.Equal([0.5], cluster[1].Results.Where(r => r.Outcome == UpdateOutcome.Averaged).Select(r => r.Factor).Distinct());
        cluster.Cluster.Run(150 * StepTime);
        Assert.False(Inside.HoldsLeases(cluster[0].Dpwa));
    }

    [Fact]
    public void A_takeover_replaces_the_model_wholly_while_the_worker_trains_on()
    {
        var apart = new NetworkPartition(0, 0, TimeSpan.Zero, 130 * StepTime);
        using var cluster = new DeviceCluster(2, Layout, Slow with { Partitions = [apart] }, Impatient);
        cluster[1].Device[0].AsSpan().Fill(5);
        cluster.Start(cluster[0], steps: 260);
        cluster.Cluster.Run(120 * StepTime);
        cluster.Connect(cluster[1]).Bootstrap(TimeSpan.Zero);
        cluster.Start(cluster[1], steps: 130);

        while (cluster[1].IsTraining && cluster[1].Device[0][0] > 4)
            cluster.Cluster.RunNext();

        Assert.InRange(cluster[1].Results.Count, 30, 129);
        Assert.All(cluster[1].Device[0].Zip(cluster[0].Device[0]).Where((_, i) => i % 97 == 0), x => Assert.Equal(x.First, x.Second, 0.02));
        Assert.Equal("w1", cluster[1].Decisions.TookOverFrom);
    }

    /// <summary>Each exchange of the third worker takes four steps, as if its links had a long round trip.</summary>
    [Fact]
    public void A_slow_link_costs_only_those_who_use_it()
    {
        using var cluster = new DeviceCluster(3, Layout, new() { Latency = 0.002 }, new() { Codec = PayloadCodec.Float32 });
        foreach (DeviceWorker worker in cluster.Workers)
            Inside.PoliciesOf(cluster.Connect(worker)).Fragments.FixedBudget = 100_000;
        cluster.Train(50, 0, 1);
        long alone = Between();
        cluster[2].Dpwa.Bootstrap();
        cluster.Cluster.Faults = _ => new() { Window = 1000 };
        foreach (Dpwa.Rpc.Link link in Inside.LinksOf(cluster[2].Dpwa))
            link.Abort();
        cluster.Train(50);
        long before = Between();

        cluster.Train(100);

        Assert.InRange((Between() - before) / 100.0, 0.4 * alone / 50, 2);
        Assert.All(cluster[2].Dpwa.Peers, peer => Assert.InRange(peer.Exchanges, 5, 100));

        long Between() => cluster[0].Dpwa.Peers[0].Exchanges;
    }
}
