using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Training;

/// <summary>Tests that workers are compared however they meet. Each changes only its own weights, so a model shows who is in it.</summary>
public sealed class ExperimentTests
{
    private const float Right = 0.1f;
    private const float Wrong = 0.2f;

    public static MatrixTheoryData<string, bool> MethodsWithAndWithoutToken => new(["sparse", "ad-psgd"], [false, true]);

    public static MatrixTheoryData<string, bool, string> OrdersOfArrival =>
        new(["sparse", "ad-psgd"], [false, true], ["012", "021", "102", "120", "201", "210"]);

    [Theory]
    [MemberData(nameof(MethodsWithAndWithoutToken))]
    public void Of_two_workers_that_start_at_once_the_higher_rank_fails(string method, bool hasToken)
    {
        using RelayedFleet fleet = NewFleet(2, method, hasToken);
        Start(fleet, 0, Right);
        PollingWorker other = Start(fleet, 1, Wrong);

        AssertOnlyFailure(fleet, other);
        Assert.Matches(@"w1 .*rate \(0.2 instead of 0.1\).*--continue-anyway.*experiment_check", other.Error);
        Assert.StartsWith("This worker cannot join the run: it differs", other.Error);
        Assert.Equal(hasToken, other.Error!.Contains("--run NAME", StringComparison.Ordinal));
    }

    [Theory]
    [MemberData(nameof(OrdersOfArrival))]
    public void A_worker_that_differs_takes_no_higher_rank_with_it(string method, bool hasToken, string order)
    {
        using RelayedFleet fleet = NewFleet(3, method, hasToken);
        foreach (int rank in order.Select(digit => digit - '0'))
        {
            Start(fleet, rank, rank == 1 ? Wrong : Right);
            fleet.Cluster.Run(3 * PollingWorker.StepTime);
        }

        AssertOnlyFailure(fleet, fleet.Workers.Single(worker => worker.Rank == 1));
    }

    [Theory]
    [MemberData(nameof(MethodsWithAndWithoutToken))]
    public void A_late_worker_fails_before_its_first_step_even_with_the_lowest_rank(string method, bool hasToken)
    {
        using RelayedFleet fleet = NewFleet(2, method, hasToken);
        PollingWorker first = Start(fleet, 1, Right);
        fleet.RunUntil(() => first.StepsTaken >= 110);
        PollingWorker late = Start(fleet, 0, Wrong);

        AssertOnlyFailure(fleet, late);
        Assert.Equal((0, 0), (late.StepsTaken, late.Weights.Sum()));
    }

    [Theory]
    [MemberData(nameof(MethodsWithAndWithoutToken))]
    public void A_head_start_of_a_few_seconds_does_not_save_the_higher_rank(string method, bool hasToken)
    {
        using RelayedFleet fleet = NewFleet(2, method, hasToken);
        PollingWorker other = Start(fleet, 1, Wrong);
        fleet.RunUntil(() => other.StepsTaken >= 50);
        Start(fleet, 0, Right);

        AssertOnlyFailure(fleet, other);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(5)]
    public void Of_replacements_that_start_together_the_one_that_fits_the_kept_run_continues(int seconds)
    {
        using RelayedFleet fleet = NewFleet(2, "sparse", hasToken: true);
        Start(fleet, 1, Right);
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 30);
        fleet.LoseAll();

        Start(fleet, 1, Right);
        fleet.Cluster.Run(TimeSpan.FromSeconds(seconds));

        AssertOnlyFailure(fleet, Start(fleet, 0, Wrong));
    }

    [Fact]
    public void A_replacement_that_has_the_kept_model_is_not_displaced_before_its_first_step()
    {
        using RelayedFleet fleet = NewFleet(2, "sparse", hasToken: true);
        Start(fleet, 1, Right);
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 30);
        fleet.LoseAll();

        PollingWorker replacement = Start(fleet, 1, Right);
        replacement.IsPreparing = true;
        fleet.RunUntil(() => replacement.Joined is not null);
        PollingWorker other = Start(fleet, 0, Wrong);
        fleet.RunUntil(() => other.HasEnded || other.StepsTaken > 0);
        replacement.IsPreparing = false;

        AssertOnlyFailure(fleet, other);
    }

    [Fact]
    public void Only_one_worker_fails_if_the_first_step_begins_during_the_comparison()
    {
        using RelayedFleet fleet = NewFleet(2);
        fleet.Steps = 300;
        var outage = TimeSpan.FromSeconds(15);
        fleet.Partitions.Add(new(0, 0, TimeSpan.Zero, outage));
        PollingWorker slow = Start(fleet, 0, Right);
        slow.IsPreparing = true;
        PollingWorker ahead = Start(fleet, 1, Wrong);
        fleet.Cluster.Run(outage);

        PeerRecord peer = slow.Dpwa.Worker.Parts.Endpoint.Peers.Record(NameHash.Of(ahead.Name))!;
        while (peer.Incarnation == 0)
            fleet.Cluster.RunNext();
        Assert.True(slow.Dpwa.Worker.Continues(TimeSpan.Zero));
        slow.IsPreparing = false;

        AssertOnlyFailure(fleet, ahead);
    }

    [Fact]
    public void A_peer_that_has_only_loaded_its_checkpoint_does_not_erase_the_fingerprints_of_the_run()
    {
        using var folder = new TemporaryFolder();
        using RelayedFleet fleet = NewFleet(2);
        PollingWorker first = Start(fleet, 0, Right);
        fleet.RunUntil(() => first.StepsTaken > 30);
        DpwaCheckpoint.Save(folder["checkpoint"], first.Dpwa);
        fleet.LoseAll();

        PollingWorker loading = fleet.Start(0);
        loading.IsLoading = true;
        DpwaCheckpoint.Load(folder["checkpoint"], loading.Dpwa);
        PollingWorker resumed = Start(fleet, 1, Right);
        DpwaCheckpoint.Load(folder["checkpoint"], resumed.Dpwa);
        fleet.RunUntil(() => resumed.StepsTaken > 0);

        Assert.Contains(resumed.Dpwa.Worker.Handover.Experiment.Published, one => one.Name == "rate");
    }

    [Fact]
    public void Only_one_worker_fails_if_the_first_step_takes_longer_than_a_minute()
    {
        using var training = new Scenario(2);
        foreach (ScenarioWorker worker in training.Workers.Reverse())
        {
            training.Connect(worker);
            worker.Dpwa.Worker.Program.SetFingerprints([Fingerprint.OfSetting("lora_alpha", worker.Index)]);
            worker.Dpwa.UpdateSend(1);
            training.Cluster.Run(TimeSpan.FromSeconds(5));
        }

        training.Cluster.Run(TimeSpan.FromSeconds(70));
        Array.ForEach(training.Workers, worker => worker.Dpwa.UpdateWait(1));

        training[0].Dpwa.UpdateSend(1);
        Assert.Throws<DpwaConfigurationException>(() => training[1].Dpwa.UpdateSend(1));
    }

    [Fact]
    public void A_worker_that_continues_anyway_does_not_redefine_a_live_run()
    {
        using RelayedFleet fleet = NewFleet(3);
        PollingWorker first = Start(fleet, 0, Right);
        fleet.Policies = fleet.Policies with { ExperimentCheck = false };
        Start(fleet, 1, Wrong);
        fleet.RunUntil(() => first.StepsTaken > 30);
        fleet.Cluster.Kill(first.Rank);

        fleet.Policies = fleet.Policies with { ExperimentCheck = true };
        PollingWorker replacement = Start(fleet, 0, Right);
        RunToEnd(fleet);

        Assert.Equal((null, true), (replacement.Error, replacement.StepsTaken > 0));
    }

    [Fact]
    public void Ranks_are_compared_as_numbers()
    {
        using RelayedFleet fleet = NewFleet(10);
        Start(fleet, 1, Right);

        AssertOnlyFailure(fleet, Start(fleet, 9, Wrong));
    }

    [Theory]
    [InlineData("sparse", 15, true)]
    [InlineData("ad-psgd", 15, true)]
    [InlineData("sparse", 70, false)]
    [InlineData("ad-psgd", 70, false)]
    public void After_an_outage_a_worker_fails_only_in_its_first_minute(string method, int seconds, bool fails)
    {
        using RelayedFleet fleet = NewFleet(2, method);
        fleet.Steps = 600;
        fleet.Partitions.Add(new(0, 0, TimeSpan.Zero, TimeSpan.FromSeconds(seconds)));
        PollingWorker first = Start(fleet, 0, Right);
        PollingWorker second = Start(fleet, 1, Wrong);
        RunToEnd(fleet);

        Assert.Equal((null, fails), (first.Error, second.Error is not null));
        Assert.Equal((0, 0), (first.Weights[1], second.Weights[0]));
        Assert.Equal(2, fleet.Logs.Of(nameof(LogMessages.PeerIsInOtherRun)).Length);
    }

    [Theory]
    [InlineData("sparse", 2.0, @"lr_factor \(2 instead of the default\)")]
    [InlineData("ad-psgd", null, "method sparse.* ad-psgd")]
    public void The_engine_compares_its_own_settings_without_an_adapter(string method, double? factor, string difference)
    {
        using RelayedFleet fleet = NewFleet(2);
        fleet.Start(0);
        PollingWorker other = fleet.Start(1, options => options with { Method = method, LearningRateFactor = factor });

        AssertOnlyFailure(fleet, other);
        Assert.Matches(difference, other.Error);
    }

    [Theory]
    [MemberData(nameof(MethodsWithAndWithoutToken))]
    public void Workers_with_another_batch_and_rate_or_without_fingerprints_train_one_model(string method, bool hasToken)
    {
        using RelayedFleet fleet = NewFleet(3, method, hasToken);
        Start(fleet, 0, Right);
        Start(fleet, 1, 2 * Right, batch: 16);
        fleet.Start(2);

        AssertOneModel(fleet);
    }

    [Fact]
    public void Two_workers_are_compared_although_the_first_one_accepts_both()
    {
        using RelayedFleet fleet = NewFleet(3);
        fleet.Start(0);
        Start(fleet, 1, Right);
        fleet.Cluster.Run(3 * PollingWorker.StepTime);

        AssertOnlyFailure(fleet, Start(fleet, 2, Wrong));
    }

    [Fact]
    public void The_higher_rank_fails_although_a_worker_with_another_batch_has_taken_over_its_fingerprints()
    {
        using RelayedFleet fleet = NewFleet(3);
        fleet.Steps = 300;
        PollingWorker wrong = Start(fleet, 2, Wrong);
        fleet.RunUntil(() => wrong.StepsTaken > 10);
        PollingWorker excused = Start(fleet, 0, Right, batch: 16);
        fleet.RunUntil(() => excused.StepsTaken > 70);
        PollingWorker right = Start(fleet, 1, Right);
        RunToEnd(fleet);

        Assert.NotNull(right.Joined?.Peer);
        Assert.Equal([wrong], fleet.Workers.Where(worker => worker.Error is not null));
    }

    [Theory]
    [MemberData(nameof(MethodsWithAndWithoutToken))]
    public void Without_the_check_on_one_side_both_warn_and_train_one_model(string method, bool hasToken)
    {
        using RelayedFleet fleet = NewFleet(2, method, hasToken);
        Start(fleet, 0, Right);
        fleet.Policies = fleet.Policies with { ExperimentCheck = false };
        Start(fleet, 1, Wrong);

        AssertOneModel(fleet);
        Assert.Equal(2, fleet.Logs.Of(nameof(LogMessages.PeerHasOtherSettings)).Length);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_checkpoint_redefines_the_run_only_if_no_peer_is_live(bool hasToken)
    {
        const float lowered = Right / 2;
        using var folder = new TemporaryFolder();
        using RelayedFleet fleet = NewFleet(3, "sparse", hasToken);
        fleet.Steps = 300;
        PollingWorker first = Start(fleet, 0, Right);
        fleet.RunUntil(() => first.StepsTaken > 100);
        DpwaCheckpoint.Save(folder["checkpoint"], first.Dpwa);
        fleet.LoseAll();

        PollingWorker resumed = Start(fleet, 1, lowered);
        DpwaCheckpoint.Load(folder["checkpoint"], resumed.Dpwa);
        fleet.RunUntil(() => resumed.StepsTaken > 30);
        Assert.Single(fleet.Logs.Of(nameof(LogMessages.ContinuesOtherExperiment)));

        PollingWorker outdated = Start(fleet, 0, Right);
        DpwaCheckpoint.Load(folder["checkpoint"], outdated.Dpwa);
        PollingWorker updated = Start(fleet, 2, lowered);
        RunToEnd(fleet);

        Assert.Contains("(0.1 instead of 0.05)", outdated.Error);
        Assert.Equal((null, null), (resumed.Error, updated.Error));
        Assert.True(resumed.Weights[2] > 0);
    }

    [Theory]
    [InlineData(1.1f, 1, true)]
    [InlineData(1.1f, 2, false)]
    [InlineData(1.0101f, 1, false)]
    public void Both_sides_reach_the_same_verdict_on_frozen_weights(float other, int training, bool areIncompatible)
    {
        Fingerprint[] first = [new(FingerprintKind.FrozenWeights, "base", [1])];
        Fingerprint[] second = [new(FingerprintKind.FrozenWeights, "base", [other])];

        Assert.Equal(areIncompatible, new ExperimentDifferences(first, second).AreIncompatible(training, acceptsOtherData: true));
        Assert.Equal(areIncompatible, new ExperimentDifferences(second, first).AreIncompatible(training, acceptsOtherData: true));
    }

    [Theory]
    [InlineData(64, 4, 1.01f, true)]
    [InlineData(72, 3, 1.125f, false)]
    [InlineData(128, 4, 4f, false)]
    [InlineData(128, 4, 4.1f, true)]
    [InlineData(128, 4, 0.25f, false)]
    [InlineData(64, 1, 8f, false)]
    [InlineData(64, 1, 10f, true)]
    [InlineData(128, 4, 0f, true)]
    public void A_rate_or_a_decay_may_differ_by_twice_the_ratio_of_the_batches(int samples, int batches, float factor, bool isOther)
    {
        var usualBatch = new Fingerprint(FingerprintKind.Batch, "batch", [64, 4]);
        var otherBatch = new Fingerprint(FingerprintKind.Batch, "batch", [samples, batches]);
        foreach (FingerprintKind kind in new[] { FingerprintKind.LearningRate, FingerprintKind.WeightDecay })
        {
            Fingerprint[] first = [usualBatch, new(kind, "default", [0.1f]), new(kind, "by group", [0.1f])];
            Fingerprint[] second = [otherBatch, new(kind, "default", [0.1001f]), new(kind, "by group", [0.1f * factor])];

            Assert.Equal(isOther, new ExperimentDifferences(first, second).AreIncompatible(training: 1, acceptsOtherData: true));
            Assert.Equal(isOther, new ExperimentDifferences(second, first).AreIncompatible(training: 1, acceptsOtherData: true));
        }
    }

    /// <summary>With a token, all workers are behind NAT, and meet through the relay.</summary>
    private static RelayedFleet NewFleet(int workers, string method = "sparse", bool hasToken = false) =>
        new(workers, method, isBehindNat: hasToken) { HasToken = hasToken, Steps = 100 };

    private static PollingWorker Start(RelayedFleet fleet, int rank, float rate, int batch = 8)
    {
        PollingWorker worker = fleet.Start(rank);
        worker.Dpwa.Worker.Program.SetFingerprints(
            [new Fingerprint(FingerprintKind.LearningRate, "rate", [rate]), new Fingerprint(FingerprintKind.Batch, "batch", [batch])]);
        return worker;
    }

    /// <summary>Runs until all have ended. The process of a worker that fails exits without a goodbye.</summary>
    private static void RunToEnd(RelayedFleet fleet)
    {
        List<PollingWorker> running = [.. fleet.Workers.DistinctBy(worker => worker.Rank).Select(NewestOfRank)];
        while (running.Count > 0)
        {
            fleet.RunUntil(() => running.Exists(worker => worker.HasEnded));
            foreach (PollingWorker failed in running.Where(worker => worker.Error is not null))
                fleet.Cluster.Kill(failed.Rank);
            running.RemoveAll(worker => worker.HasEnded);
        }

        PollingWorker NewestOfRank(PollingWorker one) => fleet.Workers.Last(worker => worker.Rank == one.Rank);
    }

    private static void AssertOnlyFailure(RelayedFleet fleet, PollingWorker rejected)
    {
        RunToEnd(fleet);

        Assert.Equal([rejected.Name], fleet.Workers.Where(worker => worker.Error is not null).Select(worker => worker.Name));
        PollingWorker saver = Assert.Single(fleet.Workers, worker => worker.Result is { Saves: true });
        Assert.Equal(RunOutcome.Completed, saver.Result!.Summary.Outcome);
        Assert.All(saver.Weights.Chunk(fleet.RelayIndex).SkipLast(1), weights => Assert.Equal(0, weights[rejected.Rank]));
    }

    private static void AssertOneModel(RelayedFleet fleet)
    {
        RunToEnd(fleet);

        PollingWorker saver = Assert.Single(fleet.Workers, worker => worker.Result!.Saves);
        Assert.All(saver.Result!.Summary.Workers, worker => Assert.Equal(Contribution.Merged, worker.Contribution));
        Assert.All(fleet.Workers, worker => Assert.InRange(worker.StepsTaken, 0.7 * fleet.Steps, 1.3 * fleet.Steps));
    }
}
