using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Rpc;
using Dpwa.Simulation.Network;
using Dpwa.Simulation.Training;
using Dpwa.StateTransfer;
using Dpwa.Tests;
using Dpwa.Tests.Fragments;
using Dpwa.Tests.Support;
using static Dpwa.Tests.Fragments.DeviceCluster;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Tests exchanges, late joins, takeovers and merges on links that need many steps for the model.</summary>
public class SlowLinkTests
{
    private const int Bytes = 1 << 20;

    private static readonly ParameterLayout Layout = ParameterLayout.Flat(Bytes / sizeof(float));

    /// <summary>An exchange may take a second, and the model needs three on the link of <see cref="Slow"/>.</summary>
    private static readonly DpwaOptions Impatient = new() { Timeout = 4 * StepTime, ExchangeDeadline = 10 * StepTime };
    private static readonly VirtualNetworkSettings Slow = Link(Bytes, steps: 30);

    [Theory]
    [InlineData(2, PayloadCodec.Float32, 8, 8)]
    [InlineData(2, PayloadCodec.Auto, 32, 4.1)]
    [InlineData(4, PayloadCodec.Float32, 8, 8)]
    [InlineData(4, PayloadCodec.Auto, 32, 4.1)]
    public void A_fragment_crosses_in_half_a_step_and_the_status_says_how_often_the_model_does(
        int workers, PayloadCodec codec, int link, double best)
    {
        using var cluster = new DeviceCluster(workers, Layout, Link(Bytes, link), new() { Codec = codec });
        cluster.Train(150);
        IEnumerable<UpdateResult> own = cluster.Workers.SelectMany(worker => worker.Results[50..]).Where(result => result.HasFetched);
        TimeSpan[] transfers = [.. own.Select(result => result.Transfer).Order()];
        Assert.InRange(transfers[transfers.Length / 2] / StepTime, 0.3, 0.7);
        foreach (DeviceWorker worker in cluster.Workers)
        {
            Assert.Equal(FragmentLimit.Link, worker.Decisions.FragmentLimit);
            Assert.InRange(worker.Decisions.StepsPerAverage, 0.8 * best, 1.5 * best);
            Assert.Single(worker.Logs.Of(nameof(LogMessages.FragmentsChanged)), line => line["What"].Contains("bandwidth"));
            Assert.Empty(worker.Logs.Of(nameof(LogMessages.AveragingIsTooRare)));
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
        Assert.Equal(AveragingRate.Advice, Assert.Single(cluster[0].Logs.Of(nameof(LogMessages.AveragingIsTooRare)))["Advice"]);
    }

    [Theory]
    [InlineData(PayloadCodec.Float32, 30)]
    [InlineData(PayloadCodec.Difference, 20)]
    public void The_merged_model_has_the_mean_of_all_steps_in_each_value(PayloadCodec codec, int link)
    {
        DpwaOptions options = Impatient with { Codec = codec, Policies = new() { OuterOptimizer = false } };
        using var cluster = new DeviceCluster(3, Layout, Link(Bytes, link), options);
        float[] initial = [.. cluster[0].Device[0]];
        cluster.Train(60);
        cluster.Cluster.Run(TimeSpan.FromSeconds(1));

        Assert.All(cluster.Merge(), result => Assert.Empty(result.Missing));
        Assert.All(cluster.Workers, worker => Assert.True(cluster[0].Device[0].SequenceEqual(worker.Device[0])));
        for (int i = 0; i < initial.Length; i += 7)
            Assert.Equal(initial[i] + cluster.Workers.Average(worker => worker.Learned[0][i]), cluster[0].Device[0][i], 1e-5);
    }

    /// <summary>Exact values need 2, 5 and 10 crossings: one for each peer of the collector, and one to double the holders.</summary>
    [Theory]
    [InlineData(2, 0.7)]
    [InlineData(4, 1.7)]
    [InlineData(8, 4)]
    public void On_a_very_slow_link_the_merge_sends_differences_and_all_end_with_the_same_rounded_mean(int workers, double crossings)
    {
        var options = new DpwaOptions { Timeout = 100 * StepTime, Policies = new() { OuterOptimizer = false } };
        using var cluster = new DeviceCluster(workers, Layout, Link(Bytes, steps: 100), options);
        float[] initial = [.. cluster[0].Device[0]];
        cluster.Train(100);
        cluster.Cluster.Run(TimeSpan.FromSeconds(1));
        double distance = cluster.Workers.Max(worker => cluster[0].Device[0].Zip(worker.Device[0], (a, b) => Math.Abs(a - b)).Max());
        TimeSpan began = cluster.Cluster.Now;

        Assert.All(cluster.Merge(), result => Assert.Empty(result.Missing));

        Assert.InRange((cluster.Cluster.Now - began) / (100 * StepTime), 0.5, crossings);
        Assert.Single(cluster.Workers.SelectMany(worker => worker.Logs.Of(nameof(LogMessages.MeanIsRounded))));
        Assert.All(cluster.Workers, worker => Assert.True(cluster[0].Device[0].SequenceEqual(worker.Device[0])));
        for (int i = 0; i < initial.Length; i += 7)
            Assert.Equal(initial[i] + cluster.Workers.Average(worker => worker.Learned[0][i]), cluster[0].Device[0][i], distance / 16);
    }

    /// <summary>A step takes a second here. With one exchange in each step, the links were busy about half of the time.</summary>
    [Theory]
    [InlineData(2, 0.002, 0.95)]
    [InlineData(4, 0.002, 0.8)]
    [InlineData(2, 0.1, 0.8)]
    [InlineData(4, 0.1, 0.7)]
    public void Exchanges_keep_a_slow_link_busy(int workers, double roundTrip, double utilization)
    {
        const double rate = Bytes / 64.0;
        DeviceWorker[] models = [.. Enumerable.Range(0, workers).Select(index => new DeviceWorker(Layout, index))];
        var settings = new TrainingSettings
        {
            Options = new() { Timeout = TimeSpan.FromSeconds(20) },
            StepTime = TimeSpan.FromSeconds(1),
            Network = new() { BytesPerSecond = rate, Latency = roundTrip / 2 },
        };
        VirtualTrainer[] trainers = [.. models.Select(model => new VirtualTrainer(new FlatModel(model), () => Step(model)))];
        var simulation = new TrainingSimulation(settings, trainers);
        simulation.Advance(20);
        (long bytes, TimeSpan time) = (simulation.BytesSent, simulation.Time);

        simulation.Advance(60);

        Assert.InRange((simulation.BytesSent - bytes) / (simulation.Time - time).TotalSeconds / workers / rate, utilization, 1);

        static double Step(DeviceWorker model)
        {
            model.Step();
            return 1;
        }
    }

    /// <summary>
    /// Overlapping exchanges all move the same clock, and must not make it oscillate. And each block must change its partners: otherwise,
    /// pairs of workers drift apart.
    /// </summary>
    [Fact]
    public void On_a_full_link_all_clocks_and_all_models_stay_together()
    {
        var layout = ParameterLayout.Flat(1 << 15);
        VirtualNetworkSettings network = Link(layout.PayloadLength, steps: 16) with { CountsHeaders = false };
        var options = new DpwaOptions { Codec = PayloadCodec.Float32, Policies = new() { OuterOptimizer = false } };
        using var cluster = new DeviceCluster(4, layout, network, options);
        cluster.Train(600);

        Assert.All(cluster.Workers, worker => Assert.Equal(600, worker.Dpwa.Clock, 2.0));
        double alone = TensorPrimitives.Distance<double>(cluster[0].Learned[0], cluster[1].Learned[0]);
        Assert.All(cluster.Workers, worker =>
            Assert.InRange(TensorPrimitives.Distance<float>(cluster[0].Device[0], worker.Device[0]), 0, alone * Math.Sqrt(24.0 / 600)));
    }

    /// <summary>The only connection is that of the hidden worker, whose offers follow each other and win all collisions.</summary>
    [Fact]
    public void Offers_that_fill_the_link_let_the_requests_of_the_peer_through()
    {
        using var cluster = new DeviceCluster(2, Layout, Slow with { Latency = 0.02 });
        cluster.Cluster.IsBehindFirewall = worker => worker == 0;
        Array.ForEach(cluster.Workers, worker => cluster.Start(worker, steps: 200));
        cluster.Cluster.Run(100 * StepTime);
        RpcEndpoint asking = Inside.PartsOf(cluster[1].Dpwa).Endpoint;
        Response? pong = null;

        asking.Start(async () => pong = await asking.Client.PingAsync(asking.Peers.Record(asking.Peers.Ids.Single())!));
        cluster.Cluster.Run(10 * StepTime);

        Assert.True(pong?.IsSuccess);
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
        Assert.Contains(
            cluster.Workers.SelectMany(worker => worker.Logs.Lines),
            line => line.Is(nameof(LogMessages.Downloading), ("Purpose", DownloadRequest.ForFinalMerge)));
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
        Assert.Equal("w1", cluster[1].Decisions.StateTransferSource);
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
        foreach (Link link in Inside.LinksOf(cluster[2].Dpwa))
            link.Abort();
        cluster.Train(50);
        long before = Between();

        cluster.Train(100);

        Assert.InRange((Between() - before) / 100.0, 0.4 * alone / 50, 1.1 * alone / 50);
        Assert.All(cluster[2].Dpwa.Peers, peer => Assert.InRange(peer.Exchanges, 5, 100));

        long Between() => cluster[0].Dpwa.Peers[0].Exchanges;
    }

    /// <summary>A worker's tensors as host memory, which needs no staging.</summary>
    private sealed class FlatModel(DeviceWorker worker) : IParameterSet
    {
        public ParameterLayout Layout => worker.Layout;

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(worker.Device[index].AsSpan());
    }
}
