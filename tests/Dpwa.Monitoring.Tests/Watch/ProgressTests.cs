using Dpwa.Cli.Watch;
using Dpwa.Monitoring.Tests.Support;

namespace Dpwa.Monitoring.Tests.Watch;

/// <summary>Tests the progress and the time left, as the tools show them.</summary>
public sealed class ProgressTests
{
    [Fact]
    public void The_progress_is_that_of_the_furthest_worker_that_answers()
    {
        WorkerView dead = With("w3", 0.9, 1) with { State = WatchState.NotAnswering };

        Assert.Equal(new(0.5, 60), Views.At(0, With("w1", 0.2, 400), With("w2", 0.5, 60), dead).Progress);
    }

    [Fact]
    public void The_ETA_ignores_a_worker_that_finished_early() =>
        Assert.Equal(new(0.5, 70), Views.At(0, With("w1", 0.5, 10, WorkerPhase.Merging), With("w2", 0.4, 70)).Progress);

    [Fact]
    public void A_program_without_a_plan_has_no_progress() => Assert.Null(Views.At(0, Views.Running("w1")).Progress);

    [Theory]
    [InlineData(0.29, null, "29%", null)]
    [InlineData(0.999, 4.0, "99%", "a few seconds left")]
    [InlineData(0.5, 42.0, "50%", "about 40 s left")]
    [InlineData(0.5, 58.0, "50%", "about 1 min left")]
    [InlineData(0.5, 9_000.0, "50%", "about 2.5 h left")]
    [InlineData(0.001, 259_200.0, "0%", "about 3 days left")]
    public void Progress_values_are_rounded(double done, double? seconds, string percent, string? left)
    {
        var progress = new ClusterProgress(done, seconds);

        Assert.Equal((percent, left), (progress.Percent, progress.TimeLeft));
    }

    [Theory]
    [InlineData(0.0, 0.0, true)]
    [InlineData(1.0, 1e9, true)]
    [InlineData(-0.1, 1.0, false)]
    [InlineData(1.1, 1.0, false)]
    [InlineData(0.5, -1.0, false)]
    [InlineData(0.5, 1e300, false)]
    public void A_status_with_an_impossible_progress_is_rejected(double done, double seconds, bool isValid) =>
        Assert.Equal(isValid, WorkerStatus.TryDecode(With("w1", done, seconds).Status!.Encode()) is not null);

    private static WorkerView With(string name, double done, double seconds, WorkerPhase phase = WorkerPhase.Training)
    {
        WorkerView worker = Views.Running(name);
        return worker with { Status = worker.Status! with { Progress = done, SecondsLeft = seconds, Phase = phase } };
    }
}
