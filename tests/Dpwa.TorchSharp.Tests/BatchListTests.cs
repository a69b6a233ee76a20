using Dpwa.TorchSharp.Tests.Support;

namespace Dpwa.TorchSharp.Tests;

/// <summary>A training on 214 ready-made batches, of which the last is short.</summary>
public sealed class BatchListTests
{
    [Theory]
    [InlineData(1, 1)]
    [InlineData(2, 1)]
    [InlineData(3, 4)]
    [InlineData(3, 4, "reader")]
    public void All_batches_are_read_and_no_full_one_follows_the_short_one(int workers, int slowdown, string data = "batches")
    {
        using var run = new JoinedRun(workers) { Data = data };
        for (int rank = 0; rank < workers; rank++)
            run.Start(rank, rank == 1 ? slowdown : 1);

        run.Run();

        Assert.All(run.Seen.Passes, sizes => Assert.Equal(sizes.OrderDescending(), sizes));
        Assert.Equal(JoinedRun.Samples, run.Seen.Samples.CountBy(sample => sample).Count(reads => reads.Value >= JoinedRun.Epochs));
        Assert.All(run.Seen.Ends, end => Assert.Equal(("batches", 4 * 214), (end.Summary.Unit, end.Summary.SamplesRead)));
    }

    [Theory]
    [InlineData(1, 100)]
    [InlineData(2, 100)]
    [InlineData(2, JoinedRun.Samples - 1)]
    public void A_batch_that_is_always_skipped_is_unread_and_the_run_ends(int workers, long badSample)
    {
        long skips = 0;
        using var run = new JoinedRun(workers) { Data = "batches", Skips = batch => batch.Contains(badSample) && ++skips > 0 };
        for (int rank = 0; rank < workers; rank++)
            run.Start(rank);

        run.Run();

        // At the end of the run, both workers may draw the same batch.
        Assert.InRange(skips, JoinedRun.Epochs, JoinedRun.Epochs + workers - 1);
        Assert.All(run.Seen.Ends, end => Assert.Equal((RunOutcome.Completed, skips), (end.Summary.Outcome, end.Summary.SamplesUnread)));
    }
}
