using System.Numerics.Tensors;
using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.Sparse;

/// <summary>Tests the convergence of sparse gossip, and its handling of workers that are late, stale or diverging.</summary>
public class SparseTests
{
    private static readonly DpwaOptions Sparse = new() { Method = GossipMethods.Sparse };

    private static readonly DpwaOptions ForAll = Sparse with { FinalModel = FinalModelScope.All };

    [Theory]
    [MemberData(nameof(Scenario.Types), MemberType = typeof(Scenario))]
    public void Workers_of_every_element_type_learn_together_and_end_with_the_same_model(ElementType type)
    {
        using var run = new Scenario(4) { Options = ForAll, Type = type, UsesAdam = true };
        using var alone = new Scenario(1) { Type = type, UsesAdam = true };

        // The last worker learns only from its peers.
        run[3].Rate = 0;
        run.Train(200);
        alone.Train(200);

        Assert.True(run.WorstAccuracy > alone[0].Accuracy - 0.03, $"{run.WorstAccuracy}, and {alone[0].Accuracy} alone");
        Assert.All(run.Merge(), result => Assert.Equal(3, result.Merged));
        Assert.All(run.Workers, worker => Assert.Equal(run[0].Weights, worker.Weights));
        Assert.Empty(run.Warnings);
    }

    [Fact]
    public void A_worker_that_receives_nothing_trains_exactly_as_it_would_alone()
    {
        using var run = new NoisyQuadratic(2);
        run.Train(100, only: [0]);
        Assert.Equal(NoisyQuadratic.LossAlone(100), run[0].Loss);
    }

    [Fact]
    public void More_workers_learn_more_although_the_model_takes_32_steps_to_send()
    {
        double[] losses = [NoisyQuadratic.LossAlone(200), LossOf(workers: 2), LossOf(workers: 6)];

        Assert.True(losses[1] < 0.9 * losses[0] && losses[2] < 0.9 * losses[1], string.Join(", ", losses));

        static double LossOf(int workers)
        {
            using var run = new NoisyQuadratic(workers) { Network = NoisyQuadratic.Links(stepsPerModel: 32) };
            run.Train(200);
            run.Merge();
            Assert.Empty(run.Warnings);
            return run[0].Loss;
        }
    }

    /// <summary>As SGD does in sharp directions, each worker makes the same whole correction between two visits.</summary>
    [Theory]
    [InlineData(0.001)]
    [InlineData(0.4)]
    public void Corrections_that_all_workers_make_do_not_overshoot(double latency)
    {
        using var run = new NoisyQuadratic(4) { Network = new() { Latency = latency } };
        foreach (NoisyQuadratic.Worker worker in run.Workers)
        {
            (worker.Rate, worker.NoiseLevel) = (0.5f, 0);
            NoisyQuadratic.Optimum.AsSpan(64).CopyTo(worker.Weights.AsSpan(64));
        }

        double start = run[0].Loss;
        run.Train(200);

        // An oscillation passes through the optimum, so look at a whole cycle of visits.
        for (int step = 0; step < 8; step++)
        {
            run.Train(1);
            Assert.InRange(run.WorstLoss / start, 0, 1e-6);
        }
    }

    [Fact]
    [Slow]
    public void Workers_gain_even_if_a_step_has_room_for_only_a_few_values()
    {
        // This link has 14 kbit/s, which the usual heartbeats alone would fill. A long timeout makes them rare.
        var options = new DpwaOptions { Method = GossipMethods.Sparse, Timeout = TimeSpan.FromMinutes(1) };

        // A few bytes more or less move a single result, so this takes the median over similar links.
        double alone = NoisyQuadratic.LossAlone(400);
        List<double> ratios = [];
        for (int stepsPerModel = 950; stepsPerModel <= 970; stepsPerModel += 2)
        {
            using var run = new NoisyQuadratic(4) { Options = options, Network = NoisyQuadratic.Links(stepsPerModel) };
            run.Train(400);
            ratios.Add(run.WorstLoss / alone);
            Assert.Equal(run.Logged(nameof(LogMessages.LinkIsSlow)), run.Warnings);
        }

        ratios.Sort();
        Assert.InRange(ratios[ratios.Count / 2], 0, 0.91);
        Assert.InRange(ratios[^1], 0, 1);
    }

    [Fact]
    public void The_merge_completes_although_no_connection_carries_a_whole_model_and_reports_its_time()
    {
        using var run = new NoisyQuadratic(3) { Options = ForAll, Network = NoisyQuadratic.Links(stepsPerModel: 64) };
        run.Cluster.Faults = random => new() { CutAt = random.Next(4_000, 24_000) };
        run.Train(50);
        TimeSpan began = run.Cluster.Now;

        MergeResult[] results = run.Merge();

        Assert.Equal(0, run.Spread);
        Assert.All(results, result => Assert.Equal(2, result.Merged));
        RunSummary main = results[0].Summary;
        Assert.InRange(main.MergeTime, NoisyQuadratic.StepTime, run.Cluster.Now - began - 3 * 64 * NoisyQuadratic.StepTime);
        Assert.All(results, one => Assert.Contains($"the final merge took {main.MergeTime.TotalSeconds:0.0} s", $"{one.Summary}"));
    }

    [Fact]
    public void A_start_that_is_15_steps_late_needs_no_download_and_costs_less_than_those_steps()
    {
        using var late = new NoisyQuadratic(2) { Network = NoisyQuadratic.Links(stepsPerModel: 100) };
        using var together = new NoisyQuadratic(2) { Network = late.Network };

        late.Train(15, only: [0]);
        late.Train(135);
        together.Train(135);

        Assert.InRange(late.Cluster.Now / NoisyQuadratic.StepTime, 150, 155);
        Assert.Null(late[1].Decisions.StateTransferSource);
        Assert.True(late[0].Loss < together[0].Loss, $"{late[0].Loss}, and {together[0].Loss} without the first 15 steps");
        Assert.True(late[0].Loss < NoisyQuadratic.LossAlone(150), $"{late[0].Loss}, and {NoisyQuadratic.LossAlone(150)} alone");
    }

    [Fact]
    public void A_late_joiner_copies_a_model_that_is_fresh_when_its_slow_download_ends()
    {
        using var run = new NoisyQuadratic(3) { Network = NoisyQuadratic.Links(stepsPerModel: 32) };

        // A worker that only listens has what has been published.
        run[1].Rate = 0;
        run.Train(100, only: [0, 1]);
        (double Own, double Listener) joined = default;
        run.Cluster.After(NoisyQuadratic.StepTime, () =>
        {
            run.Connect(run[2]);
            Assert.True(run[2].Dpwa.Bootstrap().HasModel);
            joined = (run[2].Loss, run[1].Loss);
        });
        double before = run[1].Loss;
        run.Train(150, only: [0, 1]);

        Assert.InRange(joined.Listener, 0.01, 0.9 * before);
        Assert.Equal(joined.Listener, joined.Own, (before - joined.Listener) / 2);
    }

    [Fact]
    public void A_worker_that_was_away_copies_a_model_and_does_not_set_its_peers_back()
    {
        using var run = new NoisyQuadratic(3);
        run.Train(10);
        run.Cluster.Freeze(2, frozen: true);
        run.Train(200, only: [0, 1]);
        double before = run[0].Loss;

        run.Cluster.Freeze(2, frozen: false);
        run.Train(60);

        Assert.NotNull(run[2].Decisions.StateTransferSource);
        Assert.True(run.WorstLoss < before, $"{run.WorstLoss}, and {before} before");
    }

    [Fact]
    public void A_worker_that_evaluates_keeps_up_without_a_download()
    {
        using var run = new NoisyQuadratic(3);
        run.Train(10);
        run.Train(200, only: [0, 1]);

        run.Train(1);

        Assert.Null(run[2].Decisions.StateTransferSource);
        Assert.InRange(run[2].Loss / run[0].Loss, 0.5, 1.5);
    }

    [Fact]
    public void Workers_with_different_initial_weights_adopt_those_of_the_first()
    {
        using var run = new NoisyQuadratic(3);
        Array.Reverse(run[1].Weights);
        run.Train(30);

        Assert.InRange(run.Spread, 0, 0.1);
        Assert.Equal([false, true, false], run.Workers.Select(worker => worker.Decisions.StateTransferSource is not null));
    }

    [Fact]
    public void A_NaN_is_repaired_from_the_anchor_and_reaches_no_peer()
    {
        using var run = new NoisyQuadratic(3);
        run.Train(100);
        double before = run.WorstLoss;

        run[1].Weights[12_345] = float.NaN;
        run.Train(40);

        Assert.Equal([0, 1, 0], run.Workers.Select(worker => worker.Results.Count(result => result.ModelWasReplaced)));
        Assert.All(run.Workers, worker => Assert.InRange(worker.Loss, 0, before));
        Assert.Equal("ModelNotFinite", Assert.Single(run.Warnings).Event);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_diverging_worker_harms_its_peers_only_without_the_outlier_filter(bool filters)
    {
        using var run = new NoisyQuadratic(3) { Options = Sparse with { Policies = new() { OutlierFilter = filters } } };
        run.Train(100);
        double before = run[0].Loss;

        run[2].Rate = 2.05f;
        run.Train(40);

        Assert.Equal(filters, run[0].Loss < before && run[1].Loss < before);
        Assert.Equal(filters, run[2].Logs.Of("OwnUpdatesDiscarded").Length > 0);
    }

    /// <summary>No message shows such damage, so the change filter alone could not keep it out of the final model.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public void The_final_merge_leaves_out_a_worker_that_has_loaded_corrupt_weights(int bad)
    {
        using var run = new NoisyQuadratic(3);
        Array.ForEach(run.Workers, worker => worker.NoiseLevel = 1);
        run.Train(300);
        double before = run.WorstLoss;

        TensorPrimitives.Multiply(run[bad].Weights, 100, run[bad].Weights);
        run[bad].Dpwa.WeightsLoaded();
        run.Train(1);
        run.Merge();

        Assert.InRange(run.WorstLoss, 0, before);
    }

    [Theory]
    [InlineData("pruned", 0)]
    [InlineData("pruned", 40)]
    [InlineData("initialized anew", 40)]
    public void Weights_that_all_workers_edit_stay_edited(string edit, int laterSteps)
    {
        using var run = new NoisyQuadratic(3);
        Array.ForEach(run.Workers, worker => worker.NoiseLevel = 1);
        run.Train(100);
        float[] old = [.. run[0].Weights];
        float[] edited = edit == "pruned" ? [.. old.Select((weight, i) => i % 2 == 0 ? 0 : weight)] : [.. old.Reverse()];

        foreach (NoisyQuadratic.Worker worker in run.Workers)
        {
            edited.CopyTo(worker.Weights, 0);
            worker.Rate = 0;
        }

        run.Train(laterSteps);
        run.Merge();

        // Messages that were sent before the edit still change a few weights.
        Assert.InRange(NoisyQuadratic.MeanSquare(edited, run[0].Weights) / NoisyQuadratic.MeanSquare(edited, old), 0, 0.02);
        Assert.Empty(run.Warnings);
    }

    [Fact]
    public void Weights_that_all_workers_load_are_not_pulled_back()
    {
        using var run = new NoisyQuadratic(3);
        run.Train(20);
        float[] saved = [.. run[0].Weights];
        run.Train(200);
        double undone = NoisyQuadratic.MeanSquare(saved, run[0].Weights);

        // The workers load one after the other, and no longer learn.
        foreach (NoisyQuadratic.Worker worker in run.Workers)
        {
            saved.CopyTo(worker.Weights, 0);
            worker.Dpwa.WeightsLoaded();
            worker.Rate = 0;
            run.Train(3);
        }

        run.Train(100);
        Assert.All(run.Workers, worker => Assert.InRange(NoisyQuadratic.MeanSquare(saved, worker.Weights), 0, undone / 1000));
    }
}
