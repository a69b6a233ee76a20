using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.StateTransfer;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Join;

/// <summary>Tests what a worker gets, and must match, when it enters a run from a peer or from the relay's file.</summary>
public sealed class HandoverTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Another_experiment_is_refused_without_harm_to_the_run_and_can_continue_anyway(bool isLive)
    {
        using RelayedFleet fleet = Begun(isLive);

        PollingWorker other = Enter(fleet, rate: 0.2f);
        Assert.Matches(@"in its rate \(0.2 instead of 0.1\).*To start anew", other.Error);
        Assert.Equal((0, 0), (other.StepsTaken, other.Weights.Sum()));
        fleet.Cluster.Kill(other.Rank);

        fleet.Policies = fleet.Policies with { ExperimentCheck = false };
        Assert.True(Enter(fleet, rate: 0.2f).FirstWeights![1] > 200);
        Assert.Equal(isLive ? 0 : 1, fleet.Logs.Of(nameof(LogMessages.ContinuesOtherExperiment)).Length);
        Assert.Equal(isLive ? 2 : 0, fleet.Logs.Of(nameof(LogMessages.PeerHasOtherSettings)).Length);
        Assert.Null(fleet.Workers[0].Error);
    }

    [Theory]
    [InlineData(true, 0)]
    [InlineData(false, 0)]
    [InlineData(false, 1)]
    public void A_replacement_with_other_data_is_refused_until_the_user_accepts_them(bool isLive, int rank)
    {
        using RelayedFleet fleet = Begun(isLive);

        PollingWorker refused = Enter(fleet, rank, label: 2);
        Assert.Matches(@"in its data \('label' in 32 of 32 samples\).*without a seed.*--run NAME.*--accept-other-data", refused.Error);
        Assert.DoesNotContain("--continue-anyway", refused.Error, StringComparison.Ordinal);
        Assert.Equal((0, 0), (refused.StepsTaken, refused.Weights.Sum()));
        fleet.Cluster.Kill(refused.Rank);

        fleet.Policies = fleet.Policies with { DataCheck = false };
        PollingWorker next = Enter(fleet, rank, label: 2);
        fleet.RunUntil(() => next.HasEnded);

        Assert.True(next.FirstWeights![1] > 200);
        Assert.NotEmpty(fleet.Logs.Of(isLive ? nameof(LogMessages.PeerHasOtherSettings) : nameof(LogMessages.ContinuesOtherExperiment)));
        Assert.Equal(RunOutcome.Completed, next.Result!.Summary.Outcome);
        Assert.Matches("data differed", $"{next.Result.Summary}");
    }

    [Fact]
    public void A_model_that_another_experiment_has_left_at_the_relay_does_not_refuse_a_worker_that_fits_its_peers()
    {
        using RelayedFleet fleet = Begun(isLive: false, workers: 3);
        PollingWorker first = fleet.Start(0, options => options with { Bootstrap = BootstrapSource.None });
        first.Dpwa.Worker.Program.SetFingerprints([new Fingerprint(FingerprintKind.LearningRate, "rate", [0.2f])]);
        fleet.RunUntil(() => first.StepsTaken > 3);
        first.IsPaused = true;
        fleet.Cluster.Run(RelayedFleet.Interval);

        PollingWorker second = Enter(fleet, rank: 2, rate: 0.2f);

        Assert.Null(second.Error);
        Assert.Equal(0, second.FirstWeights![1]);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Accepting_other_data_permits_no_other_base_model_or_setting(bool isLive)
    {
        using RelayedFleet fleet = Begun(isLive);
        fleet.Policies = fleet.Policies with { DataCheck = false };

        Assert.Matches("its frozen weights.*same base model.*--continue-anyway", Enter(fleet, label: 2, baseModel: 2).Error);
        fleet.Cluster.Kill(0);
        Assert.Matches("its rate.*--continue-anyway", Enter(fleet, label: 2, rate: 0.2f).Error);
    }

    [Theory]
    [InlineData(1, true, false)]
    [InlineData(2, true, true)]
    [InlineData(2, false, false)]
    public void A_complete_run_gives_its_model_only_to_a_program_with_its_data(int label, bool checks, bool isRefused)
    {
        using RelayedFleet fleet = Begun(isLive: false);
        Enter(fleet);
        fleet.RunUntil(() => fleet.Saved.IsFinal);
        fleet.LoseAll();

        fleet.Policies = fleet.Policies with { DataCheck = checks };
        PollingWorker rerun = Enter(fleet, label: label);

        Assert.Equal(0, rerun.StepsTaken);
        if (isRefused)
            Assert.Matches("its data.*--run NAME.*--accept-other-data", rerun.Error);
        else
            Assert.Equal(RunOutcome.Completed, rerun.Result!.Summary.Outcome);
    }

    [Theory]
    [InlineData(2, 1, null)]
    [InlineData(1, 2, "its frozen weights")]
    public void A_checkpoint_resumes_with_edited_data_but_not_with_another_base_model(int label, int baseModel, string? refusal)
    {
        using var folder = new TemporaryFolder();
        using RelayedFleet fleet = Begun(isLive: true, workers: 3);
        DpwaCheckpoint.Save(folder["checkpoint"], fleet.Workers[0].Dpwa);
        fleet.LoseAll();

        PollingWorker resumed = Enter(fleet, label: label, baseModel: baseModel, checkpoint: folder["checkpoint"]);

        Assert.Equal(refusal is null, resumed.StepsTaken > 0);
        Assert.Contains(refusal ?? "", resumed.Error ?? "", StringComparison.Ordinal);
        if (refusal is not null)
            return;
        Assert.Null(Enter(fleet, rank: 1, label: label).Error);
        Assert.Contains("its data", Enter(fleet, rank: 2).Error, StringComparison.Ordinal);
    }

    [Fact]
    public void A_checkpoint_alone_refuses_another_base_model()
    {
        using var folder = new TemporaryFolder();
        using (RelayedFleet earlier = Begun(isLive: true))
            DpwaCheckpoint.Save(folder["checkpoint"], earlier.Workers[0].Dpwa);
        using var fleet = new RelayedFleet(2);

        Assert.Matches("from its checkpoint in its frozen weights", Enter(fleet, baseModel: 2, checkpoint: folder["checkpoint"]).Error);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_replacement_gets_the_log_and_a_checkpoint_that_was_written_just_before_the_loss(bool isLive)
    {
        using RelayedFleet fleet = Begun(isLive);

        PollingWorker next = Enter(fleet);

        MembershipSnapshot record = next.Dpwa.Worker.Parts.Heartbeats.View;
        Assert.Equal(("log", "best"), (next.Dpwa.Worker.Program.Take(ProgramPart.History), record.MainState?.Text));
        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.ContinuesOtherExperiment)));
    }

    [Fact]
    public void The_summary_counts_the_traffic_from_before_a_total_loss()
    {
        using var fleet = new RelayedFleet(workers: 2) { Steps = 300 };
        PollingWorker lost = fleet.StartAll()[0];
        fleet.RunUntil(() => lost.Dpwa.Progress > 0.6);
        fleet.LoseAll();

        PollingWorker next = fleet.Start(0);
        fleet.RunUntil(() => next.HasEnded);

        Assert.InRange(next.Result!.Summary.Workers[0].BytesSent, next.Dpwa.Status.BytesSent + 1, long.MaxValue);
        Assert.NotEqual(0, next.Result.Summary.Workers[1].BytesSent);
    }

    [Fact]
    public void All_workers_have_the_same_summary_although_only_one_has_resumed_from_the_relay()
    {
        using var fleet = new RelayedFleet(workers: 4) { Steps = 300 };
        PollingWorker lost = fleet.StartAll()[0];
        fleet.RunUntil(() => lost.Dpwa.Progress > 0.6);
        fleet.LoseAll();

        PollingWorker first = fleet.Start(2);
        fleet.RunUntil(() => first.StepsTaken > 0);
        Assert.True(first.Dpwa.IsMain);
        fleet.Cluster.Run(RelayedFleet.Interval);
        PollingWorker second = fleet.Start(3);
        fleet.RunUntil(() => first.HasEnded && second.HasEnded);

        Assert.Equal(TextOf(first.Result!.Summary), TextOf(second.Result!.Summary));
        Assert.DoesNotContain("never joined", TextOf(second.Result.Summary));

        static string TextOf(RunSummary run) => $"{run with { Workers = [.. run.Workers.Select(one => one with { BytesSent = 0 })] }}";
    }

    [Theory]
    [InlineData("sparse", true)]
    [InlineData("ad-psgd", false)]
    public void Moving_averages_are_stale_if_the_relay_has_only_followed_the_broadcasts(string method, bool areStale)
    {
        using var fleet = new RelayedFleet(workers: 2, method);
        PollingWorker lost = fleet.StartAll()[0];
        fleet.RunUntil(() => lost.Dpwa.Progress > 0.5);
        fleet.LoseAll();
        fleet.Cluster.Kill(fleet.RelayIndex);
        fleet.StartRelay();

        PollingWorker next = fleet.Start(0);
        fleet.RunUntil(() => next.StepsTaken > 0);

        Assert.Equal((true, areStale), (next.Joined!.Value.HasModel, next.Joined.Value.HasStaleAverages));
    }

    private static RelayedFleet Begun(bool isLive, int workers = 2)
    {
        var fleet = new RelayedFleet(workers);
        PollingWorker first = Enter(fleet, rank: 1);
        first.Dpwa.Worker.Program.Publish(ProgramPart.History, "log");
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 300);
        first.Dpwa.Worker.Program.PublishMainState(0.25, "best");
        fleet.Cluster.Run(PollingWorker.StepTime);
        if (isLive)
            return fleet;
        fleet.LoseAll();
        fleet.Cluster.Kill(fleet.RelayIndex);
        fleet.StartRelay();
        return fleet;
    }

    private static PollingWorker Enter(
        RelayedFleet fleet, int rank = 0, int label = 1, float rate = 0.1f, int baseModel = 1, string? checkpoint = null)
    {
        PollingWorker worker = fleet.Start(rank);
        if (checkpoint is not null)
            DpwaCheckpoint.Load(checkpoint, worker.Dpwa);
        float[] frozen = [.. Enumerable.Range(0, Fingerprint.MaxCount).Select(index => MathF.Sin(index * baseModel))];
        float[][] labels = [.. Enumerable.Range(0, 32).Select(index => new float[] { (index + label) % 4 })];
        worker.Dpwa.Worker.Program.SetFingerprints(
            [new(FingerprintKind.LearningRate, "rate", [rate]), new(FingerprintKind.FrozenWeights, "base", frozen)]);
        worker.Dpwa.Worker.Program.SetSamples([new DataField("label", IsNumeric: false, labels)]);
        fleet.RunUntil(() => worker.StepsTaken > 0 || worker.HasEnded);
        return worker;
    }
}
