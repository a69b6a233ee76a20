using System.Numerics.Tensors;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Simulation;
using Dpwa.StateTransfer;
using Dpwa.Tests.Support;
using Dpwa.Tests.Tensors.Staging;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using static Dpwa.Tests.Support.Fleet<Dpwa.Tests.Tensors.Staging.DeviceWorker>;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>
/// Tests late joins, state transfers and merges on links that need many steps for the model. <c>PacingTests</c> has the
/// training in between.
/// </summary>
public class SlowLinkTests
{
    private const int Bytes = 1 << 20;

    private static readonly ParameterLayout Layout = ParameterLayout.Flat(Bytes / sizeof(float));

    /// <summary>An exchange may take a second, and the model needs three on the link of <see cref="Slow"/>.</summary>
    private static readonly DpwaOptions Impatient = new() { Timeout = 4 * StepTime, ExchangeDeadline = 10 * StepTime };
    private static readonly VirtualNetworkSettings Slow = Link(Bytes, steps: 30);

    /// <summary>The collector downloads the model of each peer, and each further crossing doubles the holders of the mean.</summary>
    [Theory]
    [InlineData(2, 2)]
    [InlineData(4, 5)]
    [InlineData(8, 10)]
    public void A_dense_merge_gives_all_workers_the_exact_mean_in_a_few_transfers(int workers, int crossings)
    {
        using var cluster = new DeviceCluster(workers, Layout, Slow, new() { Method = "gosgd", Timeout = 30 * StepTime });
        cluster.Train(60);
        cluster.Cluster.Run(TimeSpan.FromSeconds(5));
        TakeLastMessages(cluster);
        float[][] last = [.. cluster.Workers.Select(worker => worker.Device[0].ToArray())];
        TimeSpan began = cluster.Cluster.Now;

        Assert.All(cluster.Merge(), result => Assert.Empty(result.Missing));

        Assert.InRange((cluster.Cluster.Now - began) / (30 * StepTime), 2, 1.2 * crossings);
        Assert.All(cluster.Workers, worker => Assert.True(cluster[0].Device[0].SequenceEqual(worker.Device[0])));
        for (int i = 0; i < last[0].Length; i += 7)
            Assert.Equal(last.Average(model => model[i]), cluster[0].Device[0][i], 1e-5);
    }

    /// <summary>Workers that hear each other at different times must not let their clocks drift apart.</summary>
    [Fact]
    public void On_a_saturated_link_clocks_and_models_stay_in_sync()
    {
        var layout = ParameterLayout.Flat(1 << 15);
        using var cluster = new DeviceCluster(4, layout, Link(layout.PayloadLength, steps: 16), new() { Method = "sparse" });
        cluster.Train(600);

        Assert.All(cluster.Workers, worker => Assert.Equal("sparse", worker.Decisions.Method));
        Assert.All(cluster.Workers, worker => Assert.Equal(cluster[0].Dpwa.Clock, worker.Dpwa.Clock, 2.0));

        // The common clock is an estimate, and ends about 3 % ahead of the steps here.
        Assert.InRange(cluster[0].Dpwa.Clock, 598, 630);
        double alone = TensorPrimitives.Distance<double>(cluster[0].Learned[0], cluster[1].Learned[0]);
        Assert.All(cluster.Workers, worker =>
            Assert.InRange(TensorPrimitives.Distance<float>(cluster[0].Device[0], worker.Device[0]), 0, alone * Math.Sqrt(24.0 / 600)));
    }

    /// <summary>All connections are those of the hidden worker, and they are busy.</summary>
    [Fact]
    public void Messages_that_fill_the_link_let_the_requests_of_the_peer_through()
    {
        using var cluster = new DeviceCluster(2, Layout, Slow with { Latency = 0.02 }, new() { Method = "sparse" });
        cluster.Cluster.IsBehindFirewall = worker => worker == 0;
        Array.ForEach(cluster.Workers, worker => cluster.Start(worker, steps: 200));
        cluster.Cluster.Run(100 * StepTime);
        RpcEndpoint asking = Inside.PartsOf(cluster[1].Dpwa).Endpoint;
        Response<ModelInfo>? pong = null;

        asking.RunInBackground(async () => pong = await new Ping().SendAsync(asking, asking.Peers.Record(asking.Peers.Ids.Single())!));
        cluster.Cluster.Run(10 * StepTime);

        Assert.True(pong?.IsSuccess);
    }

    [Fact]
    public void A_dense_merge_resumes_after_a_cut_and_shows_its_progress()
    {
        var cut = new NetworkPartition(0, 0, TimeSpan.FromSeconds(4), TimeSpan.FromSeconds(7));
        DpwaOptions options = new() { Method = "gosgd", Timeout = 20 * StepTime };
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
    public void A_late_worker_copies_the_model_once_and_then_takes_part()
    {
        using var cluster = new DeviceCluster(2, Layout, Slow, Impatient with { Method = "sparse" });
        cluster.Start(cluster[0], steps: 250);
        cluster.Cluster.Run(100.5 * StepTime);

        BootstrapResult result = cluster.Connect(cluster[1]).Bootstrap();

        Assert.Equal(Bytes, result.Bytes);
        cluster.Train(60, only: [1]);
        Assert.Equal([0.0], cluster.Workers.Select(worker => worker.Decisions.DiscardedSteps).Distinct());
        Assert.All(cluster.Workers, worker => Assert.Equal("sparse", worker.Decisions.Method));
        Assert.All(cluster.Workers, worker => Assert.True(worker.Results.Count(step => step.Outcome == UpdateOutcome.Averaged) > 30));
    }

    [Fact]
    public void A_state_transfer_replaces_the_whole_model_during_training()
    {
        var apart = new NetworkPartition(0, 0, TimeSpan.Zero, 130 * StepTime);
        using var cluster = new DeviceCluster(2, Layout, Slow with { Partitions = [apart] }, Impatient with { Method = "sparse" });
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

    /// <summary>Applies the messages that have arrived since the last step, without another visit.</summary>
    private static void TakeLastMessages(DeviceCluster cluster) =>
        Array.ForEach(cluster.Workers, worker => Inside.PartsOf(worker.Dpwa).Model!.Method.TakeJoinedModel());
}
