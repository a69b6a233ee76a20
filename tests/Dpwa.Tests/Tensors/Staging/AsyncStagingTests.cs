using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Tensors.Staging;

/// <summary>Tests models on a device that stages them in the background, in virtual time.</summary>
public class AsyncStagingTests
{
    private const int Length = 1 << 15, Bytes = 2 * Length * sizeof(float), SampleBytes = 32 << 10;

    private static readonly ParameterLayout Layout = new(
    [
        new("a", [Length - 3], ElementType.Float32, TensorRole.Parameter),
        new("b", [Length], ElementType.Float32, TensorRole.Parameter),
    ]);

    private static readonly DpwaOptions AdPsgd = GossipMethods.Options("ad-psgd");

    [Theory]
    [InlineData(Bytes + SampleBytes, 1, true)]
    [InlineData(Bytes / 2, 61, false)]
    public void No_step_waits_if_the_model_fits_into_a_buffer(int bufferBytes, int synchronizations, bool isAsynchronous)
    {
        using DeviceCluster cluster = Start(workers: 4);
        foreach (QueuedWorker worker in Devices(cluster))
            worker.BufferBytes = bufferBytes;
        cluster.Train(60);

        Assert.All(Devices(cluster), worker =>
            Assert.Equal((synchronizations, isAsynchronous), (worker.Synchronizations, worker.Decisions.StagesAsynchronously)));

        // Workers that train alone are 60 steps apart.
        double alone = cluster[0].Learned[1].Zip(cluster[1].Learned[1], (one, other) => Math.Pow(one - other, 2)).Sum();
        Assert.InRange(cluster[0].Device[1].Zip(cluster[1].Device[1], (one, other) => Math.Pow(one - other, 2)).Sum(), 0, alone / 3);
    }

    [Fact]
    public void The_sum_of_the_models_is_conserved_whatever_the_device_does() => Assert.Null(FirstLostStep(seeds: 30));

    [Fact]
    public void Sparse_gossip_brings_the_steps_of_one_worker_to_the_others_whatever_their_devices_do() =>
        Assert.Null(FirstWrongListener(seeds: 6));

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void A_NaN_never_reaches_a_peer_and_the_model_is_restored(int workers)
    {
        using DeviceCluster cluster = Start(workers);
        cluster.Train(10);
        cluster[0].Device[1][Length / 2] = float.NaN;
        cluster.Train(12);

        Assert.Single(cluster[0].Results, result => result.ModelWasReplaced);
        Assert.All(cluster.Workers.SelectMany(worker => worker.Device), tensor => Assert.DoesNotContain(tensor, float.IsNaN));
        Assert.InRange(Devices(cluster)[0].Synchronizations, 2, 3);
    }

    [Fact]
    public void Loaded_weights_get_no_correction_that_was_prepared_for_the_old_ones()
    {
        using DeviceCluster cluster = Start(workers: 2);
        cluster.Train(20);
        cluster[1].Drift = 0.001f;
        cluster.Train(3, only: [1]);

        // Another swap would prepare the correction anew.
        cluster[0].Dpwa.RemovePeer("w2");
        Devices(cluster)[0].Drain();
        Assert.True(Inside.StateOf(cluster[0].Dpwa)!.HasRemoteUpdates);

        Array.ForEach(cluster[0].Device, tensor => tensor.AsSpan().Fill(5));
        cluster[0].Dpwa.WeightsLoaded();
        cluster.Train(3, only: [0]);
        Devices(cluster)[0].Drain();

        // Each step has changed one of 16 values.
        Assert.InRange(cluster[0].Device[1].Count(value => value != 5), 1, 3 * Length / 16);
    }

    [Fact]
    public void A_stale_model_is_replaced_while_transfers_are_under_way()
    {
        using DeviceCluster cluster = Start(workers: 2);
        (Devices(cluster)[0].Lag, cluster[1].Drift) = (2, 0.001f);
        double initial = cluster[0].Device[1].Average();
        cluster.Train(1, only: [0]);
        cluster[0].Dpwa.RemovePeer("w2");
        cluster.Connect(cluster[1]).RemovePeer("w1");
        cluster.Train(300, only: [1]);
        cluster[0].Dpwa.AddPeer(cluster.Options.Workers[1]);
        cluster[1].Dpwa.AddPeer(cluster.Options.Workers[0]);
        cluster[1].Drift = 0;
        cluster.Train(20);

        Assert.Equal("w2", cluster[0].Decisions.StateTransferSource);
        Assert.All(cluster.Workers, worker => Assert.Equal(initial + 0.3, worker.Device[1].Average(), 0.002));
    }

    [Theory]
    [Slow]
    [InlineData(2)]
    [InlineData(4)]
    public void Progress_in_every_block_passes_between_a_slow_worker_and_its_peers(int slowdown)
    {
        using DeviceCluster cluster = Start(workers: 4);
        (cluster[0].Slowdown, cluster[0].Drift) = (slowdown, 0.001f);
        float[] initial = [.. cluster[0].Device[1]];
        cluster.Start(cluster[0], 400);
        cluster.Train(400, only: [1, 2, 3]);

        // Each worker has a quarter of the drift, except for that of the last steps.
        double expected = 0.1 / slowdown;
        foreach (DeviceWorker worker in cluster.Workers)
        {
            IEnumerable<float[]> blocks = worker.Device[1].Zip(initial, (now, first) => now - first).Chunk(1024);
            Assert.All(blocks, block => Assert.InRange(block.Average(), 0.7 * expected, expected + 0.03));
        }
    }

    [Theory]
    [InlineData(GossipMethods.AdPsgd)]
    [InlineData(GossipMethods.Sparse)]
    public void A_worker_that_survives_an_exception_of_its_device_goes_on_exchanging(string method)
    {
        using DeviceCluster cluster = Start(workers: 2, options: GossipMethods.Options(method));
        cluster.Train(5);
        cluster.Cluster.Run(DeviceCluster.StepTime);
        Devices(cluster)[0].IsOutOfMemory = true;
        cluster[0].Dpwa.UpdateSend(1);
        Assert.Throws<InvalidOperationException>(() => cluster[0].Dpwa.UpdateWait(1));
        double before = cluster[1].Device[1].Average();

        (Devices(cluster)[0].IsOutOfMemory, cluster[0].Drift) = (false, 0.001f);
        cluster.Train(100);

        Assert.InRange(cluster[1].Device[1].Average() - before, 0.01, 0.1);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1000)]
    public void An_update_is_applied_at_the_first_end_of_a_step_after_its_arrival_even_if_its_block_is_being_read(double lagOfLastRead)
    {
        using DeviceCluster cluster = Start(workers: 2, options: GossipMethods.Options(GossipMethods.Sparse));
        (QueuedWorker sender, QueuedWorker receiver) = (Devices(cluster)[0], Devices(cluster)[1]);
        (sender.Noise, receiver.Noise) = (0, 0);
        cluster.Train(10);
        cluster.Cluster.Run(DeviceCluster.StepTime);
        receiver.Lag = lagOfLastRead;
        cluster.Train(1, only: [1]);
        sender.Noise = 0.01f;
        cluster.Train(5, only: [0]);
        cluster.Cluster.Run(DeviceCluster.StepTime);
        float[] before = [.. receiver.Device.SelectMany(tensor => tensor)];

        cluster.Train(1, only: [1]);
        receiver.Drain();

        IEnumerable<bool> hasChanged = receiver.Device.SelectMany(tensor => tensor).Zip(before, (now, old) => now != old);
        Assert.All(hasChanged.Chunk(WeightBlock.MaxLength), block => Assert.True(block.Count(one => one) > 100));
    }

    [Fact]
    public void A_model_that_leaves_its_device_keeps_its_unpublished_progress()
    {
        using DeviceCluster cluster = Start(workers: 2, options: GossipMethods.Options(GossipMethods.Sparse));
        cluster.Train(10);
        cluster.Train(4, only: [1]);
        cluster.Cluster.Run(DeviceCluster.StepTime);
        double before = cluster[0].Device[1].Average();

        (Devices(cluster)[0].FitsModel, cluster[0].Drift) = (false, 0.001f);
        cluster.Train(1, only: [0]);

        Assert.InRange(cluster[0].Device[1].Average() - before, 0.0008, 0.0011);
    }

    [Fact]
    public void Asynchronous_staging_can_be_disabled()
    {
        using DeviceCluster cluster = Start(workers: 2, options: AdPsgd with { Policies = new() { AsyncStaging = false } });
        cluster.Train(5);
        Assert.Equal((6, false), (Devices(cluster)[0].Synchronizations, cluster[0].Decisions.StagesAsynchronously));
    }

    /// <summary>Runs the tests that must find the <see cref="Faults.Mutants.OfStaging"/>, and returns the first failure; or null.</summary>
    public static string? FirstFailure(int seeds)
    {
        try
        {
            new AsyncStagingTests().Loaded_weights_get_no_correction_that_was_prepared_for_the_old_ones();
            return FirstLostStep(seeds) ?? FirstWrongListener(seeds);
        }
        catch (Exception e)
        {
            return e.ToString();
        }
    }

    /// <summary>Trains clusters with random devices and links, and returns the first whose merged model lacks a step; or null.</summary>
    private static string? FirstLostStep(int seeds)
    {
        for (int seed = 0; seed < seeds; seed++)
        {
            var random = new Random(1000 + 7919 * seed);
            VirtualNetworkSettings? network = random.Next(2) == 0 ? DeviceCluster.Link(Bytes, steps: 1 << random.Next(5)) : null;
            using DeviceCluster cluster = Start(random.Next(2, 5), network, AdPsgd with { ExchangeEvery = random.Next(4) == 0 ? 2 : 1 });
            foreach (QueuedWorker worker in Devices(cluster))
                (worker.Lag, worker.Refusals) = (0.1 * (1 << random.Next(6)), random.Next(3) == 0 ? 0.1 : 0);

            float[] initial = [.. cluster[0].Device[1]];
            cluster.Train(25);
            cluster.Merge();
            int wrong = Enumerable.Range(0, Length).Count(i =>
                !(Math.Abs(initial[i] + cluster.Workers.Average(worker => worker.Learned[1][i]) - cluster[0].Device[1][i]) < 1e-5));
            if (wrong > 0)
                return $"seed {seed}: {wrong} values are not the mean of all steps";
        }

        return null;
    }

    /// <summary>
    /// Lets one worker learn, and returns the first seed with which the models do not follow it; or null. A read that is out of order with
    /// a change looks like a residual, which the listener would publish.
    /// </summary>
    private static string? FirstWrongListener(int seeds)
    {
        for (int seed = 0; seed < seeds; seed++)
        {
            var random = new Random(1000 + 7919 * seed);
            using DeviceCluster cluster = Start(random.Next(2, 4), options: GossipMethods.Options("sparse"));
            foreach (QueuedWorker worker in Devices(cluster))
                (worker.Lag, worker.Noise) = (0.1 * (1 << random.Next(6)), worker.Index == 0 ? 0.1f : 0);

            float[] initial = [.. cluster[0].Device[1]];
            cluster.Train(10);
            cluster[0].Noise = 0;
            cluster.Train(200);
            double learned = cluster[0].Learned[1].Sum(step => step * step);
            double error = cluster.Workers.Max(worker =>
                Enumerable.Range(0, Length).Sum(i => Math.Pow(initial[i] + cluster[0].Learned[1][i] - worker.Device[1][i], 2)));
            if (!(error < 1e-3 * learned) || cluster.Workers.Any(worker => worker.Logs.Warnings.Length > 0))
                return $"seed {seed}: the squared error is {error / learned} times that of the steps";
        }

        return null;
    }

    private static QueuedWorker[] Devices(DeviceCluster cluster) => [.. cluster.Workers.Cast<QueuedWorker>()];

    private static DeviceCluster Start(int workers, VirtualNetworkSettings? network = null, DpwaOptions? options = null) =>
        new(workers, Layout, network, options ?? AdPsgd, queues: true);
}
