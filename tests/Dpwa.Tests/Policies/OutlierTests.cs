using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Policies;

/// <summary>
/// A damaged or diverging model must not spoil the others, and healthy workers must never stay apart, however they train.
/// </summary>
public class OutlierTests
{
    private static readonly string[] Ways =
    [
        "steadily", "with Adam", "with a warm-up", "10 times faster after a while", "in cycles", "by label", "with a slow worker",
        "with a restarted worker", "with fresh weights", "with a paused worker", "with a second loss", "with gradient accumulation",
    ];

    public static TheoryData<string, int> Healthy => new(from way in Ways from workers in new[] { 2, 8 } select (way, workers));

    public static TheoryData<int, int, ElementType> LastBatches => new(
        from cluster in new (int Workers, int Bad)[] { (2, 0), (2, 1), (4, 0), (4, 3), (5, 1) }
        from type in new[] { ElementType.Float32, ElementType.BFloat16 }
        select (cluster.Workers, cluster.Bad, type));

    [Theory]
    [Slow]
    [MemberData(nameof(Healthy))]
    public void Healthy_workers_never_reject_each_other(string way, int workers)
    {
        using var training = new Scenario(workers)
        {
            UsesAdam = way is "with Adam" or "with a second loss" or "with gradient accumulation",
            ByLabel = way is "by label" or "with a second loss",
            Options = new() { Bootstrap = way == "with fresh weights" ? BootstrapSource.None : BootstrapSource.Peer },
        };
        double rate = training[0].Rate;
        training[0].Slowdown = way == "with a slow worker" ? 10 : 1;
        training.Train(40, Schedule);
        training.Cluster.Freeze(0, way == "with a paused worker");
        training.Train(160, Schedule, only: way == "with a paused worker" ? [.. Enumerable.Range(1, workers - 1)] : null);
        training.Cluster.Freeze(0, frozen: false);
        if (way is "with a restarted worker" or "with fresh weights")
        {
            training.Cluster.Kill(0);
            training[0].Initialize(seed: 1000);
            training.Connect(training[0]);
        }

        training.Train(200, Schedule);
        Assert.All(training.Merge(), merge => Assert.Empty(merge.Missing));
        AssertNoOutlierIsLogged(training);
        Assert.Empty(training.Logged(nameof(LogMessages.AveragingIsUndone)));

        void Schedule(ScenarioWorker worker)
        {
            worker.LossScale = way == "with a second loss" && worker.Step < 200 ? 0.01 : 1;
            worker.Rate = rate * way switch
            {
                "with a warm-up" => Math.Min(1, (worker.Step + 1) / 100.0),
                "10 times faster after a while" => worker.Step < 200 ? 1 : 10,
                "in cycles" => 1 + Math.Cos(Math.PI * (worker.Step % 50) / 50),
                "with gradient accumulation" => worker.Step % 16 == 15 ? 1 : 0,
                _ => 1,
            };
        }
    }

    [Theory]
    [MemberData(nameof(Scenario.Types), MemberType = typeof(Scenario))]
    public void A_rejection_shows_in_the_status_and_in_the_log_until_the_peer_is_back(ElementType type)
    {
        using var training = new Scenario(2) { Type = type };
        training.Train(100);
        double before = training[0].Accuracy;
        training[1].Weights = [.. training[1].Weights.Select(weight => -5 * weight)];
        training.Train(3, worker => worker.Rate = 0);
        Assert.Equal(["w2"], training[0].Decisions.RejectedPeers);
        Assert.Contains("w2", Assert.Single(training.Warnings).AssertIs(nameof(LogMessages.PeerRejected))["Why"], StringComparison.Ordinal);

        training.Train(20);
        Assert.Empty(training[0].Decisions.RejectedPeers);
        Assert.Single(training[0].Logs.Of(nameof(LogMessages.PeerAccepted), ("Peer", "w2")));
        Assert.InRange(training.WorstAccuracy, before - 0.02, 1);
    }

    [Fact]
    public void A_persistent_outlier_is_advised_to_restart()
    {
        using var training = new Scenario(2);
        training.Train(100);
        float[] huge = [.. training[1].Weights.Select(weight => 100 * weight)];
        training.Train(200, worker => worker.Weights = worker.Index == 1 ? huge : worker.Weights);
        Assert.Single(training[1].Logs.Of(nameof(LogMessages.OwnModelIsRejected)));
        Assert.Equal(["w2"], training[0].Decisions.RejectedPeers);
        Assert.InRange(training[0].Accuracy, 0.7, 1);
    }

    /// <summary>The outlier averages with its peers for a long time. Then its model is no longer huge, but still wrong.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(3)]
    public void A_worker_never_copies_the_model_that_it_rejects(int bad)
    {
        using var training = new Scenario(4);
        training.Train(100);
        double before = training.WorstAccuracy;
        float[] healthy = [.. training[bad].Weights];
        training.Train(250, worker => Spoil(worker, factor: 100));
        training.Train(10, worker => Spoil(worker, factor: 2));
        Assert.Empty(training.Logged(nameof(LogMessages.WeightsWereStale)));
        Assert.All(training.Workers.Where(worker => worker.Index != bad), worker => Assert.InRange(worker.Accuracy, before - 0.02, 1));

        training.Train(30);
        Assert.InRange(training.WorstAccuracy, before - 0.02, 1);

        void Spoil(ScenarioWorker worker, float factor)
        {
            if (worker.Index == bad)
                worker.Weights = [.. healthy.Select((weight, i) => weight + factor * healthy[^(i + 1)])];
        }
    }

    [Fact]
    public void A_rejected_worker_does_not_delay_the_end_of_the_run()
    {
        using var training = new Scenario(4);
        float[]? huge = null;
        foreach (ScenarioWorker worker in training.Workers)
            training.StartLoop(worker, dpwa => dpwa.Steps(300), _ => Spoil(worker));
        training.RunLoops();
        Assert.NotEmpty(training.Logged(nameof(LogMessages.PeerRejected)));

        // It may end earlier, because the others must read again what only the rejected model contains.
        Assert.InRange(training[3].EndedAt, TimeSpan.Zero, training[0].EndedAt + 10 * Scenario.StepTime);

        void Spoil(ScenarioWorker worker)
        {
            if (worker.Index == 3 && worker.Step >= 100)
                worker.Weights = huge ??= [.. worker.Weights.Select(weight => 100 * weight)];
        }
    }

    [Fact]
    public void Disabling_the_filter_admits_an_outlier()
    {
        using var training = new Scenario(2) { Options = new() { Policies = new() { OutlierFilter = false } } };
        training.Train(100);
        float own = training[0].Weights[0];
        training[1].Weights = [.. training[1].Weights.Select(_ => 1000f)];
        training.Train(5, worker => worker.Rate = 0);
        Assert.Equal((own + 1000) / 2, training[0].Weights[0], 0.1);
        Assert.Empty(training.Warnings);
    }

    /// <summary>Each of its steps takes one worker far away, although its model is not large.</summary>
    [Fact]
    public void A_persistent_outlier_is_eventually_tolerated()
    {
        using var training = new Scenario(2);
        training.Train(100);
        float[] offset = [.. training[1].Weights.Select(weight => 0.6f * weight)];
        training.Train(100, worker => worker.Weights = worker.Index == 0 ? worker.Weights : Away(worker));
        Assert.Single(training.Logged(nameof(LogMessages.PeerRejected)));
        Assert.Single(training.Logged(nameof(LogMessages.OutlierTolerated)));
        Assert.Equal(0, training[0].Count(UpdateOutcome.Rejected, from: 160));

        float[] Away(ScenarioWorker worker) => [.. training[0].Weights.Zip(offset, (weight, more) => weight + more)];
    }

    [Fact]
    public void One_side_of_a_long_partition_copies_the_other_and_neither_is_an_outlier()
    {
        using var training = new Scenario(4) { ByLabel = true, Network = Scenario.Partition(0, 1, from: 30, to: 600) };
        training.Train(1000);
        AssertNoOutlierIsLogged(training);
        Assert.Equal(2, training.Logged(nameof(LogMessages.StepsDiscarded)).Length);
        Assert.Empty(training.Logged(nameof(LogMessages.InitialWeightsDiscarded)));
        Assert.InRange(training.WorstAccuracy, 0.6, 1);
    }

    [Theory]
    [MemberData(nameof(LastBatches))]
    public void The_final_merge_leaves_out_an_outlier_and_gives_it_the_mean_of_the_others(int workers, int bad, ElementType type)
    {
        foreach (int stepsLeft in new[] { 1, 3 })
        {
            using var training = new Scenario(workers) { Type = type };
            training.Train(150);
            double before = training.WorstAccuracy;
            training.Train(stepsLeft, worker => worker.LossScale = worker.Index == bad && worker.Step == 150 ? 3000 : 1);
            MergeResult[] merges = training.Merge();
            Assert.All(merges, merge => Assert.Equal([$"w{bad + 1}"], merge.Missing));
            Assert.InRange(training.WorstAccuracy, before - 0.02, 1);
            Assert.All(training.Workers, worker => Assert.Equal(training[0].Weights, worker.Weights));
            Assert.All(merges, merge => Assert.Equal(Contribution.Outlier, merge.Summary.Workers[bad].Contribution));
            string warning = $"The final merge left out w{bad + 1}, whose weights were outliers.";
            Assert.Single(training.Logged(nameof(LogMessages.RunEndedShort), ("Summary", warning)));
        }
    }

    /// <summary>It moves by less than half of either norm, which only makes it an outlier because it reports the jump.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)]
    public void The_final_merge_leaves_out_a_worker_whose_last_step_has_jumped(int bad)
    {
        using var training = new Scenario(3);
        training.Train(150);
        float[] shrunk = [.. training[bad].Weights.Select(weight => 0.7f * weight)];
        training.Train(1, worker => worker.Weights = worker.Index == bad ? shrunk : worker.Weights);
        Assert.All(training.Merge(), merge => Assert.Equal([$"w{bad + 1}"], merge.Missing));
    }

    /// <summary>Whether it leads the merge depends on its id. Its jump is long over, and it has been rejected ever since.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void The_final_merge_leaves_out_a_worker_that_has_diverged_long_ago(int bad)
    {
        using var training = new Scenario(4);
        training.Train(100);
        float[] huge = [.. training[bad].Weights.Select(weight => 100 * weight)];
        training.Train(250, worker => worker.Weights = worker.Index == bad ? huge : worker.Weights);
        Assert.All(training.Merge(), merge => Assert.Equal([$"w{bad + 1}"], merge.Missing));
        Assert.InRange(training.WorstAccuracy, 0.7, 1);
    }

    [Fact]
    public void A_worker_that_has_trained_on_alone_is_not_an_outlier_in_the_final_merge()
    {
        using var training = new Scenario(2) { ByLabel = true, Network = Scenario.Partition(0, 0, from: 30, to: 500) };
        training.Train(30);
        training.Train(480, only: [1]);
        Assert.All(training.Merge(), merge =>
            Assert.Equal([Contribution.Stale, Contribution.Merged], merge.Summary.Workers.Select(worker => worker.Contribution)));
        Assert.Equal(training[1].Weights, training[0].Weights);
    }

    [Fact]
    public void Push_sum_averages_after_a_jump()
    {
        using var training = new Scenario(2) { Options = new() { Method = "gosgd" } };
        training.Train(100);
        training[1].Weights = [.. training[1].Weights.Select(weight => 5 * weight)];
        training.Train(50, worker => worker.Rate = 0);
        Assert.Equal(training[0].Weights[0], training[1].Weights[0], 1e-3);
    }

    private static void AssertNoOutlierIsLogged(Scenario training)
    {
        Assert.Empty(training.Logged(nameof(LogMessages.PeerRejected)));
        Assert.Empty(training.Logged(nameof(LogMessages.PeerAccepted)));
        Assert.Empty(training.Logged(nameof(LogMessages.MergeRejects)));
        Assert.Empty(training.Logged(nameof(LogMessages.MergeReplacesOutlier)));
        Assert.Empty(training.Logged(nameof(LogMessages.RunEndedShort)));
    }
}
