using Dpwa.Checkpoints;
using Dpwa.FinalMerge;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using static Dpwa.Tests.FinalMerge.SparseFleet;
using Worker = Dpwa.Tests.FinalMerge.SparseFleet.Worker;

namespace Dpwa.Tests.FinalMerge;

/// <summary>Only the saver runs the rest of a program that believes that it runs alone.</summary>
public sealed class StandbyTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly SparseFleet _fleet = new(3);
    private readonly int?[] _codes = new int?[3];

    public StandbyTests() => _fleet.Cluster.RescueFolder = _folder["rescue"];

    private PostMergeDuties Saver => _fleet[0].Dpwa.Worker.Ended!;

    public void Dispose()
    {
        _fleet.Dispose();
        _folder.Dispose();
    }

    [Fact]
    public void The_others_wait_without_a_limit_and_repeat_nothing_after_an_error()
    {
        Train();
        Assert.Throws<IOException>(() => _fleet[0].Result.Save(_folder["model"], _ => throw new IOException("The disk is full.")));
        Assert.Equal([Saving.Returns, null, null], CodesAfter(seconds: 700));

        Saver.ReleaseStandbys(trainsAgain: false);
        _fleet[0].Close();

        Assert.Equal([Saving.Returns, 0, 0], CodesAfter(seconds: 1));
        Assert.Single(_fleet[1].Logs.Of(nameof(LogMessages.StandsBy)));
        Assert.True(_fleet[0].Result.Summary.HaveSavesFailed);
        AssertRescued();
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    [InlineData(true, true)]
    public void The_next_worker_replaces_a_lost_saver_unless_that_has_saved(bool isKilled, bool hasSaved)
    {
        Train();
        if (hasSaved)
            Save(_fleet[0]);
        Assert.Equal([Saving.Returns, null, null], CodesAfter(seconds: 5));

        if (isKilled)
            _fleet.Cluster.Kill(0);
        else
            _fleet[0].Close();

        Assert.Equal(hasSaved ? [1, 1] : [Saving.Returns, null], CodesAfter(seconds: 60)[1..]);
        Assert.Equal((!hasSaved, !hasSaved), (_fleet[1].Result.Saves, _fleet[1].Result.HasFinalModel));
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(700, false)]
    [InlineData(0, true)]
    public void All_follow_into_another_run_with_the_savers_exact_weights(int secondsBetween, bool reachOnlySaver)
    {
        _fleet.Cluster.IsDropped = (_, to) => reachOnlySaver && to != 0;
        Train();
        CodesAfter(secondsBetween);
        TimeSpan began = _fleet.Cluster.Now;

        Saver.ReleaseStandbys(trainsAgain: true);
        _fleet[0].Close();

        Assert.InRange((_fleet.Cluster.Now - began) / Transfer, 1, 2.5);
        Assert.All(CodesAfter(seconds: 60), code => Assert.Equal(Saving.Returns, code));
        Assert.All(_fleet.Workers, worker => Assert.Equal(_fleet[0].Weights, worker.Weights));
        Assert.Equal([_folder["model"], null, null], _fleet.Workers.Select(Save));
    }

    [Fact]
    public void The_rescue_file_has_the_live_weights_until_a_save_is_confirmed()
    {
        Train();
        _fleet[0].Weights[0]++;
        Array.ForEach(_fleet.Workers, worker => worker.Dpwa.Worker.KeepFinalModel());
        AssertRescued();

        Save(_fleet[0]);
        Saver.KeepFinalModel();
        Saver.ReleaseStandbys(trainsAgain: false);

        Assert.Empty(Directory.GetFiles(_folder["rescue"]));
        Assert.Null(_fleet[0].Result.Summary.RescueFile);
    }

    [Fact]
    public void The_next_training_deletes_the_rescue_file()
    {
        Train();
        Saver.KeepFinalModel();
        Assert.Single(Directory.GetFiles(_folder["rescue"]));

        Saver.ReleaseStandbys(trainsAgain: true);

        Assert.Empty(Directory.GetFiles(_folder["rescue"]));
    }

    [Fact]
    public void A_sweep_without_standbys_keeps_only_its_last_rescue_file()
    {
        // Without the worker that has started the run, the program may believe that it is not the one to save.
        Worker[] others = _fleet.Workers[1..];
        for (int training = 1; training <= 3; training++)
        {
            _fleet.Run(worker => worker.TrainAsync(30), others);
            _fleet.Run(worker => worker.MergeAsync(), others);
            Array.ForEach(others, worker => worker.Close());
        }

        Assert.EndsWith("-3.final.safetensors", Assert.Single(Directory.GetFiles(_folder["rescue"])));
    }

    [Fact]
    public void A_rescue_file_that_cannot_be_written_is_only_a_warning()
    {
        File.WriteAllText(_folder["rescue"], "not a folder");
        Train();
        Saver.KeepFinalModel();
        Assert.Equal(nameof(LogMessages.NoRescueFile), Assert.Single(_fleet.Warnings).Event);
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(4, 0)]
    [InlineData(8, 0)]
    [InlineData(9, 0)]
    [InlineData(-8, 0)]
    [InlineData(0, 4)]
    public void If_all_workers_leave_exactly_one_goes_on_with_a_model(int stepsApart, int secondsOfOutage)
    {
        _fleet.Run(worker => worker.TrainAsync(30));
        _fleet.Partitions.Add(new(0, 0, _fleet.Cluster.Now, _fleet.Cluster.Now + TimeSpan.FromSeconds(secondsOfOutage)));
        _fleet.Run(async worker =>
        {
            await worker.TrainAsync(stepsApart * (stepsApart < 0 ? worker.Index - 2 : worker.Index));
            await worker.MergeAsync(isLeaving: true);
            _ = StandByAsync(worker);
        });

        CodesAfter(seconds: 30);
        Worker saver = Assert.Single(_fleet.Workers, worker => _codes[worker.Index] == Saving.Returns);
        Assert.True(saver.Result is { Saves: true, HasFinalModel: true });
        saver.Dpwa.Worker.ReleaseStandbys(trainsAgain: false);
        Assert.Equal([Saving.Returns, 0, 0], CodesAfter(seconds: 5).Order());
    }

    /// <summary>Returns as soon as the saver has the final model.</summary>
    private void Train()
    {
        _fleet.Run(worker => worker.TrainAsync(30));
        _fleet.Run(worker => MergeAsync(worker) is var merge && worker.Index == 0 ? merge : Task.CompletedTask);

        async Task MergeAsync(Worker worker)
        {
            await worker.MergeAsync();
            await StandByAsync(worker);
        }
    }

    private async Task StandByAsync(Worker worker)
    {
        int? code = null;
        await worker.UntilAsync(() => (code = worker.Result.StandBy(TimeSpan.Zero)) is not null);
        await worker.UntilAsync(() => worker.Dpwa.Worker.TryTakeFinalModel(TimeSpan.Zero));
        _codes[worker.Index] = code;
        if (!worker.Result.Saves)
            await worker.Dpwa.DisposeAsync();
    }

    private int?[] CodesAfter(int seconds)
    {
        _fleet.Cluster.Run(TimeSpan.FromSeconds(seconds));
        return _codes;
    }

    private string? Save(Worker worker) => worker.Result.Save(_folder["model"], path => File.WriteAllText(path, "weights"));

    private void AssertRescued()
    {
        string path = Assert.Single(Directory.GetFiles(_folder["rescue"]));
        Assert.Contains(path, _fleet[0].Result.Summary.ToString(), StringComparison.Ordinal);
        using var file = new CheckpointFile(path);
        file.Load([.. LiveTensor.Of(_fleet[2])]);
        Assert.Equal(_fleet[0].Weights, _fleet[2].Weights);
    }
}
