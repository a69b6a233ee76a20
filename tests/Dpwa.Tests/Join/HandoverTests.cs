using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Relays.Store;
using Dpwa.StateTransfer;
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

        PollingWorker other = Enter(fleet, label: 2, rate: 0.2f);
        Assert.Matches(@"in its rate \(0.2 instead of 0.1\).*To start anew", other.Error);
        Assert.Equal((0, 0), (other.StepsTaken, other.Weights.Sum()));
        fleet.Cluster.Kill(other.Rank);

        fleet.Policies = fleet.Policies with { ExperimentCheck = false };
        Assert.True(Enter(fleet, rate: 0.2f).FirstWeights![1] > 200);
        Assert.Equal(isLive ? 0 : 1, fleet.Logs.Of(nameof(LogMessages.ContinuesOtherExperiment)).Length);
        Assert.Equal(isLive ? 2 : 0, fleet.Logs.Of(nameof(LogMessages.PeerHasOtherSettings)).Length);
        Assert.Null(fleet.Workers[0].Error);
        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.DividesOtherData)));
    }

    [Theory]
    [InlineData(true, 0)]
    [InlineData(false, 0)]
    [InlineData(false, 1)]
    public void A_replacement_with_other_data_continues_with_a_warning_that_the_summary_repeats(bool isLive, int rank)
    {
        using RelayedFleet fleet = Begun(isLive);

        PollingWorker next = Enter(fleet, rank, label: 2);
        fleet.RunUntil(() => next.HasEnded);

        Assert.True(next.FirstWeights![1] > 200);
        Assert.Equal(isLive ? 2 : 1, fleet.Logs.Of(nameof(LogMessages.DividesOtherData)).Length);
        Assert.Equal(RunOutcome.Completed, next.Result!.Summary.Outcome);
        Assert.Matches("data differed.*without a seed.*new Random", $"{next.Result.Summary}");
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

    [Fact]
    public void The_summary_remembers_other_data_of_a_worker_that_the_saver_has_never_met()
    {
        using RelayedFleet fleet = Begun(isLive: false);
        Enter(fleet, rank: 1, label: 2);
        fleet.RunUntil(() => fleet.Saved.ContainedSteps > 700);
        fleet.LoseAll();

        PollingWorker saver = Enter(fleet, rank: 1);
        fleet.RunUntil(() => saver.HasEnded);

        Assert.True(saver.Result!.Summary.HasMixedData);
    }

    [Theory]
    [InlineData(1u, 2u, true, true)]
    [InlineData(1u, 2u, false, false)]
    [InlineData(2u, 2u, true, false)]
    [InlineData(2u, 1u, true, false)]
    public void A_complete_run_refuses_only_data_that_none_of_its_workers_had(uint last, uint label, bool checks, bool isRefused)
    {
        using RelayedFleet fleet = Begun(isLive: false);
        Enter(fleet, label: last);
        fleet.RunUntil(() => fleet.Saved.IsFinal);
        fleet.LoseAll();

        fleet.Policies = fleet.Policies with { ExperimentCheck = checks };
        PollingWorker rerun = Enter(fleet, label: label);

        Assert.Equal(0, rerun.StepsTaken);
        if (isRefused)
            Assert.Matches("its data.*has ended.*--run NAME.*--continue-anyway to save", rerun.Error);
        else
            Assert.Equal((RunOutcome.Completed, last != 1), (rerun.Result!.Summary.Outcome, rerun.Result.Summary.HasMixedData));
    }

    [Fact]
    public void A_run_that_its_user_has_stopped_refuses_other_data_until_it_has_been_continued()
    {
        using RelayedFleet fleet = Begun(isLive: false);
        ((RelayStore)fleet.Relay.RelayStore!).NoteUserStop();
        fleet.RunUntil(() => !fleet.Relay.RelayStore.HasUnsaved);
        fleet.Cluster.Kill(fleet.RelayIndex);
        fleet.StartRelay();

        Assert.Matches("its data.*Ctrl-C.*--run NAME.*--continue-anyway", Enter(fleet, label: 2).Error);
        fleet.LoseAll();
        Assert.Null(Enter(fleet).Error);
        fleet.Cluster.Run(RelayedFleet.Interval);
        fleet.LoseAll();

        Assert.Null(Enter(fleet, label: 2).Error);
    }

    [Fact]
    public void A_user_who_stops_one_machine_has_not_stopped_the_run()
    {
        using RelayedFleet fleet = Begun(isLive: true);
        ((RelayStore)fleet.Relay.RelayStore!).NoteUserStop();
        fleet.Cluster.Run(RelayedFleet.Interval);
        fleet.LoseAll();

        Assert.Null(Enter(fleet, label: 2).Error);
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

    private static PollingWorker Enter(RelayedFleet fleet, int rank = 0, uint label = 1, float rate = 0.1f)
    {
        PollingWorker worker = fleet.Start(rank);
        worker.Dpwa.Worker.Program.SetFingerprints([new(FingerprintKind.LearningRate, "rate", [rate])]);
        worker.Dpwa.Worker.Program.Data = new() { Content = new(Parts: 1, label) };
        fleet.RunUntil(() => worker.StepsTaken > 0 || worker.HasEnded);
        return worker;
    }
}
