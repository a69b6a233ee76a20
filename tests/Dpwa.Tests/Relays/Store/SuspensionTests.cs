using Dpwa.Membership;
using Dpwa.Replication;
using Dpwa.Simulation;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Relays.Store;

/// <summary>Tests which jobs continue a run that a time limit has stopped, in virtual time.</summary>
public sealed class SuspensionTests : IDisposable
{
    private const string Remedy = "--continue-anyway";
    private const int Steps = 100;

    private readonly TemporaryFolder _folder = new();

    /// <summary>The place that remembers that the run is suspended.</summary>
    public enum Witness
    {
        KeptModel,
        ReportToRelay,
        HomeFolder,
    }

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData(Witness.KeptModel, "sparse")]
    [InlineData(Witness.KeptModel, "ad-psgd")]
    [InlineData(Witness.ReportToRelay, "sparse")]
    [InlineData(Witness.HomeFolder, "sparse")]
    public void Only_a_job_with_a_checkpoint_of_the_run_continues_it(Witness witness, string method)
    {
        using RelayedFleet fleet = NewFleet(witness, method);
        double progress = Suspend(fleet, witness);

        PollingWorker late = fleet.Start(1);
        fleet.RunUntil(() => late.HasEnded);
        Assert.Contains(Remedy, late.Error);
        Assert.Equal(0, late.StepsTaken);
        fleet.LoseAll();

        PollingWorker[] next = fleet.StartAll();
        Array.ForEach(next, worker => DpwaCheckpoint.Load(_folder["last"], worker.Dpwa));
        fleet.RunUntil(() => next.All(worker => worker.HasEnded));

        Assert.All(next, worker => Assert.Equal(RunOutcome.Completed, worker.Result?.Summary.Outcome));
        Assert.InRange(next.Sum(worker => worker.StepsTaken) / (2.0 * Steps), 0.95 - progress, 1.1 - progress);
    }

    [Fact]
    public void A_job_that_takes_no_models_is_refused_too()
    {
        using RelayedFleet fleet = NewFleet(Witness.HomeFolder);
        Suspend(fleet, Witness.HomeFolder);

        PollingWorker late = fleet.Start(1, options => options with { Bootstrap = BootstrapSource.None });
        fleet.RunUntil(() => late.HasEnded);

        Assert.Contains(Remedy, late.Error);
    }

    [Theory]
    [InlineData(Witness.KeptModel, true)]
    [InlineData(Witness.ReportToRelay, false)]
    public void Without_the_check_a_job_continues_from_the_kept_model_or_begins_again(Witness witness, bool hasModel)
    {
        using RelayedFleet fleet = NewFleet(witness);
        Suspend(fleet, witness);
        fleet.Policies = fleet.Policies with { ExperimentCheck = false };

        PollingWorker next = fleet.Start(1);
        fleet.RunUntil(() => next.HasEnded);

        Assert.Equal((hasModel, RunOutcome.Completed), (next.Joined?.HasModel, next.Result?.Summary.Outcome));
    }

    [Theory]
    [InlineData(Witness.KeptModel)]
    [InlineData(Witness.ReportToRelay)]
    [InlineData(Witness.HomeFolder)]
    public void Once_the_run_goes_on_a_replacement_needs_no_checkpoint(Witness witness)
    {
        using RelayedFleet fleet = NewFleet(witness);
        fleet.Steps = 10 * Steps;
        Suspend(fleet, witness);
        DpwaCheckpoint.Load(_folder["last"], fleet.Start(0).Dpwa);
        fleet.Cluster.Run(3 * RelayedFleet.Interval);
        fleet.LoseAll();

        PollingWorker replacement = fleet.Start(1);
        fleet.RunUntil(() => replacement.StepsTaken > 0 || replacement.HasEnded);

        Assert.Null(replacement.Error);
        Assert.False(replacement.HasEnded);
    }

    [Fact]
    public void Short_jobs_that_continue_from_the_kept_model_repeat_no_samples()
    {
        using RelayedFleet fleet = NewFleet(Witness.KeptModel);
        fleet.Policies = fleet.Policies with { ExperimentCheck = false };
        for (int job = 0; job < 3; job++)
        {
            PollingWorker worker = fleet.Start(job % 2);
            fleet.RunUntil(() => worker.StepsTaken >= 4);
            worker.Dpwa.Worker.Stop("time limit", suspends: true);
            fleet.RunUntil(() => worker.HasEnded);

            int steps = fleet.Workers.Sum(each => each.StepsTaken);
            Assert.Equal(steps, worker.Result!.Summary.SamplesRead);
            fleet.RunUntil(() => fleet.Saved.IsMerged && fleet.Saved.ContainedSteps == steps);
            fleet.LoseAll();
        }
    }

    [Fact]
    public void The_summary_of_a_short_job_has_its_own_loss()
    {
        using RelayedFleet fleet = NewFleet(Witness.KeptModel);
        Suspend(fleet, Witness.KeptModel);
        PollingWorker next = fleet.Start(0);
        next.Loss = 0.25;
        DpwaCheckpoint.Load(_folder["last"], next.Dpwa);
        fleet.RunUntil(() => next.StepsTaken >= 10);
        next.Dpwa.Worker.Stop("time limit", suspends: true);
        fleet.RunUntil(() => next.HasEnded);

        Assert.Contains("Training loss: 0.25 ", $"{next.Result!.Summary}");
    }

    [Fact]
    public void The_checkpoint_of_another_run_does_not_continue_it()
    {
        using var other = new RelayedFleet(workers: 2, run: "other");
        PollingWorker pretrained = other.Start(0);
        other.RunUntil(() => pretrained.StepsTaken > 0);
        CheckpointState state = pretrained.Dpwa.Worker.Checkpoints.Capture().Value;
        using RelayedFleet fleet = NewFleet(Witness.KeptModel);
        Suspend(fleet, Witness.KeptModel);

        PollingWorker next = fleet.Start(0);
        next.Dpwa.Worker.Checkpoints.Import(state);
        fleet.RunUntil(() => next.HasEnded);

        Assert.Contains(Remedy, next.Error);
    }

    [Fact]
    public void A_worker_that_has_missed_the_stop_learns_of_it_from_the_relay()
    {
        using RelayedFleet fleet = NewFleet(Witness.ReportToRelay);
        PollingWorker[] workers = fleet.StartAll();
        fleet.RunUntil(() => workers[1].StepsTaken > 10);

        fleet.Cluster.Kill(0);
        fleet.Relay.Admission.ReportSuspension(rank: 0);
        fleet.RunUntil(() => workers[1].HasEnded);

        Assert.Equal(RunOutcome.AlreadyEnded, workers[1].Result!.Summary.Outcome);
        Assert.Equal(0, fleet.Relay.Admission.SuspendedBy);
    }

    [Fact]
    public void A_machine_that_reports_the_suspension_late_does_not_end_the_next_job()
    {
        using RelayedFleet fleet = NewFleet(Witness.ReportToRelay);
        Suspend(fleet, Witness.ReportToRelay);
        PollingWorker next = fleet.Start(1);
        DpwaCheckpoint.Load(_folder["last"], next.Dpwa);
        fleet.RunUntil(() => next.StepsTaken > 40);
        Assert.Null(fleet.Relay.Admission.SuspendedBy);

        fleet.Relay.Admission.ReportSuspension(rank: 0);
        fleet.RunUntil(() => next.HasEnded);
        Assert.Equal(RunOutcome.Completed, next.Result!.Summary.Outcome);

        // The next job can still report its own time limit.
        fleet.Relay.Admission.ReportSuspension(rank: 1);
        Assert.Equal(1, fleet.Relay.Admission.SuspendedBy);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_worker_that_has_missed_the_stop_tells_its_launcher_whether_the_run_can_go_on(bool suspends)
    {
        using RelayedFleet fleet = NewFleet(Witness.HomeFolder);
        fleet.Steps = 100 * Steps;
        PollingWorker[] workers = fleet.StartAll(options => options with { OutageTimeout = TimeSpan.FromSeconds(10) });
        fleet.RunUntil(() => workers[1].StepsTaken > 10);

        fleet.Partitions.Add(new NetworkPartition(1, 1, fleet.Cluster.Now, TimeSpan.MaxValue));
        workers[0].Dpwa.Worker.Stop("time limit", suspends);
        fleet.RunUntil(() => workers[0].HasEnded);
        workers[0].Result!.Save(_folder["model"], path => File.WriteAllText(path, ""));
        fleet.RunUntil(() => workers[1].HasEnded);

        Assert.Equal(RunOutcome.AlreadyEnded, workers[1].Result!.Summary.Outcome);
        Assert.Equal(suspends, workers[1].Dpwa.Worker.Ended!.IsUnfinished);
    }

    [Fact]
    public void A_stop_that_completes_the_run_wins_over_a_time_limit()
    {
        var timeLimit = new StopRequest("w1", "time limit", Suspends: true);
        var earlyStopping = new StopRequest("w2", "early stopping");

        Assert.True(earlyStopping.Precedes(timeLimit));
        Assert.False(timeLimit.Precedes(earlyStopping));
    }

    private RelayedFleet NewFleet(Witness witness, string method = "sparse")
    {
        var fleet = new RelayedFleet(workers: 2, method, keeps: witness == Witness.KeptModel) { Steps = Steps, Length = 100 };
        if (witness == Witness.HomeFolder)
            fleet.Cluster.Store = new(_folder["home"]);
        return fleet;
    }

    /// <summary>Lets a time limit stop the first job, which saves a checkpoint and exits. Returns its progress.</summary>
    private double Suspend(RelayedFleet fleet, Witness witness)
    {
        PollingWorker[] workers = fleet.StartAll();
        fleet.RunUntil(() => workers[1].StepsTaken > Steps / 2);
        workers[1].Dpwa.Worker.Stop("time limit", suspends: true);
        fleet.RunUntil(() => workers.All(worker => worker.HasEnded));
        Assert.All(workers, worker => Assert.Equal(RunOutcome.Stopped, worker.Result!.Summary.Outcome));
        Assert.All(workers, worker => Assert.False(worker.Result!.CompletesRun));

        DpwaCheckpoint.Save(_folder["last"], workers[0].Dpwa);
        if (witness == Witness.KeptModel)
            fleet.RunUntil(() => fleet.Saved.IsMerged);
        if (witness == Witness.ReportToRelay)
            fleet.Relay.Admission.ReportSuspension(rank: 0);
        double progress = workers[0].Dpwa.Progress!.Value;
        fleet.LoseAll();
        return progress;
    }
}
