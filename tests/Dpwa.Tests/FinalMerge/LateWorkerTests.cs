using Dpwa.Progress;

namespace Dpwa.Tests.FinalMerge;

/// <summary>A worker that arrives after the final merge either gets the final model, or must not go on.</summary>
public sealed class LateWorkerTests
{
    private const int Steps = 20;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void It_has_missed_the_end_only_if_the_saver_is_lost_during_its_download(bool isSaverLost)
    {
        using var fleet = new SparseFleet(2);
        (SparseFleet.Worker saver, SparseFleet.Worker late) = (fleet.Workers[0], fleet.Workers[1]);
        fleet.Run(TrainAloneAsync, [saver]);
        fleet.Connect(late, isRestarted: true);
        if (isSaverLost)
            fleet.Cluster.After(SparseFleet.Transfer / 2, () => fleet.Cluster.Kill(0));

        fleet.Run(ArriveAsync, [late]);

        Assert.Equal((isSaverLost, !isSaverLost), (late.Result.HasMissedEnd, late.Weights.SequenceEqual(saver.Weights)));

        static async Task TrainAloneAsync(SparseFleet.Worker worker)
        {
            await worker.TrainByPlanAsync(Steps);
            await worker.MergeAsync();
        }

        static async Task ArriveAsync(SparseFleet.Worker worker)
        {
            worker.Dpwa.Worker.BeginPlan(new PlanRequest(DataKind.Counted, LengthUnit.Steps, Steps, Samples: 0, Batch: 1));
            await worker.UntilAsync(() => worker.Dpwa.Worker.View.IsEnding);
            await worker.MergeAsync();
        }
    }
}
