using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Monitoring;
using Dpwa.Simulation;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;
using static System.Numerics.Tensors.TensorPrimitives;
using static Dpwa.Tests.FinalMerge.SparseFleet;

namespace Dpwa.Tests.FinalMerge;

/// <summary>The end of a run with sparse gossip: what it sends, how long it takes, and what is saved.</summary>
public sealed class SparseEndTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    /// <summary>With 32 workers and so small a model, the messages that are still under way take as long as the residuals.</summary>
    [Theory]
    [Slow]
    [InlineData(4, 0.25)]
    [InlineData(8, 0.25)]
    [InlineData(16, 0.65)]
    [InlineData(32, 0.5)]
    public void The_main_worker_has_the_final_model_after_a_fraction_of_a_transfer(int workers, double transfers)
    {
        using SparseFleet fleet = Trained(workers);
        fleet.Run(worker => worker.MergeAsync());

        Assert.InRange(fleet[0].MergeTime, 0.1, transfers);
        Assert.Equal([0], fleet.Workers.Where(worker => worker.Result.HasFinalModel).Select(worker => worker.Index));
        Assert.Equal(4, fleet[0].Result.Summary.Workers.Count(share => share.Contribution == Contribution.Merged));
        Assert.All(fleet.Workers, worker => Assert.Equal(("w1", 0), (worker.Result.Summary.SavedBy, worker.Result.Missing.Count)));

        // In so short a run, the residuals of the workers that were not asked are a noticeable part of all updates.
        if (workers == 4)
            Assert.Empty(fleet.Warnings);
        else
            Assert.Contains("The model lacks about", $"{Assert.Single(fleet.Warnings)}");
    }

    /// <summary>Depending on the length of the run, about one of four merges takes two or three times as long as the others.</summary>
    [Fact]
    [Slow]
    public void With_16_workers_the_median_merge_takes_a_quarter_of_a_transfer()
    {
        List<double> times = [];
        for (int steps = 58; steps <= 62; steps++)
        {
            using var fleet = new SparseFleet(16);
            fleet.Run(worker => worker.TrainAsync(steps));
            fleet.Run(worker => worker.MergeAsync());
            times.Add(fleet[0].MergeTime);
        }

        Assert.InRange(times.Order().ElementAt(2), 0.1, 0.25);
    }

    [Fact]
    public void The_final_model_is_near_the_exact_mean_although_no_model_is_sent()
    {
        using SparseFleet fleet = Trained(4);
        float[] mean = MeanOf(fleet.Workers);
        Assert.InRange(fleet.Run(worker => worker.MergeAsync()), 0.12 * Bytes, 0.35 * Bytes);
        Assert.InRange(Distance(fleet[0].Weights, mean), 0, 0.6 * Distance(fleet[1].Weights, mean));
    }

    [Fact]
    public void With_final_model_all_the_saver_returns_as_early_and_serves_its_peers_before_it_closes()
    {
        using SparseFleet fleet = Trained(4, FinalModelScope.All);
        fleet.Run(async worker =>
        {
            await worker.MergeAsync();
            await worker.Dpwa.DisposeAsync();
        });

        Assert.InRange(fleet[0].MergeTime, 0.1, 0.25);
        Assert.All(fleet.Workers, worker => Assert.True(worker.Result.HasFinalModel && worker.Weights.SequenceEqual(fleet[0].Weights)));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void By_default_all_get_the_final_model_of_a_loop_without_a_plan(bool hasPlan)
    {
        using var fleet = new SparseFleet(2, FinalModelScope.Auto);
        fleet.Run(async worker =>
        {
            await (hasPlan ? worker.TrainByPlanAsync(20) : worker.TrainAsync(20));
            await worker.MergeAsync();
        });

        Assert.Equal(!hasPlan, fleet[0].Weights.SequenceEqual(fleet[1].Weights));
    }

    [Fact]
    public void A_slow_link_of_another_worker_does_not_delay_the_save()
    {
        using var fleet = new SparseFleet(4);
        fleet.Cluster.Network.SetRate(3, Rate / 5);
        fleet.Run(async worker =>
        {
            await worker.TrainByPlanAsync(100);
            await worker.MergeAsync();
        });

        Assert.InRange(fleet[0].MergeTime, 0.1, 0.35);
        Assert.NotEqual(Contribution.Merged, fleet[0].Result.Summary.Workers[3].Contribution);
    }

    [Theory]
    [InlineData(3, 30, false)]
    [InlineData(3, 90, false)]      // Its model has less work, and is left out.
    [InlineData(0, 30, true)]
    public void A_residual_is_enough_after_a_short_outage_unless_the_main_worker_was_cut_off(int rank, int steps, bool needsWeights)
    {
        using SparseFleet fleet = Trained(4);
        fleet.Partitions.Add(new(rank, rank, fleet.Cluster.Now, fleet.Cluster.Now + steps * SlowStep));
        fleet.Run(async worker =>
        {
            await worker.TrainAsync(steps);
            await worker.MergeAsync();
        });

        Assert.Equal(needsWeights, fleet.Workers.Any(worker => worker.Logs.Of(nameof(LogMessages.MergeNeedsWeights)).Length > 0));
    }

    /// <summary>The peer has converged before the two connect. Its packets then even out the clocks, but not the models.</summary>
    [Fact]
    public void A_peer_is_no_outlier_for_the_updates_that_the_saver_has_missed()
    {
        using var fleet = new SparseFleet(2);
        fleet.Partitions.Add(new NetworkPartition(0, 0, TimeSpan.Zero, 35 * SlowStep));
        fleet.Run(async worker =>
        {
            await worker.TrainAsync(25, rate: worker.Index == 0 ? 0.01f : 0.12f);
            foreach (long _ in worker.Dpwa.Steps(40))
                await worker.TrainAsync(1, rate: worker.Index == 0 ? 0.01f : 0);
            await worker.MergeAsync();
        });

        Assert.Empty(fleet.Logged(nameof(LogMessages.MergeRejects)));
        Assert.Equal(Contribution.Merged, fleet[0].Result.Summary.Workers[1].Contribution);
    }

    [Fact]
    public void Packets_that_were_lost_long_ago_do_not_excuse_a_peer_that_diverges_at_the_end()
    {
        // The peer neither holds its updates back in the outage, nor reverts its last change.
        using var fleet = new SparseFleet(2);
        var unfiltered = new PolicyOptions { OutlierFilter = false };
        fleet.Connect(fleet[1], fleet.Options with { OutageTimeout = TimeSpan.Zero, Policies = unfiltered });
        fleet.Partitions.Add(new NetworkPartition(0, 0, 60 * SlowStep, 95 * SlowStep));
        fleet.Run(async worker =>
        {
            await worker.TrainAsync(250, rate: 0.007f);
            if (worker.Index == 1)
                MultiplyAdd(Gaussian(Body + Head, seed: 2), 0.6f, worker.Weights, worker.Weights);
            await worker.MergeAsync();
        });

        Assert.Equal(Contribution.Outlier, fleet[0].Result.Summary.Workers[1].Contribution);
    }

    /// <summary>The peer diverges during an outage, and publishes those updates afterwards.</summary>
    [Theory]
    [InlineData(20)]
    [InlineData(14)] // The two have only just reconnected.
    public void A_peer_is_an_outlier_for_the_updates_that_the_saver_has_rejected(int healthySteps)
    {
        using var fleet = new SparseFleet(2);
        fleet.Run(worker => worker.TrainAsync(60, rate: 0.005f));
        float[] before = [.. fleet[0].Weights];

        // After 30 steps, the first of these updates would be so close to the filter's limit that its timing decides.
        const int outageSteps = 34;
        fleet.Partitions.Add(new NetworkPartition(0, 0, fleet.Cluster.Now, fleet.Cluster.Now + outageSteps * SlowStep));
        fleet.Run(async worker =>
        {
            await worker.TrainAsync(outageSteps, rate: worker.Index == 0 ? 0.005f : 0.13f);
            await worker.TrainAsync(healthySteps, rate: 0.005f);
            await worker.MergeAsync();
        });

        Assert.Equal(Contribution.Outlier, fleet[0].Result.Summary.Workers[1].Contribution);
        Assert.InRange(Distance(fleet[0].Weights, before) / Norm(before), 0, 0.05);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void If_the_saver_dies_the_next_worker_collects_unless_its_program_has_changed_the_weights(bool isChanged)
    {
        using SparseFleet fleet = Trained(4);
        fleet.Run(worker => worker.MergeAsync());
        fleet.Cluster.Kill(0);
        fleet[1].Weights[^1] += isChanged ? 1 : 0;
        float[] mean = MeanOf(fleet.Workers[1..]), own = [.. fleet[1].Weights];

        float[] saved = Save(fleet[1]);

        Assert.Equal(!isChanged, fleet[1].Result.HasFinalModel);
        Assert.Equal(isChanged ? nameof(LogMessages.SavesOwnWeights) : nameof(LogMessages.CollectsAgain), fleet.Warnings[^1].Event);
        Assert.True(isChanged ? saved.SequenceEqual(own) : Distance(saved, mean) < 0.5 * Distance(own, mean));
    }

    [Theory]
    [InlineData(10, 4)]
    [InlineData(100, 3)]
    public void A_peers_transfer_time_excludes_its_time_in_the_queue(int secondsOfLast, int expected)
    {
        using var fleet = new SparseFleet(1);
        RpcEndpoint endpoint = fleet.Connect(fleet[0]).Worker.Parts.Endpoint;
        fleet.Run(async _ => Assert.Equal(expected, (await endpoint.WhereAsync([10, 10, 10, secondsOfLast], 3, TakeAsync, true)).Length));

        async Task<bool> TakeAsync(int seconds)
        {
            await endpoint.PauseAsync(TimeSpan.FromSeconds(seconds));
            return true;
        }
    }

    [Fact]
    public void A_residual_with_a_malformed_end_is_rejected_whole()
    {
        using SparseFleet fleet = Trained(2);
        RpcEndpoint sender = fleet[1].Dpwa.Worker.Parts.Endpoint;
        sender.Owner = new MalformedAfterFirstFragment(sender.Owner!);
        fleet.Cluster.Run(8 * SlowStep);
        fleet.Run(worker => worker.TrainAsync(1), [fleet[0]]);
        float[] own = [.. fleet[0].Weights];

        fleet.Run(worker => worker.MergeAsync());

        Assert.Equal(own, fleet[0].Weights);
        Assert.Equal(own, fleet[1].Weights);
        Assert.Equal(["w2"], fleet[0].Result.Missing);
        Assert.Single(fleet[0].Logs.Of(nameof(LogMessages.MergeRejectsMalformed)));
    }

    [Fact]
    public void A_stale_main_worker_copies_one_peer_and_needs_only_the_residuals_of_the_others()
    {
        using var fleet = new SparseFleet(4);
        fleet.Run(worker => worker.TrainAsync(16));
        fleet.Cluster.Freeze(0, frozen: true);
        fleet.Run(worker => worker.TrainAsync(200), fleet.Workers[1..]);
        fleet.Cluster.Freeze(0, frozen: false);

        fleet.Run(worker => worker.MergeAsync());
        Assert.InRange(fleet[0].MergeTime, 1, 1.6);
        Assert.Equal(Contribution.Stale, fleet[0].Result.Summary.Workers[0].Contribution);
        AssertNear(MeanOf(fleet.Workers[1..]), fleet);
        Assert.Empty(Save(fleet[1]));
    }

    /// <summary>Only the last worker has a route to the saver, and one of these two has missed 200 steps.</summary>
    [Theory]
    [InlineData(0, 1)]
    [InlineData(3, 2)]
    public void A_main_worker_that_is_stale_or_reaches_only_a_stale_peer_saves_the_mean_of_those_out_of_its_reach(int stale, int merged)
    {
        using var fleet = new SparseFleet(4);
        fleet.Cluster.IsDropped = (from, to) => Math.Min(from, to) == 0 && Math.Max(from, to) != 3;
        fleet.Run(worker => worker.TrainAsync(16));
        fleet.Cluster.Freeze(stale, frozen: true);
        fleet.Run(worker => worker.TrainAsync(200), [.. fleet.Workers.Where(worker => worker.Index != stale)]);
        fleet.Cluster.Freeze(stale, frozen: false);
        fleet.Cluster.Run(8 * SlowStep);
        float[] mean = MeanOf(fleet.Workers.Where(worker => worker.Index != stale));

        fleet.Run(worker => worker.MergeAsync());

        Assert.Equal(Contribution.Merged, fleet[0].Result.Summary.Workers[merged].Contribution);
        AssertNear(mean, fleet);
    }

    [Fact]
    public void A_straggler_without_a_route_to_the_saver_gets_the_final_model_through_a_peer()
    {
        using var fleet = new SparseFleet(3);
        fleet.Cluster.IsDropped = (from, to) => from != 1 && to != 1;
        fleet.Connect(fleet[2], fleet.Options with { FinalModel = FinalModelScope.All });
        fleet.Run(async worker =>
        {
            await (worker.Index < 2 ? worker.TrainByPlanAsync(60) : worker.TrainAsync(1));
            await worker.UntilAsync(() => worker.Index < 2 || worker.Dpwa.Worker.Parts.Heartbeats.View.Live.Any(peer => peer.HoldsModel));
            await worker.MergeAsync();
        });

        Assert.Equal(fleet[0].Weights, fleet[2].Weights);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_second_training_starts_from_the_saved_weights_even_if_the_saver_comes_late(bool reconnects)
    {
        using SparseFleet fleet = Trained(3);
        fleet.Run(worker => worker.MergeAsync());
        float[] saved = Save(fleet[0]);
        Assert.NotEqual(saved, fleet[1].Weights);
        Array.ForEach(reconnects ? fleet.Workers : [], worker => worker.Close());

        TimeSpan evaluated = fleet.Cluster.Now + 100 * SlowStep;
        fleet.Run(async worker =>
        {
            await worker.UntilAsync(() => worker.Index > 0 || fleet.Cluster.Now > evaluated);
            await worker.TrainAsync(1, rate: 0);
        });

        Assert.All(fleet.Workers, worker => Assert.Equal(saved, worker.Weights));
    }

    [Fact]
    public void The_summary_gives_idle_times_and_the_throughput_with_the_end_included()
    {
        using var fleet = new SparseFleet(4);
        fleet.Run(worker => worker.TrainAsync(200), fleet.Workers[..2]);
        fleet.Run(worker => worker.MergeAsync(), fleet.Workers[..2]);

        RunSummary summary = fleet[0].Result.Summary;
        double end = fleet[0].MergeTime * Transfer.TotalSeconds;
        Assert.Equal(end, summary.Workers[1].IdleTime.TotalSeconds, tolerance: 0.2);
        Assert.Contains("\n  w3, w4 never joined.\n", summary.ToString(), StringComparison.Ordinal);
    }

    private static SparseFleet Trained(int workers, FinalModelScope scope = FinalModelScope.Saver)
    {
        var fleet = new SparseFleet(workers, scope);
        fleet.Run(worker => worker.TrainAsync(60));
        return fleet;
    }

    private void AssertNear(float[] mean, SparseFleet fleet) =>
        Assert.InRange(Distance(Save(fleet[0]), mean), 0, Distance(fleet[2].Weights, mean));

    /// <summary>Returns the weights that a worker writes; none if another has.</summary>
    private float[] Save(Worker worker)
    {
        float[] saved = [];
        worker.Result.Save(Path.Combine(_folder.Location, "model"), path =>
        {
            saved = [.. worker.Weights];
            File.WriteAllText(path, "weights");
        });
        return saved;
    }

    private sealed class MalformedAfterFirstFragment(IEndpointOwner worker) : IEndpointOwner
    {
        public void WriteRunHeader(ref WireWriter writer) => worker.WriteRunHeader(ref writer);

        public void Heard(Link link) => worker.Heard(link);

        public Failure? ExplainRefusal(Link link, RefusalReason reason) => worker.ExplainRefusal(link, reason);

        public void Notified(Link link) => worker.Notified(link);

        public ValueTask AnswerAsync(Link link) =>
            link.Message.Type == MessageType.BlocksRequest && BlocksRequest.Read(link, int.MaxValue).First > 0
                ? link.AnswerAsync(new RawMessage(MessageType.Blocks), [2, 0xFF, 0xFF])
                : worker.AnswerAsync(link);
    }
}
