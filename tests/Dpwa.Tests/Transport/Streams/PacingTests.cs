using Dpwa.Tests.Methods;
using Dpwa.Tests.Support;
using Dpwa.Tests.Tensors.Staging;

namespace Dpwa.Tests.Transport.Streams;

/// <summary>Tests the send rate and the routes of sparse gossip.</summary>
public class PacingTests
{
    private const int Steps = 200;

    private static readonly double Seconds = Steps * NoisyQuadratic.StepTime.TotalSeconds;

    [Fact]
    public void Workers_fill_a_slow_link_without_losing_messages()
    {
        using var run = new NoisyQuadratic(4) { Network = NoisyQuadratic.Links(stepsPerModel: 200) };
        run.Train(Steps);

        Assert.All(run.Workers, worker =>
        {
            Assert.InRange(worker.Dpwa.Status.BytesSent / Seconds / NoisyQuadratic.RateOf(200), 0.7, 1);
            Assert.Equal(0, worker.Decisions.MissedShare);
        });
    }

    [Theory]
    [Slow]
    [InlineData(0)]
    [InlineData(1e-6f)]
    public void Blocks_without_progress_leave_their_budget_to_the_others(float decay)
    {
        const int used = 16 * WeightBlock.MaxLength, bytesPerStep = 1000;
        var layout = new ParameterLayout([new("table", [10 * used], ElementType.Float32, TensorRole.Parameter)]);
        using var cluster = new DeviceCluster(2, layout, DeviceCluster.Link(bytesPerStep, steps: 1), GossipMethods.Options("sparse"));
        Array.ForEach(cluster.Workers, worker => (worker.Decay, worker.Learns) = (decay, index => worker.Index == 0 && index < used));
        cluster[0].Noise = 0.1f;
        float[] initial = cluster[1].Device[0][..used];

        cluster.Train(Steps);

        Assert.InRange(cluster[0].Dpwa.Status.BytesSent / Steps, 0.7 * bytesPerStep, bytesPerStep);
        Assert.InRange(initial.Zip(cluster[1].Device[0]).Count(pair => Math.Abs(pair.First - pair.Second) > 0.01), used / 3, used);
    }

    [Fact]
    public void On_a_fast_link_the_workers_together_publish_about_five_percent_of_the_weights_per_step()
    {
        using var run = new NoisyQuadratic(4);
        run.Train(Steps);

        // A weight takes one to three bytes.
        double bytesPerStep = run.Workers.Sum(worker => worker.Decisions.SendRate) * NoisyQuadratic.StepTime.TotalSeconds;
        Assert.InRange(bytesPerStep / (0.048 * NoisyQuadratic.Length), 1, 3);
        Assert.All(run.Workers, worker => Assert.Equal(4, worker.Decisions.StepsPerVisit, 0.5));
    }

    [Theory]
    [InlineData(GossipMethods.Sparse)]
    [InlineData(GossipMethods.GoSgd)]
    [InlineData(GossipMethods.Auto)]
    public void The_upload_keeps_to_max_upload_and_the_summary_has_the_bytes(string method)
    {
        double limit = NoisyQuadratic.RateOf(stepsPerModel: 200);
        using var run = new NoisyQuadratic(3) { Options = new() { Method = method, MaxUpload = 8 * limit / 1e6 } };

        // GoSGD draws whether to send a block, and each takes 20 steps. A few would say little about its rate.
        run.Train(5 * Steps);
        long[] sent = [.. run.Workers.Select(worker => worker.Dpwa.Status.BytesSent)];
        RunSummary summary = run.Merge()[0].Summary;

        Assert.All(sent, bytes => Assert.InRange(bytes / (5 * Seconds) / limit, 0.5, 1.1));
        Assert.All(summary.Workers.Zip(sent), pair => Assert.InRange(pair.First.BytesSent, pair.Second, long.MaxValue));
    }

    /// <summary>From about 600 steps per model on, its packets arrive later than the staleness bound, so the merge leaves it out.</summary>
    [Fact]
    public void One_slow_receiver_loses_messages_without_slowing_the_others_or_spoiling_the_final_model()
    {
        using var run = new NoisyQuadratic(4) { Network = NoisyQuadratic.Links(stepsPerModel: 1) };
        using var fast = new NoisyQuadratic(4);
        run.Cluster.Network.SetRate(3, NoisyQuadratic.RateOf(stepsPerModel: 400));

        run.Train(Steps);
        fast.Train(Steps);

        Assert.InRange(run[0].Decisions.SendRate / fast[0].Decisions.SendRate, 0.8, 1.2);
        Assert.Equal([false, false, false, true], run.Workers.Select(worker => worker.Decisions.MissedShare > 0.5));
        Assert.Single(run[3].Logs.Of("MissesMessages"));
        double healthy = run[0].Loss;
        run.Cluster.Network.SetRate(3, NoisyQuadratic.RateOf(stepsPerModel: 1));
        Assert.Empty(run.Merge()[0].Missing);
        Assert.InRange(run[0].Loss, 0, healthy);
    }

    [Fact]
    public void Two_sites_pace_to_the_bandwidth_between_them_and_still_average()
    {
        using var run = new NoisyQuadratic(4) { Network = NoisyQuadratic.Links(stepsPerModel: 128) with { WorkersPerHost = 2 } };

        // The second site learns only from the first.
        (run[2].Rate, run[3].Rate) = (0, 0);
        double initial = run[3].Loss;
        run.Train(Steps);

        Assert.All(run.Workers, worker => Assert.InRange(worker.Decisions.MissedShare, 0, 0.05));
        Assert.InRange((initial - run[3].Loss) / (initial - run[0].Loss), 0.7, 1.1);
    }

    [Fact]
    public void Workers_behind_NAT_communicate_through_a_reachable_peer()
    {
        using var run = new NoisyQuadratic(4) { Network = NoisyQuadratic.Links(stepsPerModel: 32) };
        run.Cluster.IsBehindFirewall = static index => index > 0;

        // Only one worker learns, so the hub has nothing of its own to publish.
        (run[0].Rate, run[2].Rate, run[3].Rate) = (0, 0, 0);
        double initial = run[3].Loss;
        run.Train(Steps);

        Assert.InRange((initial - run[3].Loss) / (initial - run[1].Loss), 0.6, 1);
        Assert.Equal(run[0].Loss, run[3].Loss, 0.02);
        Assert.All(run.Merge(), result => Assert.Equal(3, result.Merged));
    }

    [Fact]
    public void Offers_that_are_refused_in_every_step_obey_the_upload_limit_too()
    {
        const int limit = 800;
        var options = new DpwaOptions { Method = GossipMethods.AdPsgd, MaxUpload = 8 * limit / 1e6, Timeout = TimeSpan.FromMinutes(5) };
        using var run = new NoisyQuadratic(2) { Options = options };
        run.Connect(run[1]);

        run.Train(300, only: [0]);

        Assert.InRange(run[0].Dpwa.Status.BytesSent / run.Cluster.Now.TotalSeconds, limit / 2, 1.05 * limit);
    }
}
