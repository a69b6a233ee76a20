using Dpwa.Progress;

namespace Dpwa.Tests.Progress;

public class PlanTermsTests
{
    private static readonly PlanTerms Divided = new(DataKind.Divided, LengthUnit.Epochs, Samples: 1000, Length: 3);

    [Fact]
    public void A_peer_with_its_own_data_is_rejected_with_both_kinds_of_data()
    {
        PlanTerms peer = Divided with { Data = DataKind.Own, Samples = 0 };
        Assert.True(Divided.ConflictWith(peer));
        Assert.Equal("trains on its own dataset, but this worker shards a common dataset", Divided.DifferenceOf(peer));
    }

    [Fact]
    public void A_peer_that_packs_other_samples_is_rejected_with_its_samples_and_batches()
    {
        PlanTerms peer = Divided with { Samples = 250, BatchedItems = 2000 };
        Assert.True(Divided.ConflictWith(peer));
        Assert.StartsWith(
            "has a dataset of 2,000 samples in 250 batches, but this worker has 1,000 samples", Divided.DifferenceOf(peer),
            StringComparison.Ordinal);
    }
}
