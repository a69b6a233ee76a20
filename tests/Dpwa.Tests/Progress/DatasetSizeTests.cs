using Dpwa.Progress;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Progress;

/// <summary>The size of a data set has 64 bits, costs no memory, and may change slightly between a checkpoint and the resume.</summary>
public sealed class DatasetSizeTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(63)]
    [InlineData(64)]
    [InlineData(65)]
    [InlineData(10_007)]
    public void Each_epoch_has_every_index_once(int samples)
    {
        for (long epoch = 0; epoch < 3; epoch++)
        {
            IEnumerable<long> order = Enumerable.Range(0, samples).Select(i => Permutation.IndexAt(epoch * samples + i, samples, seed: 5));
            Assert.Equal(Enumerable.Range(0, samples).Select(i => (long)i), order.Order());
        }
    }

    [Fact]
    public void All_orders_of_a_small_data_set_are_about_equally_likely()
    {
        const int epochs = 24_000;
        int[] counts =
        [
            .. Enumerable.Range(0, epochs)
                .CountBy(epoch => string.Concat(Enumerable.Range(0, 4).Select(i => Permutation.IndexAt(4L * epoch + i, 4, seed: 0))))
                .Select(order => order.Value),
        ];

        // The 99.9th percentile of the χ² distribution with 23 degrees of freedom.
        Assert.Equal(24, counts.Length);
        Assert.InRange(counts.Sum(count => Math.Pow(count - 1000, 2) / 1000), 0, 49.7);
    }

    [Fact]
    public void Five_billion_samples_need_no_more_memory_than_a_thousand()
    {
        FirstBatch(1000);
        (_, long small) = FirstBatch(1000);
        (long[] batch, long large) = FirstBatch(5_000_000_000);

        Assert.InRange(large, 0, small);
        Assert.Equal(256, batch.Distinct().Count());
        Assert.InRange(batch.Max(), uint.MaxValue, 5_000_000_000);

        static (long[] Batch, long Bytes) FirstBatch(long samples)
        {
            using var training = new Scenario(1);
            training.Connect(training[0]);
            long before = GC.GetAllocatedBytesForCurrentThread();
            training[0].Dpwa.Worker.BeginPlan(PlanRequest.Of(DataKind.Divided, samples, 256, epochs: 2, steps: null, seed: 0));
            long[] batch = training[0].Dpwa.Worker.Batches.Draw(256).IndicesIn<long>(samples);
            return (batch, GC.GetAllocatedBytesForCurrentThread() - before);
        }
    }

    [Theory]
    [InlineData(792, 3, 2, 2 * 792)]
    [InlineData(808, 3, 2, 2 * 808)]
    [InlineData(792, 5, 3, 3 * 792)]
    [InlineData(792, 3, 3, 0)]
    [InlineData(400, 3, 2, 0)]
    public void A_slightly_different_size_keeps_the_epochs_of_an_unfinished_or_extended_run(int samples, int epochs, int done, long kept)
    {
        var ledger = new Ledger();
        var beforeChange = new PlanRequest(DataKind.Divided, LengthUnit.Epochs, 3, 800, 8) { StepsDone = done * 50 };
        new PlanBuilder(beforeChange, ledger, rank: 0).Build(worldSize: 2, exchangeEvery: 1, clock: 0);

        var afterChange = new PlanRequest(DataKind.Divided, LengthUnit.Epochs, epochs, samples, 8);
        new PlanBuilder(afterChange, ledger, rank: 0).Build(worldSize: 2, exchangeEvery: 1, clock: 0);

        Assert.Equal(kept, ledger.Samples);
    }
}
