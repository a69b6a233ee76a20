using System.Globalization;
using System.Text.RegularExpressions;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Relays.Store;

/// <summary>Tests a relay that keeps the model, in virtual time.</summary>
public sealed class RelayStoreTests
{
    private const string Copied = nameof(LogMessages.CopiedModel), Resumes = nameof(LogMessages.ResumesFromRelay);

    private static readonly TimeSpan Interval = RelayedFleet.Interval;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void One_slow_download_and_the_broadcasts_give_exactly_the_anchor_of_a_worker(bool isBehindNat)
    {
        using var fleet = new RelayedFleet(workers: 3, isBehindNat: isBehindNat) { Length = 200_000 };
        PollingWorker[] workers = fleet.StartAll();
        foreach (PollingWorker worker in workers)
            fleet.Cluster.Network.SetRate(worker.Rank, 200_000);
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 0);
        fleet.Cluster.Run(5 * Interval);
        int downloads = fleet.Logs.Of(Copied).Length;

        Array.ForEach(workers, worker => worker.IsPaused = true);
        fleet.Cluster.Run(2 * Interval);

        KeptModel kept = fleet.ReadFile();
        Assert.Contains(workers, worker => AnchorOf(worker).SequenceEqual(kept.Weights));
        Assert.Equal(workers.Sum(worker => worker.StepsTaken), kept.Ledger.ContainedSteps);
        Assert.Equal(downloads, fleet.Logs.Of(Copied).Length);
        Assert.InRange(downloads, 1, 2);
    }

    [Theory]
    [InlineData(0.002)]
    [InlineData(0.16)]
    public void The_first_copy_of_the_relay_follows_the_training_without_another_download(double ping)
    {
        using var fleet = new RelayedFleet(workers: 3, ping: ping);
        PollingWorker[] workers = fleet.StartAll();

        fleet.RunUntil(() => workers[0].Dpwa.Progress > 0.5);

        Assert.Single(fleet.Logs.Of(Copied));
        Assert.InRange(fleet.ReadFile().Ledger.Coverage, 0.38, 0.52);
    }

    [Fact]
    public void The_relay_and_the_status_count_the_steps_of_the_program_instead_of_the_updates_of_all_workers()
    {
        using var fleet = new RelayedFleet(workers: 3) { Steps = 600 };
        PollingWorker[] workers = fleet.StartAll();
        fleet.RunUntil(() => workers[0].Dpwa.Progress > 0.5);
        Array.ForEach(workers, worker => worker.IsPaused = true);
        fleet.Cluster.Run(2 * Interval);

        long step = workers.Sum(worker => worker.StepsTaken) / 3;
        Match saved = Regex.Match(fleet.Logs.Of(nameof(LogMessages.SavedModel))[^1]["Model"], @"\(step (\d+) of 600\)$");
        Assert.InRange(long.Parse(saved.Groups[1].Value, CultureInfo.InvariantCulture), step - 10, step);
        Assert.InRange(workers[0].Dpwa.Status.ShownStep, step - 10, step + 10);
    }

    [Fact]
    public void A_worker_that_joins_gets_most_of_the_model_from_a_relay_that_is_faster_than_its_peers()
    {
        const int length = 1_000_000;
        using var fleet = new RelayedFleet(workers: 3) { Length = length, Steps = 2000 };
        fleet.Cluster.Network.SetRate(1, 200_000);
        fleet.Cluster.Network.SetRate(2, 200_000);
        fleet.Start(1);
        fleet.Start(2);
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 600);

        TimeSpan began = fleet.Cluster.Now;
        PollingWorker joiner = fleet.Start(0);
        fleet.RunUntil(() => joiner.StepsTaken > 0);

        Assert.InRange(joiner.FirstWeights!.Average() / fleet.Workers[0].Weights.Average(), 0.7, 1.1);
        Assert.InRange((fleet.Cluster.Now - began).TotalSeconds, 0, 0.7 * sizeof(float) * length / (2 * 200_000));
    }

    [Fact]
    public void The_final_upload_shows_its_progress_and_counts_in_the_summary()
    {
        const int length = 1_000_000, rate = 200_000;
        using var fleet = new RelayedFleet(workers: 2) { Length = length };
        fleet.Cluster.Network.SetRate(0, rate);
        PollingWorker[] workers = fleet.StartAll();

        fleet.RunUntil(() => workers.All(worker => worker.HasEnded) && workers[0].Dpwa.Worker.TryLinger(TimeSpan.Zero));

        Assert.InRange(fleet.Logs.Of(nameof(LogMessages.UploadsToRelay)).Length, 2, 5);
        Assert.InRange(workers[0].Result!.Summary.UploadTime.TotalSeconds * rate / (sizeof(float) * length), 0.9, 2.5);
        Assert.Contains("the upload to the relay took", $"{workers[0].Result!.Summary}", StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_relay_that_stops_saves_the_work_that_only_it_has_or_reports_the_failure(bool isWritable)
    {
        using var fleet = new RelayedFleet(workers: 2);
        PollingWorker[] workers = fleet.StartAll();
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 200);
        fleet.Cluster.Run(Interval / 2);
        Array.ForEach(workers, worker => fleet.Cluster.Kill(worker.Rank, silently: true));
        long saved = fleet.Saved.ContainedSteps;
        if (!isWritable)
        {
            File.Delete(fleet.File.Newest);
            Directory.CreateDirectory(fleet.File.Newest);
        }

        Assert.Equal(isWritable, fleet.Relay.RelayStore!.SaveAndStop());

        if (isWritable)
            Assert.InRange(fleet.ReadFile().Ledger.ContainedSteps, saved + 40, workers.Sum(worker => worker.StepsTaken));
    }

    [Fact]
    public void The_relay_claims_no_work_after_a_gap_until_it_has_copied_the_model_again()
    {
        using var fleet = new RelayedFleet(workers: 3, isBehindNat: false);
        PollingWorker[] workers = fleet.StartAll();
        fleet.Cluster.Run(4 * Interval);
        int downloads = fleet.Logs.Of(Copied).Length, steps = workers.Sum(worker => worker.StepsTaken);

        // It is short enough for the streams to survive, but their queues overflow.
        fleet.Partitions.Add(new(fleet.RelayIndex, fleet.RelayIndex, fleet.Cluster.Now, fleet.Cluster.Now + Interval / 4));
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > steps + 2 * workers.Length);

        Assert.Equal(downloads + 1, fleet.Logs.Of(Copied).Length);
    }

    [Theory]
    [InlineData("sparse", 3)]
    [InlineData("sparse", 1)]
    [InlineData("auto", 3)]
    [InlineData("ad-psgd", 3)]
    [InlineData("dpwa", 3)]
    [InlineData("gosgd", 3)]
    public void New_workers_continue_from_a_restarted_relay_and_leave_it_the_final_model(string method, int before)
    {
        using var fleet = new RelayedFleet(workers: 3, method);
        PollingWorker[] lost = [.. Enumerable.Range(0, before).Select(fleet.Start)];
        fleet.RunUntil(() => lost[0].Dpwa.Progress > 0.5);
        fleet.LoseAll();
        fleet.Cluster.Kill(fleet.RelayIndex);
        fleet.StartRelay();
        KeptModel kept = fleet.ReadFile();

        PollingWorker[] next = fleet.StartAll();
        fleet.RunUntil(() => next.All(worker => worker.HasEnded) && next[0].Dpwa.Worker.TryLinger(TimeSpan.Zero));

        Assert.InRange(kept.Ledger.Coverage, 0.38, 0.52);
        Assert.Contains(next, worker => worker.FirstWeights!.SequenceEqual(kept.Weights));
        Assert.InRange(next.Sum(worker => worker.StepsTaken) + kept.Ledger.Samples, 3 * fleet.Steps, 3.3 * fleet.Steps);
        Assert.Contains("optimizer starts anew", $"{fleet.Logs.Of(Resumes)[0]}");
        Assert.Equal(RunOutcome.Completed, next[0].Result!.Summary.Outcome);
        Assert.Equal(next[0].Weights, fleet.ReadFile().Weights);
        if (method is "sparse")
            Assert.All(next[0].Result!.Summary.Workers.Take(before), share => Assert.InRange(share.MissingSteps, 10, 20));
    }

    [Theory]
    [InlineData("sparse")]
    [InlineData("ad-psgd")]
    public void New_workers_continue_from_a_relay_that_has_only_a_few_steps(string method)
    {
        using var fleet = new RelayedFleet(workers: 2, method);
        PollingWorker[] lost = fleet.StartAll();
        foreach (PollingWorker worker in lost)
            worker.Train += _ => worker.IsPaused = worker.StepsTaken >= 7;
        fleet.RunUntil(() => lost.All(worker => worker.IsPaused));
        fleet.Cluster.Run(4 * Interval);
        fleet.LoseAll();
        KeptModel kept = fleet.ReadFile();

        PollingWorker next = fleet.Start(0);
        fleet.RunUntil(() => next.StepsTaken > 0);

        Assert.InRange(kept.Ledger.ContainedSteps, 1, 18);
        Assert.Equal(kept.Weights, next.FirstWeights);
        Assert.Single(fleet.Logs.Of(Resumes));

        PollingWorker second = fleet.Start(1);
        fleet.RunUntil(() => next.HasEnded && second.HasEnded);

        Assert.Equal(RunOutcome.Completed, next.Result!.Summary.Outcome);
        Assert.Equal(next.Weights, second.Weights);
    }

    [Fact]
    public void The_relay_takes_the_mean_of_preempted_workers_although_it_has_heard_more_than_the_saver()
    {
        using var fleet = new RelayedFleet(workers: 3);
        PollingWorker[] group = fleet.StartAll();
        fleet.RunUntil(() => group[0].Dpwa.Progress > 0.3);
        Ledger missed = group[0].Dpwa.Worker.Parts.Ledgers.SharedLedger(new());
        missed.Received[1] -= 5;
        group[0].Dpwa.Worker.Parts.Ledgers.Restore(group[0].Dpwa.Worker.Checkpoints.Capture().Value, missed);
        fleet.RunUntil(() => group[0].Dpwa.Progress > 0.4);

        Array.ForEach(group, worker => worker.Exit = (Breaks: true, IsPreempted: true));
        fleet.RunUntil(() => group.All(worker => worker.HasEnded) && group[0].Dpwa.Worker.TryLinger(TimeSpan.Zero));

        Assert.True(fleet.Saved.IsMerged);
        Assert.Equal(group[0].Weights, fleet.ReadFile().Weights);
    }

    [Theory]
    [InlineData("sparse", 3)]
    [InlineData("sparse", 1)]
    [InlineData("auto", 3)]
    [InlineData("ad-psgd", 3)]
    [InlineData("sparse", 3, true)]
    public void Preempted_workers_leave_the_relay_their_mean_with_every_step(string method, int workers, bool hasCheckpoint = false)
    {
        using var fleet = new RelayedFleet(workers: 3, method);
        float[] mean = new float[fleet.Length];
        CheckpointState? checkpoint = null;
        foreach (double progress in new[] { 0.3, 0.6 })
        {
            PollingWorker[] group = [.. Enumerable.Range(0, workers).Select(fleet.Start)];
            if (checkpoint is not null)
                group[0].Dpwa.Worker.Checkpoints.Import(checkpoint);
            fleet.RunUntil(() => group[0].StepsTaken > 0 && group[0].Dpwa.Progress > progress);
            Assert.Equal(mean, group[0].FirstWeights);

            Array.ForEach(group, worker => worker.Exit = (Breaks: true, IsPreempted: true));
            fleet.RunUntil(() => group[0].HasTrained);
            checkpoint = hasCheckpoint ? group[0].Dpwa.Worker.Checkpoints.Capture().Value : null;
            fleet.RunUntil(() => group.All(worker => worker.HasEnded) && group[0].Dpwa.Worker.TryLinger(TimeSpan.Zero));
            fleet.LoseAll();

            DpwaCheckpoint.LoadWeights(fleet.File.Newest, mean);
            Assert.Equal(group[0].Weights, mean);
            Assert.Equal(fleet.Workers.Sum(worker => worker.StepsTaken), fleet.ReadFile().Ledger.ContainedSteps);

            // The summary counts the residuals that a loaded checkpoint lacked, even if the mean has replaced it.
            if (!hasCheckpoint)
                Assert.All(group[0].Result!.Summary.Workers, share => Assert.Equal(0, share.MissingSteps));
        }

        PollingWorker[] last = fleet.StartAll();
        fleet.RunUntil(() => fleet.Saved.IsFinal);
        Assert.Equal(RunOutcome.Completed, last[0].Result!.Summary.Outcome);
    }

    [Fact]
    public void A_worker_that_is_preempted_while_it_waits_for_the_merge_leaves_and_the_run_goes_on()
    {
        using var fleet = new RelayedFleet(workers: 2);
        PollingWorker[] workers = fleet.StartAll();
        fleet.Cluster.Run(Interval);
        workers[0].Exit = (Breaks: true, IsPreempted: false);
        fleet.Cluster.Run(2 * Interval);
        Assert.False(workers[0].HasEnded);

        workers[0].Exit = (Breaks: true, IsPreempted: true);
        fleet.Cluster.Run(Interval);

        Assert.Equal(RunOutcome.Left, workers[0].Result?.Summary.Outcome);
        fleet.RunUntil(() => workers[1].HasEnded);
        Assert.Equal(RunOutcome.Completed, workers[1].Result!.Summary.Outcome);
    }

    [Theory]
    [InlineData("sparse", false)]
    [InlineData("sparse", true)]
    [InlineData("ad-psgd", false)]
    public void A_new_worker_gets_an_unsaved_final_model_with_its_summary_and_takes_no_step(string method, bool isStopped)
    {
        using var fleet = new RelayedFleet(workers: 3, method);
        PollingWorker[] lost = fleet.StartAll();
        fleet.RunUntil(() => lost[0].Dpwa.Progress > 0.5);
        if (isStopped)
            lost[1].Dpwa.Stop("early stopping");
        fleet.RunUntil(() => fleet.Saved.IsFinal);
        Assert.Equal([true, false, false], lost.Select(worker => worker.Result!.CompletesRun));
        fleet.LoseAll();

        PollingWorker next = fleet.Start(1);
        fleet.RunUntil(() => next.HasEnded);

        RunSummary before = lost[0].Result!.Summary, after = next.Result!.Summary;
        Assert.Equal((0, true, before.Headline), (next.StepsTaken, next.Result.CompletesRun, after.Headline));
        Assert.Equal(lost[0].Weights, next.Weights);
        Assert.Equal(before.Workers.Select(share => share.MissingSteps), after.Workers.Select(share => share.MissingSteps));
    }

    [Theory]
    [InlineData(0.1, true)]
    [InlineData(0.45, false)]
    public void A_checkpoint_with_about_as_much_progress_wins_over_the_relay(double savedAt, bool usesRelay)
    {
        using var fleet = new RelayedFleet(workers: 2);
        PollingWorker first = fleet.StartAll()[0];
        fleet.RunUntil(() => first.Dpwa.Progress > savedAt);
        (float[] weights, CheckpointState state) = ([.. first.Weights], first.Dpwa.Worker.Checkpoints.Capture().Value);
        fleet.RunUntil(() => first.Dpwa.Progress > 0.5);
        fleet.LoseAll();

        PollingWorker next = fleet.Start(0);
        weights.CopyTo(next.Weights);
        next.Dpwa.Worker.Checkpoints.Import(state);
        fleet.RunUntil(() => next.StepsTaken > 0);

        Assert.Equal(usesRelay ? fleet.ReadFile().Weights : weights, next.FirstWeights);
    }

    [Theory]
    [InlineData(1, 0, "has another model")]
    [InlineData(0, 1, "trains for 600 steps, but this worker trains for 601 steps")]
    public void Another_experiment_with_the_same_token_is_refused(int moreWeights, int moreSteps, string reason)
    {
        using RelayedFleet fleet = Halfway();
        fleet.LoseAll();
        fleet.Length += moreWeights;
        fleet.Steps += moreSteps;

        PollingWorker other = fleet.Start(0);
        fleet.RunUntil(() => other.HasEnded);

        Assert.Contains($"the run that the relay keeps {reason}. To start anew, choose another name", other.Error);
        Assert.Equal(0, other.StepsTaken);
    }

    [Fact]
    public void A_lone_worker_does_not_take_the_relay_for_a_peer_and_gets_no_warning()
    {
        using var fleet = new RelayedFleet(workers: 3, "ad-psgd");
        PollingWorker only = fleet.Start(0);

        fleet.RunUntil(() => only.HasTrained);

        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.PeerFailed)));
        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.TrainsOnAlone)));
    }

    [Fact]
    public void A_worker_that_has_missed_much_of_a_short_run_copies_the_model_although_it_has_the_same_start()
    {
        using var fleet = new RelayedFleet(workers: 2) { Steps = 120 };
        PollingWorker first = fleet.Start(0);
        fleet.RunUntil(() => first.StepsTaken == 35);

        PollingWorker late = fleet.Start(1);
        fleet.RunUntil(() => late.StepsTaken > 0);

        Assert.InRange(late.FirstWeights![0], 25, first.StepsTaken);
    }

    [Fact]
    public void Weights_that_a_trainer_loads_after_the_merge_replace_the_final_model()
    {
        using RelayedFleet fleet = Halfway();
        PollingWorker saver = fleet.Workers[0];
        fleet.RunUntil(() => fleet.Saved.IsFinal);

        Array.Fill(saver.Weights, 7);
        saver.Dpwa.Worker.KeepFinalModel();
        Array.Fill(saver.Weights, 8);
        fleet.RunUntil(() => saver.Dpwa.Worker.TryLinger(TimeSpan.Zero));

        Assert.Equal([7], fleet.ReadFile().Weights.Distinct());
    }

    [Fact]
    public void The_relay_gets_the_weights_of_each_save()
    {
        using RelayedFleet fleet = Halfway();
        using var folder = new TemporaryFolder();
        PollingWorker saver = fleet.Workers[0];
        fleet.RunUntil(() => fleet.Saved.IsFinal);

        foreach (float value in (float[])[7, 8, 9])
        {
            Array.Fill(saver.Weights, value);
            saver.Dpwa.Worker.Ended!.Result.Save(folder[$"{value}.dat"], path => File.WriteAllText(path, ""));
            fleet.RunUntil(() => saver.Dpwa.Worker.TryLinger(TimeSpan.Zero));

            Assert.Equal([value], fleet.ReadFile().Weights.Distinct());
        }
    }

    [Fact]
    public void Only_the_owner_can_read_the_kept_files()
    {
        using RelayedFleet fleet = Halfway();
        foreach (string path in new[] { fleet.File.Newest, fleet.File.Previous })
            Assert.True(OperatingSystem.IsWindows() || File.GetUnixFileMode(path) == (UnixFileMode.UserRead | UnixFileMode.UserWrite));
    }

    [Fact]
    public void A_damaged_file_is_reported_and_the_one_before_is_used()
    {
        using RelayedFleet fleet = Halfway();
        fleet.LoseAll();
        fleet.Cluster.Kill(fleet.RelayIndex);
        byte[] bytes = File.ReadAllBytes(fleet.File.Newest);
        bytes[^100] ^= 1;
        File.WriteAllBytes(fleet.File.Newest, bytes);

        fleet.StartRelay();
        PollingWorker next = fleet.Start(0);
        fleet.RunUntil(() => next.StepsTaken > 0);

        Assert.Contains("is corrupted", $"{Assert.Single(fleet.Logs.Of(nameof(LogMessages.CannotLoadModel)))}");
        Assert.Equal(KeptModel.Read(fleet.File.Previous, fleet.Relay).Weights, next.FirstWeights);
    }

    [Fact]
    public void A_file_that_is_intact_but_cannot_be_read_keeps_the_relay_from_starting_without_it()
    {
        using RelayedFleet fleet = Halfway();
        fleet.Cluster.Kill(fleet.RelayIndex);
        using FileStream locked = File.Open(fleet.File.Newest, FileMode.Open, FileAccess.ReadWrite, FileShare.None);

        Assert.Contains("could not be read", Assert.Throws<DpwaCheckpointException>(fleet.StartRelay).Message);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_worker_that_loses_the_relay_while_it_joins_never_starts_from_scratch(bool returns)
    {
        using RelayedFleet fleet = Halfway();
        fleet.LoseAll();
        PollingWorker next = fleet.Start(0);
        fleet.RunUntil(() => next.Dpwa.Worker.Parts.Relays!.Saved is not null);
        fleet.Cluster.Kill(fleet.RelayIndex);
        fleet.Cluster.Run(10 * Interval);
        Assert.Equal(0, next.StepsTaken);

        if (returns)
            fleet.StartRelay();
        fleet.RunUntil(() => next.StepsTaken > 0 || next.HasEnded);

        Assert.Equal(returns ? fleet.ReadFile().Weights : null, next.FirstWeights);
        Assert.Equal(!returns, next.Error?.Contains("only the relay has its model") is true);
    }

    [Fact]
    public void A_disk_that_fails_keeps_the_last_file_and_the_run_and_the_saver_warns()
    {
        using RelayedFleet fleet = Halfway();
        KeptModel good = fleet.ReadFile();
        File.Move(fleet.File.Newest, fleet.File.Previous, overwrite: true);
        Directory.CreateDirectory(fleet.File.Newest);

        fleet.RunUntil(() => fleet.Workers.All(worker => worker.HasEnded && worker.Dpwa.Worker.TryLinger(TimeSpan.Zero)));

        Assert.Equal(1, fleet.Workers[0].Result!.Merged);
        Assert.NotEmpty(fleet.Logs.Of(nameof(LogMessages.CannotSaveModel)));
        Assert.Single(fleet.Logs.Of(nameof(LogMessages.RelayLacksFinalModel)));
        Assert.Equal(good.Weights, KeptModel.Read(fleet.File.Previous, fleet.Relay).Weights);
        Assert.True(fleet.Relay.RelayStore is { HasFailedToSave: true, FailedSaves: > 0 });
        Directory.Delete(fleet.File.Newest);
        fleet.RunUntil(() => fleet.Saved.IsFinal);
        Assert.False(fleet.Relay.RelayStore.HasFailedToSave);
        Assert.Equal(fleet.Workers[0].Weights, fleet.ReadFile().Weights);
    }

    [Fact]
    public void A_download_whose_source_is_lost_leaves_the_last_whole_model()
    {
        using var fleet = new RelayedFleet(workers: 2, "ad-psgd") { Length = 100_000 };
        PollingWorker first = fleet.Start(0);
        fleet.Cluster.Network.SetRate(0, 100_000);
        fleet.RunUntil(() => fleet.Logs.Of(Copied).Length == 2);
        fleet.RunUntil(() => first.Dpwa.Worker.Parts.Endpoint.Upload.PayloadBytes > 2.5 * sizeof(float) * fleet.Length);
        fleet.LoseAll();

        PollingWorker next = fleet.Start(1);
        fleet.RunUntil(() => next.StepsTaken > 0);

        Assert.Single(fleet.Logs.Of(nameof(LogMessages.CannotCopyModel)));
        Assert.Equal(fleet.ReadFile().Weights, next.FirstWeights);
    }

    private static RelayedFleet Halfway()
    {
        var fleet = new RelayedFleet(workers: 2);
        PollingWorker first = fleet.StartAll()[0];
        fleet.RunUntil(() => first.Dpwa.Progress > 0.5);
        return fleet;
    }

    private static float[] AnchorOf(PollingWorker worker) => KeptModel.WeightsOf(worker.Dpwa.Worker.Parts.Model!.Parts.Replica.Newest!);
}
