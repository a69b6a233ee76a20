using Dpwa.Monitoring;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.FinalMerge;

/// <summary>One worker saves the merged model, whichever die or come late.</summary>
public sealed class SavingTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private string Model => Path.Combine(_folder.Location, "model.dat");

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData(2, 0, 1)]
    [InlineData(2, 1, 0)]
    [InlineData(5, 0, 1)]
    public void The_first_survivor_replaces_the_model_of_an_earlier_training_without_waiting_for_the_dead(int workers, int dead, int saver)
    {
        using var training = new Scenario(workers);
        Write(Model, training, secondsAgo: 60);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(200)));
        training.Cluster.After(150 * Scenario.StepTime, () => training.Cluster.Kill(dead));
        training.RunLoops();

        Assert.Equal([saver], training.Workers.Where(worker => worker.Merged?.Saves is true).Select(worker => worker.Index));
        Assert.InRange(training.Cluster.Now - training[saver].EndedAt, TimeSpan.Zero, TimeSpan.FromSeconds(10));
        Assert.Equal(Model, training[saver].Merged!.Save(Model, path => File.WriteAllText(path, "new")));
        Assert.All(training.Workers.Where(worker => worker.Index != saver), worker => Assert.Null(worker.Merged?.Save(Model, Unexpected)));
        Assert.Equal("new", File.ReadAllText(Model));
    }

    [Fact]
    public void A_dead_worker_to_which_nobody_could_connect_is_not_waited_for_either()
    {
        using var training = new Scenario(2);
        training.Cluster.IsBehindFirewall = worker => worker == 1;
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(100)));
        training.Cluster.After(90 * Scenario.StepTime, () => training.Cluster.Kill(1));
        training.RunLoops();
        Assert.InRange(training.Cluster.Now - training[0].EndedAt, TimeSpan.Zero, TimeSpan.FromSeconds(10));
        Assert.Equal(Contribution.Gone, training[0].Merged!.Summary.Workers[1].Contribution);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void An_isolated_worker_keeps_both_the_saved_model_and_its_own(bool isSaved)
    {
        using var training = new Scenario(2);
        if (isSaved)
            Write(Model, training, secondsAgo: 60);
        training.StartLoop(training[0], dpwa => dpwa.Steps(20));
        training.RunLoops();

        string path = training[0].Merged!.Save(Model, Weights)!;
        Assert.Equal(isSaved ? "model.w1.dat" : "model.dat", Path.GetFileName(path));
        Assert.Equal(isSaved ? 1 : 0, training.Logged(nameof(LogMessages.SavesBeside)).Length);

        Assert.Equal(path, training[0].Merged!.Save(Model, Weights));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_worker_that_wakes_up_after_the_end_stops_and_keeps_the_saved_model(bool hasPeerLeft)
    {
        using var training = new Scenario(2) { MergeWait = TimeSpan.FromSeconds(5) };
        training.StartLoop(training[1], dpwa => dpwa.Steps(100));
        training.StartLoop(training[0], dpwa => dpwa.Steps(100), step => training[0].Slowdown = step < 30 ? 1 : 1000);
        training.Cluster.After(900 * Scenario.StepTime, () =>
        {
            training[1].Merged!.Save(Model, Weights);
            if (hasPeerLeft)
                training[1].Dpwa.Dispose();
        });
        training.RunLoops();

        Assert.InRange(training[0].Step, 30, 33);
        Assert.Equal((hasPeerLeft, true), (training[0].HasMissedEnd, training[1].Merged!.Saves));
        if (hasPeerLeft)
        {
            // A finally block must not get a model to save either.
            Assert.True(Assert.Throws<DpwaJoinException>(() => training[0].Dpwa.FinalMerge()).HasRunEnded);
            return;
        }

        Assert.Equal((RunOutcome.Completed, false), (training[0].Merged!.Summary.Outcome, training[0].Merged!.Saves));
        training[1].Dpwa.Dispose();
        Assert.Null(training[0].Merged!.Save(Model, Unexpected));
    }

    [Theory]
    [InlineData("is killed")]
    [InlineData("throws")]
    [InlineData("exits")]
    [InlineData("hangs")]
    public void The_next_rank_saves_if_the_saver_fails(string failure)
    {
        using var training = new Scenario(3);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();

        if (failure == "throws")
            Assert.Throws<IOException>(() => training[0].Merged!.Save(Model, _ => throw new IOException("The disk is full.")));
        else if (failure == "exits")
            training[0].Dpwa.Dispose();
        else if (failure == "is killed")
            training.Cluster.Kill(0);

        Assert.Equal(Model, training[1].Merged!.Save(Model, path => File.WriteAllText(path, "w2")));
        Assert.Null(training[2].Merged!.Save(Model, path => File.WriteAllText(path, "w3")));
        Assert.Equal(("w2", Model), (training[2].Merged!.Summary.SavedBy, training[2].Merged!.Summary.SavedTo));
        training[1].Dpwa.Dispose();
        Assert.Equal([Model], Directory.GetFileSystemEntries(_folder.Location));
    }

    [Theory]
    [InlineData("fails")]
    [InlineData("exits")]
    [InlineData("saves")]
    public void The_rescue_file_is_written_only_if_every_save_fails(string secondWorker)
    {
        using var training = new Scenario(2);
        training.Cluster.RescueFolder = Directory.CreateDirectory(_folder["rescue"]).FullName;
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();

        FailToSave(0);
        if (secondWorker == "fails")
            FailToSave(1);
        else if (secondWorker == "saves")
            training[1].Merged!.Save(Model, Weights);
        training[1].Dpwa.Dispose();
        training.Cluster.Run(TimeSpan.FromSeconds(1));
        training[0].Dpwa.Dispose();

        string[] rescued = Directory.GetFiles(_folder["rescue"]);
        RunSummary summary = training[secondWorker == "fails" ? 1 : 0].Merged!.Summary;
        Assert.Equal(secondWorker != "saves", summary.HaveSavesFailed);
        Assert.Equal(secondWorker != "saves", rescued.Any(path => $"{summary}".Contains(path, StringComparison.Ordinal)));
        Assert.Equal(secondWorker == "saves", rescued is []);

        void FailToSave(int worker) =>
            Assert.Throws<IOException>(() => training[worker].Merged!.Save(Model, _ => throw new IOException("The disk is full.")));
    }

    [Fact]
    public void A_timed_out_saver_leaves_the_next_save_to_its_replacement()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();
        Assert.Equal(Model, training[1].Merged!.Save(Model, Weights));
        training.Cluster.Run(TimeSpan.FromSeconds(1));

        Assert.Null(training[0].Merged!.Save(Model, Unexpected));

        Assert.Equal([false, true], training.Workers.Select(worker => worker.Merged!.Saves));
    }

    [Theory]
    [InlineData("model.dat")]
    [InlineData("tokenizer.dat")]
    public void Each_save_fails_over_by_itself(string name)
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();
        string second = Path.Combine(_folder.Location, "other", name);

        Assert.Equal(Model, training[0].Merged!.Save(Model, Weights));
        Assert.Null(training[1].Merged!.Save(Model, Unexpected));
        training.Cluster.Kill(0);

        Assert.Equal(second, training[1].Merged!.Save(second, Weights));
    }

    [Fact]
    public void A_save_that_only_the_first_worker_makes_does_not_confirm_another()
    {
        using var training = new Scenario(2);
        Array.ForEach(training.Workers, worker => training.StartLoop(worker, dpwa => dpwa.Steps(20)));
        training.RunLoops();
        Assert.Null(training[0].Merged!.Summary.SavedTo);

        training[0].Merged!.Save(Path.Combine(_folder.Location, "notes.txt"), Weights);
        training[0].Dpwa.Dispose();

        Assert.Equal(Model, training[1].Merged!.Save(Model, Weights));
    }

    [Fact]
    public void A_worker_that_has_failed_to_write_can_try_again()
    {
        using var training = new Scenario(1);
        training.StartLoop(training[0], dpwa => dpwa.Steps(2));
        training.RunLoops();

        Assert.Throws<IOException>(() => training[0].Merged!.Save(Model, _ => throw new IOException("The disk is full.")));
        Assert.Equal(Model, training[0].Merged!.Save(Model, Weights));
    }

    [Fact]
    public void A_folder_is_saved_into_one_that_has_checkpoints()
    {
        using var training = new Scenario(1);
        training.StartLoop(training[0], dpwa => dpwa.Steps(2));
        training.RunLoops();
        string output = Directory.CreateDirectory(Path.Combine(_folder.Location, "out", "checkpoint-1")).Parent!.FullName;

        training[0].Merged!.Save(output, path => File.WriteAllText(Path.Combine(Directory.CreateDirectory(path).FullName, "weights"), ""));

        Assert.Equal(["checkpoint-1", "weights"], Directory.GetFileSystemEntries(output).Select(Path.GetFileName).Order());
        Assert.Equal([output], Directory.GetFileSystemEntries(_folder.Location));
    }

    [Theory]
    [InlineData("README.md", "")]
    [InlineData("tokenizer.json", "")]
    [InlineData("training_args.bin", "")]
    [InlineData("events.out", "")]
    [InlineData("model.safetensors", "model.w1")]
    public void Only_weights_are_in_the_way_of_an_isolated_worker_and_its_own_stay_in_the_folder(string existing, string subfolder)
    {
        using var training = new Scenario(2);
        training.StartLoop(training[0], dpwa => dpwa.Steps(20));
        training.RunLoops();
        string output = Directory.CreateDirectory(_folder["out"]).FullName;
        File.WriteAllText(Path.Combine(output, existing), "earlier");

        string saved = training[0].Merged!.Save(output, path => Array.ForEach(
            ["README.md", "tokenizer.json", "training_args.bin", "model.safetensors"],
            name => Weights(Path.Combine(Directory.CreateDirectory(path).FullName, name))))!;

        Assert.Equal(Path.Combine(output, subfolder), saved);
        Assert.Equal("weights", File.ReadAllText(Path.Combine(saved, "model.safetensors")));
    }

    private static void Weights(string path) => File.WriteAllText(path, "weights");

    private static void Unexpected(string path) => Assert.Fail($"A second worker has written {path}.");

    private static void Write(string path, Scenario training, int secondsAgo)
    {
        File.WriteAllText(path, "weights");
        training.EnsureConnected(training[0]);
        File.SetLastWriteTimeUtc(path, training.Cluster.Host(0)!.GetUtcNow().UtcDateTime.AddSeconds(-secondsAgo));
    }
}
