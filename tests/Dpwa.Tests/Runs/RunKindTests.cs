using Dpwa.Monitoring;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runs;

/// <summary>Tests what programs see of a run, through the public API and in virtual time.</summary>
public sealed class RunKindTests : IDisposable
{
    private const int Samples = 2400;

    private readonly TemporaryFolder _folder = new();
    private readonly List<int> _read = [];

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Workers_with_different_batch_sizes_and_seeds_read_every_sample_of_every_epoch()
    {
        using var training = new Scenario(3);
        foreach (ScenarioWorker worker in training.Workers)
            training.StartLoop(worker, dpwa => dpwa.Batches(Samples, 8 << worker.Index, epochs: 3, seed: worker.Index), _read.AddRange);
        training.RunLoops();

        Assert.Equal(Samples, _read.CountBy(sample => sample).Count(sample => sample.Value >= 3));
        RunSummary summary = training[0].Merged!.Summary;
        Assert.Equal((RunOutcome.Completed, 3 * Samples, 0), (summary.Outcome, summary.SamplesRead, summary.SamplesUnread));
        Assert.Equal(_read.Count - 3 * Samples, summary.SamplesReadTwice);
        Assert.Equal(training.Workers.Select(worker => (long)worker.Step << (3 + worker.Index)), summary.Workers.Select(w => w.Samples));
        Assert.All(training.Workers, worker => Assert.Equal(1, worker.Dpwa.Progress));
        Assert.Empty(training.Warnings);
    }

    [Fact]
    public void A_batch_peeked_before_the_loop_is_still_trained_on()
    {
        using var training = new Scenario(1);
        training.StartLoop(training[0], PeekAndTrain, _read.AddRange);
        training.RunLoops();

        Assert.Equal(Enumerable.Range(0, 80), _read.Order());

        static IEnumerable<int[]> PeekAndTrain(DpwaConnection dpwa) => dpwa.Batches(80, dpwa.Batches(80, 8, 1).First().Length, epochs: 1);
    }

    [Fact]
    public void A_trial_of_a_sweep_waits_for_a_worker_that_still_evaluates_the_one_before()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();

        training[1].Dpwa.Dispose();
        training.Connect(training[1]);
        training.StartLoop(training[1], dpwa => dpwa.Steps(20));
        training.Cluster.After(200 * Scenario.StepTime, () =>
        {
            training[0].Dpwa.Dispose();
            training.Connect(training[0]);
            training.StartLoop(training[0], dpwa => dpwa.Steps(20));
        });
        training.RunLoops();

        Assert.Equal(training[0].Weights, training[1].Weights);
        Assert.Single(training.Workers, worker => worker.Merged!.Saves);
    }

    [Fact]
    public void A_trial_in_which_a_worker_takes_no_step_still_counts_for_it()
    {
        using var training = new Scenario(2);
        for (int trial = 0; trial < 3; trial++)
        {
            foreach (ScenarioWorker worker in training.Workers)
                training.StartLoop(worker, dpwa => dpwa.Steps(20), after: trial == 1 ? 100 * worker.Index : 0);
            training.RunLoops();

            Assert.Equal(trial == 1, training[1].Merged!.Summary.Workers[1].Steps == 0);
            Assert.Equal(training[0].Weights, training[1].Weights);
            Array.ForEach(training.Workers, worker => worker.Dpwa.Dispose());
            Array.ForEach(training.Workers, worker => training.Connect(worker));
        }
    }

    [Fact]
    public void Local_datasets_of_different_sizes_are_fully_read_and_give_one_model()
    {
        using var training = new Scenario(2);
        List<int> small = [];
        List<double> schedule = [];
        training.StartLoop(training[0], dpwa => dpwa.Batches(80, 8, epochs: 1, divideData: false), small.AddRange);
        training.StartLoop(training[1], dpwa => dpwa.Batches(800, 8, epochs: 1, divideData: false), batch =>
        {
            _read.AddRange(batch);
            schedule.Add(training[0].Dpwa.Progress ?? 0);
        });
        training.RunLoops();

        Assert.Equal((80, 800), (small.Distinct().Count(), _read.Distinct().Count()));
        Assert.Equal(0.5, schedule[50], 0.03);
        Assert.Equal(training[0].Weights, training[1].Weights);
        Assert.Equal((RunOutcome.Completed, 880), (training[0].Merged!.Summary.Outcome, training[0].Merged!.Summary.SamplesRead));
    }

    [Fact]
    public void A_dead_workers_local_data_are_reported_as_unread()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Batches(1600, 8, epochs: 1, divideData: false)));
        training.Cluster.After(50 * Scenario.StepTime, () => training.Cluster.Kill(1));
        training.RunLoops();

        Assert.Equal(RunOutcome.Incomplete, training[0].Merged!.Summary.Outcome);
        Assert.InRange(training[0].Merged!.Summary.SamplesUnread!.Value, 1200, 1224);
        string headline = training[0].Merged!.Summary.Headline;
        Assert.Contains(training.Warnings, line => line.Is(nameof(LogMessages.RunEndedShort), ("Summary", headline)));
    }

    [Fact]
    public void The_shard_of_a_late_worker_is_read()
    {
        using var training = new Scenario(2);
        training.StartLoop(training[0], OneEpoch, _read.AddRange);
        training.StartLoop(training[1], OneEpoch, _read.AddRange, after: 90);
        training.RunLoops();

        Assert.Equal(Samples, _read.Distinct().Count());
        Assert.InRange(_read.Count, Samples, 1.05 * Samples);
    }

    [Fact]
    public void A_worker_that_finishes_early_does_not_end_the_run_and_gets_its_model()
    {
        using var training = new Scenario(2);
        training.StartLoop(training[0], dpwa => OneEpoch(dpwa).Take(10), _read.AddRange);
        training.StartLoop(training[1], OneEpoch, _read.AddRange);
        training[1].Slowdown = 3;
        training.RunLoops();

        Assert.Equal(Samples, _read.Distinct().Count());
        Assert.Equal(training[0].Weights, training[1].Weights);
        Assert.Equal(RunOutcome.Completed, training[0].Merged!.Summary.Outcome);
    }

    [Fact]
    public void If_all_finish_early_the_summary_says_how_much_is_missing()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => OneEpoch(dpwa).Take(30)));
        training.RunLoops();

        Assert.Equal(
            """
            The run ended at 20 % of the planned training, because all remaining workers left their training loops or were shut down.
              Worker  Updates  Samples  Share   Idle    Sent  Contribution
              w1           30      240   50 %  0.0 s  0.1 MB  included
              w2           30      240   50 %  0.0 s  0.1 MB  included
              Samples: 480 of 2,400 read, 1,920 unread, 0 read twice
              Training loss: 1 in the last steps
              Time: 3.0 s, of which the start-up took 0.0 s, and the final merge took 0.0 s
              2.0 × the samples per second of the fastest worker
              w1 had the unfinished model at the end
            """.ReplaceLineEndings("\n"),
            $"{training[0].Merged!.Summary}");
        Assert.Equal(
            training[0].Merged!.Summary.Headline,
            Assert.Single(training[0].Logs.Warnings).AssertIs(nameof(LogMessages.RunEndedShort))["Summary"]);
    }

    [Fact]
    public void Relative_size_counts_live_and_dead_workers_but_not_those_that_never_joined()
    {
        using var training = new Scenario(4) { Ranks = [1, 4, 7, 100] };
        Array.ForEach(training.Workers[..3], worker => training.StartLoop(worker, dpwa => dpwa.Steps(100)));
        training.Cluster.After(20 * Scenario.StepTime, () => training.Cluster.Kill(2));
        training.RunLoops();

        Assert.Equal((0.25, 1), (training[0].Dpwa.RelativeSize, training[1].Dpwa.RelativeSize));
        Assert.Matches(@"Ranks.*\n  w1 +1 .*\n  w2 +4 .*\n  w3 +7 .*\n  w4 never joined", training[0].Merged!.Summary.ToString());
    }

    [Fact]
    public void A_resumed_worker_knows_its_relative_size_before_it_meets_a_peer()
    {
        string checkpoint = Path.Combine(_folder.Location, "checkpoint");
        SaveAfterSomeSteps(checkpoint, seed: 1, steps: 20, ranks: [2, 3, 1]);
        using var training = new Scenario(3) { Ranks = [8, 3, 1] };
        training.Connect(training[0]);
        Assert.Equal(1, training[0].Dpwa.RelativeSize);

        DpwaCheckpoint.Load(checkpoint, training[0].Dpwa);

        Assert.Equal(2, training[0].Dpwa.RelativeSize);
    }

    [Fact]
    public void A_peer_with_another_model_is_not_waited_for()
    {
        using var mesh = Support.VirtualMesh.Published([[1], [1, 2]]);
        mesh.Step(0, [1]);
        TimeSpan began = mesh.Cluster.Now;

        Assert.True(mesh.Workers[0].FinalMerge([1], 1, TimeSpan.FromMinutes(10)).Saves);

        Assert.InRange(mesh.Cluster.Now - began, TimeSpan.Zero, TimeSpan.FromSeconds(1));
    }

    [Fact]
    public void A_worker_that_wakes_up_shortly_before_the_end_does_not_set_the_model_back()
    {
        using var training = new Scenario(2);
        float[] before = [];
        training.StartLoop(training[0], dpwa => dpwa.Steps(300), step =>
        {
            if (step == 280)
                (before, training[0].Rate, training[1].Rate) = (training[0].Weights, 0, 0);
        });
        training.StartLoop(training[1], dpwa => dpwa.Steps(300), _ => training[1].Slowdown = training[1].Step == 10 ? 560 : 1);
        training.Cluster.After(11 * Scenario.StepTime, () => training.Cluster.Freeze(1, true));
        training.Cluster.After(569 * Scenario.StepTime, () => training.Cluster.Freeze(1, false));
        training.RunLoops();

        Assert.All(training.Workers, worker => Assert.Equal(before, worker.Weights, (a, b) => Math.Abs(a - b) < 1e-3));
        Assert.Single(training[1].Logs.Of(nameof(LogMessages.WeightsWereStale)));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(5)]
    public void A_run_resumes_with_another_world_size(int workers)
    {
        string checkpoint = Path.Combine(_folder.Location, "checkpoint");
        SaveAfterSomeSteps(checkpoint, seed: 1, steps: 40);
        int before = _read.Count;

        using var resumed = new Scenario(workers);
        foreach (ScenarioWorker worker in resumed.Workers)
        {
            resumed.Connect(worker);
            DpwaCheckpoint.Load(checkpoint, worker.Dpwa);
            resumed.StartLoop(worker, OneEpoch, _read.AddRange);
        }

        resumed.RunLoops();

        Assert.Equal(Samples, _read.Distinct().Count());
        Assert.InRange(_read.Count - before, Samples - before, 1.3 * (Samples - before));
    }

    [Fact]
    public void Checkpoints_of_two_experiments_never_mix()
    {
        using var training = new Scenario(2);
        foreach (ScenarioWorker worker in training.Workers)
        {
            string checkpoint = Path.Combine(_folder.Location, $"experiment{worker.Index}");
            SaveAfterSomeSteps(checkpoint, seed: worker.Index, steps: 20, startsAfter: 1 + worker.Index);
            training.Connect(worker);
            DpwaCheckpoint.Load(checkpoint, worker.Dpwa);
        }

        training.Train(30);

        Assert.All(training.Workers, worker => Assert.Equal(0, worker.Count(UpdateOutcome.Averaged)));
        Assert.All(training.Workers, worker => Assert.Contains("resumed", DifferencesOf(worker), StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_worker_that_returns_after_the_end_exits_if_it_finds_the_result_and_warns_otherwise(bool hasSameHome)
    {
        using var training = new Scenario(2);
        training.Cluster.Store = hasSameHome ? new(_folder.Location) : null;
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(100)));
        training.Cluster.After(20 * Scenario.StepTime, () => training.Cluster.Kill(1));
        training.RunLoops();
        training[0].Dpwa.Dispose();

        training[1].Results.Clear();
        training.Connect(training[1], isRestarted: true);
        training.StartLoop(training[1], dpwa => dpwa.Steps(100));
        training.RunLoops();

        RecordingLogs logs = training[1].Logs;
        Assert.Single(hasSameHome ? logs.Of(nameof(LogMessages.RunHasEnded), ("Saver", "w1")) : logs.Of(nameof(LogMessages.NoPeerYet)));
        Assert.Equal((hasSameHome ? 0 : 200, hasSameHome), (training[1].Step, training[1].HasMissedEnd));
        Assert.Equal(!hasSameHome, training[1].Merged is { Saves: true });
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_restarted_worker_warns_only_if_no_peer_appears_within_a_minute(bool peerReturns)
    {
        using var training = new Scenario(2);
        int steps = (int)(TimeSpan.FromSeconds(90) / Scenario.StepTime);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(steps)));
        training.Cluster.After(20 * Scenario.StepTime, () => training.Cluster.Kill(0));
        training.Cluster.After(20 * Scenario.StepTime, () => training.Cluster.Kill(1));
        training.RunLoops();

        Restart(training[1]);
        if (peerReturns)
            training.Cluster.After(TimeSpan.FromSeconds(20), () => Restart(training[0]));
        training.RunLoops();

        Assert.Single(training[1].Logs.Of(nameof(LogMessages.NoPeerYet)));
        Assert.Equal(peerReturns ? 0 : 1, training[1].Logs.Of(nameof(LogMessages.TrainsOnAlone)).Length);
        Assert.Equal(peerReturns ? 1 : 0, training[1].Logs.Of(nameof(LogMessages.NoLongerAlone)).Length);

        void Restart(ScenarioWorker worker)
        {
            training.Connect(worker, isRestarted: true);
            training.StartLoop(worker, dpwa => dpwa.Steps(steps));
        }
    }

    [Fact]
    public void A_peer_that_returns_after_a_warning_is_reported_once()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(200)));
        training.Cluster.After(20 * Scenario.StepTime, () => training.Cluster.Kill(1));
        training.Cluster.After(60 * Scenario.StepTime, () =>
        {
            training.Connect(training[1], isRestarted: true);
            training.StartLoop(training[1], dpwa => dpwa.Steps(200));
        });
        training.RunLoops();

        Assert.Single(training[0].Logs.Of(nameof(LogMessages.PeerFailed), ("Peer", "w2")));
        Assert.Single(training[0].Logs.Of(nameof(LogMessages.PeerRecovered), ("Peer", "w2")));
        Assert.Empty(training[1].Logs.Of(nameof(LogMessages.PeerRecovered)));
    }

    private static IEnumerable<int[]> OneEpoch(DpwaConnection dpwa) => dpwa.Batches(Samples, 8, epochs: 1);

    /// <summary>Trains on three workers, and saves a checkpoint of the first.</summary>
    private void SaveAfterSomeSteps(string checkpoint, int seed, int steps, double startsAfter = 0, int[]? ranks = null)
    {
        using var first = new Scenario(3) { Seed = seed, Ranks = ranks };
        Array.ForEach(first.Workers, worker => first.StartLoop(worker, OneEpoch, _read.AddRange, startsAfter));
        while (first[0].Step < steps)
            first.Cluster.RunNext();
        DpwaCheckpoint.Save(checkpoint, first[0].Dpwa);
        Array.ForEach(first.Workers, worker => first.Cluster.Kill(worker.Index));
    }

    private static string DifferencesOf(ScenarioWorker worker) =>
        string.Join('\n', worker.Logs.Of(nameof(LogMessages.PeerIsInOtherRun)).Select(line => line["Difference"]));
}
