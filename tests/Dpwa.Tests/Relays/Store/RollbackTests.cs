using Dpwa.Monitoring;
using Dpwa.Replication;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Relays.Store;

/// <summary>Tests when a checkpoint that the user has chosen wins over the relay's model, in virtual time.</summary>
public sealed class RollbackTests : IDisposable
{
    private const string Remedy = "start a new run from it: add '--run NAME' on every machine";

    private static readonly DateTime BeforeTheStart = DateTime.UnixEpoch;

    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("sparse", 1, "old", "new")]
    [InlineData("sparse", 3, "step-10/model", "step-20/model")]
    [InlineData("ad-psgd", 3, "old", "new")]
    [InlineData("auto", 3, "old", "new")]
    public void All_workers_that_pass_over_a_newer_checkpoint_are_refused(string method, int count, string older, string newer)
    {
        using var fleet = new RelayedFleet(workers: 3, method);
        Train(fleet, fleet.StartAll()[0], older, newer);
        fleet.LoseAll();
        long kept = fleet.Saved.ContainedSteps;

        PollingWorker[] workers = Resume(fleet, older, count);
        fleet.Cluster.Run(2 * RelayedFleet.Interval);

        Assert.All(workers, worker => Assert.Contains(Remedy, worker.Error));
        Assert.All(workers, worker => Assert.Equal(0, worker.StepsTaken));
        Assert.Equal(kept, fleet.Saved.ContainedSteps);
    }

    [Theory]
    [InlineData("missing")]
    [InlineData("incomplete")]
    [InlineData("written after the start")]
    [InlineData("of another run")]
    [InlineData("beside the last", "last")]
    public void Otherwise_the_relay_wins_and_says_how_to_roll_back(string newer, string loaded = "old")
    {
        using var fleet = new RelayedFleet(workers: 2);
        using var other = new RelayedFleet(workers: 2, run: "other");
        Train(fleet, fleet.StartAll()[0], loaded, "new");
        fleet.LoseAll();
        string path = _folder["new"];
        switch (newer)
        {
            case "missing":
                File.Delete(path);
                break;
            case "incomplete":
                File.WriteAllBytes(path, File.ReadAllBytes(path)[..^100]);
                File.SetLastWriteTimeUtc(path, BeforeTheStart);
                break;
            case "written after the start":
                File.WriteAllBytes(path, File.ReadAllBytes(path));
                break;
            case "of another run":
                Train(other, other.StartAll()[0], "new", "newer");
                break;
        }

        Assert.Equal(fleet.ReadFile().Weights, Resume(fleet, loaded)[0].FirstWeights);
        Assert.Contains(Remedy, $"{fleet.Logs.Of(nameof(LogMessages.ResumesFromRelay))[0]}");
        Assert.Empty(fleet.Logs.Of(nameof(LogMessages.ReplacesCheckpoint)));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Replacing_a_checkpoint_whose_path_is_unknown_is_a_warning(bool hasLivePeer)
    {
        using var fleet = new RelayedFleet(workers: 2);
        PollingWorker first = fleet.Start(1);
        fleet.Cluster.Run(RelayedFleet.Interval);
        CheckpointState state = first.Dpwa.Worker.Checkpoints.Capture().Value;
        fleet.Cluster.Run(4 * RelayedFleet.Interval);
        if (!hasLivePeer)
            fleet.LoseAll();

        PollingWorker next = fleet.Start(0);
        next.Dpwa.Worker.Checkpoints.Import(state);
        fleet.RunUntil(() => next.StepsTaken > 0);

        Assert.Contains(Remedy, $"{Assert.Single(fleet.Logs.Of(nameof(LogMessages.ReplacesCheckpoint)))}");
    }

    [Fact]
    public void One_file_for_each_worker_is_no_choice()
    {
        using var fleet = new RelayedFleet(workers: 2);
        foreach (PollingWorker worker in fleet.StartAll())
            Train(fleet, worker, worker.Name);
        fleet.LoseAll();

        Assert.Null(Resume(fleet, "w1")[0].Error);
    }

    [Fact]
    public void A_live_peer_wins_with_a_warning()
    {
        using var fleet = new RelayedFleet(workers: 2);
        Train(fleet, fleet.Start(1), "old", "new");

        Assert.Null(Resume(fleet, "old")[0].Error);
        Assert.Single(fleet.Logs.Of(nameof(LogMessages.ReplacesCheckpoint)));
    }

    [Fact]
    public void A_final_model_replaces_only_the_newest_checkpoint()
    {
        using var fleet = new RelayedFleet(workers: 2);
        Train(fleet, fleet.StartAll()[0], "old", "new");
        fleet.RunUntil(() => fleet.Saved.IsFinal);
        fleet.LoseAll();

        Assert.Contains(Remedy, Resume(fleet, "old")[0].Error);
        fleet.LoseAll();
        Assert.Null(Resume(fleet, "new")[0].Error);
        Assert.Contains(Remedy, $"{fleet.Logs.Of(nameof(LogMessages.FinishesFromRelay))[0]}");
    }

    [Theory]
    [InlineData("sparse", "second")]
    [InlineData("ad-psgd", "second")]
    [InlineData("sparse", "")]
    public void A_run_remembers_its_first_checkpoint_through_replacements_and_restarts_of_the_relay(string method, string run)
    {
        using var spoiled = new RelayedFleet(workers: 2, method) { Steps = 2000 };
        Train(spoiled, spoiled.StartAll()[0], "older", "old", "new");
        using var fleet = new RelayedFleet(workers: 2, method, run: run) { Steps = 2000 };
        float[] chosen = new float[fleet.Length];
        DpwaCheckpoint.LoadWeights(_folder["old"], chosen);

        PollingWorker first = Resume(fleet, "old", count: 2)[0];
        Assert.Equal(chosen, first.FirstWeights);
        Train(fleet, first, "later");
        fleet.LoseAll();
        Train(fleet, fleet.Start(1), "by a worker without a checkpoint");
        fleet.LoseAll();
        fleet.Cluster.Kill(fleet.RelayIndex);
        fleet.StartRelay();

        foreach (string other in new[] { "older", "later" })
        {
            Assert.Contains(Remedy, Resume(fleet, other)[0].Error);
            fleet.LoseAll();
        }

        Assert.Equal(fleet.ReadFile().Weights, Resume(fleet, "old")[0].FirstWeights);
    }

    [Fact]
    public void Replacements_keep_the_work_of_a_rollback_that_has_only_just_begun()
    {
        using var spoiled = new RelayedFleet(workers: 2);
        Train(spoiled, spoiled.StartAll()[0], "older", "old", "new");
        using var fleet = new RelayedFleet(workers: 2, run: "second");
        Resume(fleet, "old", count: 2);
        fleet.Cluster.Run(RelayedFleet.Interval);
        fleet.LoseAll();
        float[] kept = fleet.ReadFile().Weights;

        Assert.All(Resume(fleet, "old", count: 2), worker => Assert.Equal(kept, worker.FirstWeights));
    }

    [Fact]
    public void A_later_checkpoint_of_the_abandoned_run_does_not_undo_a_rollback()
    {
        using var spoiled = new RelayedFleet(workers: 2) { Steps = 2000 };
        PollingWorker writer = spoiled.StartAll()[0];
        Train(spoiled, writer, "old");
        Train(spoiled, writer, "spoiled");
        using var fleet = new RelayedFleet(workers: 2, run: "second") { Steps = 2000 };
        Resume(fleet, "old", count: 2);
        fleet.Cluster.Run(RelayedFleet.Interval);
        fleet.LoseAll();

        Assert.Contains("move the later checkpoints of the abandoned run away", Resume(fleet, "spoiled")[0].Error);
    }

    /// <summary>Writes checkpoints, and trains on until the relay is far ahead of the last one.</summary>
    private void Train(RelayedFleet fleet, PollingWorker worker, params string[] names)
    {
        foreach (string name in names)
        {
            fleet.Cluster.Run(RelayedFleet.Interval);
            DpwaCheckpoint.Save(_folder[name], worker.Dpwa);
            File.SetLastWriteTimeUtc(_folder[name], BeforeTheStart);
        }

        fleet.Cluster.Run(4 * RelayedFleet.Interval);
    }

    private PollingWorker[] Resume(RelayedFleet fleet, string name, int count = 1)
    {
        PollingWorker[] workers = [.. Enumerable.Range(0, count).Select(fleet.Start)];
        foreach (PollingWorker worker in workers)
            DpwaCheckpoint.Load(_folder[name], worker.Dpwa);
        fleet.RunUntil(() => workers.All(worker => worker.StepsTaken > 0 || worker.HasEnded));
        return workers;
    }
}
