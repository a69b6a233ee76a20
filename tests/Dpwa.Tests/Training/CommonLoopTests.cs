using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Training;

/// <summary>The ledger drives the loops of all workers, and they have one end.</summary>
public class CommonLoopTests
{
    [Fact]
    public void One_worker_reads_every_sample_once_in_each_epoch()
    {
        using var training = new Scenario(1);
        List<int[]> batches = [];
        training.StartLoop(training[0], dpwa => dpwa.Batches(samples: 10, batchSize: 4, epochs: 2), batches.Add);
        training.RunLoops();
        Assert.Equal([4, 4, 2, 4, 4, 2], batches.Select(batch => batch.Length));
        int[][] epochs = [.. batches.SelectMany(batch => batch).Chunk(10)];
        Assert.All(epochs, epoch => Assert.Equal(Enumerable.Range(0, 10), epoch.Order()));
        Assert.NotEqual(epochs[0], epochs[1]);
        Assert.True(training[0].Merged!.Saves);
    }

    [Fact]
    public void With_a_straggler_all_workers_finish_together_with_one_model_at_their_mean_speed()
    {
        const int steps = 300;
        using var training = new Scenario(3);
        training[2].Slowdown = 5;
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(steps)));
        training.RunLoops();

        Assert.InRange(training.Workers.Sum(worker => worker.Step), 3 * steps, 3 * steps * 102 / 100);

        // The mean speed gives 1.36. The steps that are taken twice add 2 %, and the last step of the slow worker 1 %.
        Assert.InRange(training.Cluster.Now / (steps * Scenario.StepTime), 1.36, 1.41);
        TimeSpan[] ends = [.. training.Workers.Select(worker => worker.EndedAt)];

        // The slow worker ends its step, which may have begun just before the news of the last sample arrived.
        Assert.InRange(ends.Max() - ends.Min(), TimeSpan.Zero, (5 + 2) * Scenario.StepTime);
        Assert.All(training.Workers, worker => Assert.Equal(training[0].Weights, worker.Weights));
        Assert.Equal([true, false, false], training.Workers.Select(worker => worker.Merged!.Saves));
        Assert.Empty(training.Warnings);
    }

    [Theory]
    [InlineData(1.0, 1.0, 1.0)]
    [InlineData(1.0, 1.1)]
    [InlineData(1.0, 5.0)]
    public void Equal_workers_or_two_read_every_sample_and_hardly_any_twice(params double[] slowdowns)
    {
        int[] read = ReadOneEpoch(slowdowns);
        Assert.Equal(1200, read.Distinct().Count());
        Assert.InRange(read.Length, 1200, 1212);
    }

    [Theory]
    [InlineData(1.0, 1.0, 5.0)]
    [InlineData(5.0, 1.0, 1.5, 1.0, 3.0, 1.0)]
    public void Fast_workers_split_the_remaining_samples_of_stragglers(params double[] slowdowns) =>
        Assert.Equal(1200, ReadOneEpoch(slowdowns).Distinct().Count());

    [Fact]
    public void A_restarted_worker_resumes_at_its_peers_progress()
    {
        using var training = new Scenario(2);
        List<int> read = [];
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, Epoch, read.AddRange));
        training.Cluster.After(100 * Scenario.StepTime, () => training.Cluster.Kill(1));
        training.StartLoop(training[1], Epoch, read.AddRange, after: 150);
        training.RunLoops();

        Assert.InRange(training[1].Step, 270, 280);
        Assert.Equal(600, read.Distinct().Count());
        Assert.InRange(read.Count, 600, 610);
        Assert.Equal(training[0].Weights, training[1].Weights);

        static IEnumerable<int[]> Epoch(DpwaConnection dpwa) => dpwa.Batches(samples: 600, batchSize: 1, epochs: 1);
    }

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("dpwa")]
    [InlineData("gosgd")]
    public void Any_worker_can_end_the_training_for_all(string method)
    {
        using var training = new Scenario(8) { Options = GossipMethods.Options(method) };
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(10_000)));
        training.Cluster.After(50 * Scenario.StepTime, () => training[5].Dpwa.Stop("the loss has stopped falling"));
        training.RunLoops();

        Assert.All(training.Workers, worker => Assert.InRange(worker.Step, 45, 56));
        Assert.All(training.Workers, worker => Assert.Equal(training[0].Weights, worker.Weights));
        LogEntry[] stops = training.Logged(nameof(LogMessages.RunWasStopped), ("Worker", "w6"), ("Reason", "the loss has stopped falling"));
        Assert.Equal(7, stops.Length);
        Assert.All(training.Workers, worker => Assert.Equal(RunOutcome.Stopped, worker.Merged!.Summary.Outcome));
        Assert.All(training.Workers, worker => Assert.False(worker.Dpwa.IsEnding));
    }

    [Fact]
    public void A_stop_request_does_not_affect_the_next_training()
    {
        using var training = new Scenario(4);
        training[3].Slowdown = 3;
        foreach (int goal in new[] { 50, 100, 150 })
        {
            Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(goal)));
            training.RunLoops();
            Assert.All(training.Workers, worker => Assert.Equal(4 * goal, worker.Merged!.Summary.SamplesRead));
            Assert.InRange(training.Workers.Sum(worker => worker.Step), 4 * goal, 5 * goal);
            Assert.All(training.Workers, worker => Assert.Equal(3, worker.Merged!.Merged));
        }
    }

    [Theory]
    [InlineData("ad-psgd")]
    [InlineData("sparse")]
    [InlineData("gosgd")]
    public void The_complete_model_of_the_last_plan_does_not_outrank_a_peer_that_is_far_into_the_next(string method)
    {
        using var training = new Scenario(2) { Options = new DpwaOptions { Method = method } };
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();

        training.StartLoop(training[1], dpwa => dpwa.Steps(300));
        training.RunUntil(() => training[1].Step > 300);
        training.StartLoop(training[0], dpwa => dpwa.Steps(300));
        training.RunLoops();

        Assert.Equal(["w2", null], training.Workers.Select(worker => worker.Decisions.StateTransferSource));
    }

    [Fact]
    public void A_new_process_begins_its_own_training_beside_one_that_has_ended()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();
        training.Cluster.Kill(1);
        training[1].Results.Clear();
        training.StartLoop(training[1], dpwa => dpwa.Steps(30), after: 1);
        training.RunLoops();
        // It takes the steps of its peer too, which never comes.
        Assert.Equal(60, training[1].Step);
    }

    [Fact]
    public void The_merge_waits_for_a_worker_that_is_in_a_long_evaluation_and_names_it()
    {
        using var training = new Scenario(2);
        training.StartLoop(training[0], dpwa => dpwa.Steps(100));
        training.StartLoop(training[1], dpwa => dpwa.Steps(100), step => training[1].Slowdown = step < 80 ? 1 : 3000);
        training.RunLoops();
        Assert.Equal(training[0].Weights, training[1].Weights);
        Assert.Single(training[0].Logs.Of(nameof(LogMessages.MergeWaits), ("Worker", "w2")));
    }

    [Fact]
    public void A_worker_that_is_done_early_keeps_exchanging_and_warns()
    {
        using var training = new Scenario(2) { MergeWait = TimeSpan.FromMinutes(5) };
        training[1].Slowdown = 3;
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, _ => Enumerable.Range(0, 300)));
        training.RunLoops();
        Assert.InRange(training[1].Count(UpdateOutcome.Averaged, from: 110), 185, 190);
        Assert.Single(training[0].Logs.Of(nameof(LogMessages.EndedApart)));
        Assert.Empty(training[1].Logs.Of(nameof(LogMessages.EndedApart)));
    }

    [Fact]
    public void A_loop_that_never_steps_throws_and_an_already_completed_loop_warns()
    {
        using var training = new Scenario(1);
        training.StartLoop(training[0], dpwa => dpwa.Steps(5));
        training.RunLoops();
        DpwaConnection dpwa = training[0].Dpwa;
        Assert.Empty(dpwa.Steps(5));
        Assert.Single(training.Logged(nameof(LogMessages.LoopIsEmpty)));
        InvalidOperationException endless = Assert.Throws<InvalidOperationException>(() => dpwa.Steps(6).Count());
        Assert.Contains("UpdateSend", endless.Message, StringComparison.Ordinal);
        Assert.Throws<ArgumentException>(() => dpwa.Batches(10, 1));
        Assert.Throws<ArgumentException>(() => dpwa.Batches(10, 1, epochs: 1, steps: 1));
    }

    private static int[] ReadOneEpoch(double[] slowdowns)
    {
        using var training = new Scenario(slowdowns.Length);
        List<int> read = [];
        foreach (ScenarioWorker worker in training.Workers)
        {
            worker.Slowdown = slowdowns[worker.Index];
            training.StartLoop(worker, dpwa => dpwa.Batches(samples: 1200, batchSize: 1, epochs: 1), read.AddRange);
        }

        training.RunLoops();
        return [.. read];
    }
}
