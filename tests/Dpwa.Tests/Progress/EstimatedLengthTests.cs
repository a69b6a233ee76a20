using Dpwa.Progress;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Progress;

/// <summary>A sampler that packs samples into batches has a slightly different length in each worker.</summary>
public sealed class EstimatedLengthTests
{
    [Theory]
    [InlineData(1600, 201, 101, false)]
    [InlineData(1600, 200, 101, false)]
    [InlineData(1601, 200, 100, true)]
    [InlineData(1600, 220, 100, true)]
    [InlineData(1600, 200, 110, true)]
    public void Only_close_estimates_for_one_data_set_are_accepted(int items, int batches, int steps, bool conflicts) =>
        Assert.Equal(conflicts, Packed(200, 100).Terms.ConflictWith(Packed(batches, steps, items).Terms));

    [Theory]
    [InlineData(0)]
    [InlineData(200)]
    public void Samples_and_ready_made_batches_are_no_estimates(int items) =>
        Assert.True(Packed(200, 100, items).Terms.ConflictWith(Packed(200, 101, items).Terms));

    [Theory]
    [InlineData(0, 200)]
    [InlineData(80, 204)]
    public void The_run_has_the_length_of_the_worker_that_started_first(int delayOfRankZero, int batches)
    {
        using var training = new Scenario(2);
        long[] epochs = new long[2];
        training.StartLoop(training[0], dpwa => Steps(dpwa, Packed(200, 100)), after: delayOfRankZero);
        training.StartLoop(training[1], dpwa => Steps(dpwa, Packed(204, 102)));

        training.RunLoops();

        Assert.Equal([batches, batches], epochs);
        Assert.All(training.Workers, worker => Assert.Matches($"Batches: {batches} of {batches} read", $"{worker.Merged!.Summary}"));

        IEnumerable<int> Steps(DpwaConnection dpwa, PlanRequest request)
        {
            dpwa.Worker.BeginPlan(request);
            while (dpwa.Worker.Continues(Timeout.InfiniteTimeSpan)!.Value)
            {
                epochs[dpwa.Rank] = dpwa.Worker.Batches.Draw(1).ShardLength;
                dpwa.Worker.Batches.Consume();
                yield return 0;
            }
        }
    }

    [Fact]
    public void A_resume_keeps_the_estimated_epoch_but_takes_a_few_more_steps()
    {
        using var training = new Scenario(1);
        training.Connect(training[0]);
        training[0].Dpwa.Worker.BeginPlan(Packed(200, 100));
        training[0].Dpwa.Worker.Loop.Progress.Refresh();

        training[0].Dpwa.Worker.BeginPlan(Packed(201, 103));

        Assert.Equal(Packed(200, 103).Terms, training[0].Dpwa.Worker.Batches.Draw(1).Plan.Terms);
    }

    private static PlanRequest Packed(int batches, int steps, int items = 1600) =>
        new(DataKind.Divided, LengthUnit.Steps, steps, batches, Batch: 1) { BatchedItems = items };
}
