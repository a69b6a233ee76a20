namespace Dpwa.Tests.Faults;

/// <summary>Tests exchanges of random simulated clusters; <c>SeedTests</c> in tests/Long runs more of them.</summary>
public class RandomClusterTests
{
    [Fact]
    public void Without_faults_every_exchange_counts_for_both() => AssertRight(Sweep.FirstFailure(first: 1, seeds: 10, hasFaults: false));

    [Fact]
    public void Under_any_fault_models_stay_intact_and_exchanges_follow_the_equation() =>
        AssertRight(Sweep.FirstFailure(first: 1, seeds: 30, hasFaults: true));

    /// <summary>These seeds failed before each drew a ping, so they run without one.</summary>
    [Theory]
    [InlineData(1774, null)]            // A link that had served a download counted as connected forever.
    [InlineData(907728, null)]
    [InlineData(1013, null)]            // The same, and a worker copied a forwarder again and again.
    [InlineData(910469, "sparse")]      // A forwarder took the distance for a slow link.
    [InlineData(916861, "sparse")]
    [InlineData(1430, null)]
    [InlineData(905875, null)]
    [InlineData(902744, null)]
    public void Seeds_that_have_failed_before_pass(int seed, string? method) =>
        new RandomCluster(new ClusterPlan(seed, hasFaults: true, method, ping: 0)).Run();

    [Theory]
    [InlineData(2002669)]               // The saver's model had shrunk, so that all others looked huge.
    [InlineData(25)]                    // An outlier rejected the final model, and saved another after it had replaced its own.
    [InlineData(919)]                   // With GoSGD, a worker's own last steps counted as its usual distance from the others.
    [InlineData(3001181)]               // An outlier saves its own model too.
    public void Seeds_that_have_failed_with_their_ping_pass(int seed) => AssertRight(Sweep.FirstFailure(seed, seeds: 1, hasFaults: true));

    [Fact]
    public void The_same_seed_leads_to_the_same_run()
    {
        for (int seed = 1; seed <= 6; seed++)
            Assert.Equal(Trace(seed), Trace(seed));

        static ulong Trace(int seed)
        {
            var cluster = new RandomCluster(new(seed, hasFaults: true));
            cluster.Run();
            return cluster.Trace;
        }
    }

    /// <summary>Fails with the whole text, which <c>Assert.Null</c> would cut off.</summary>
    private static void AssertRight(string? failure) => Assert.True(failure is null, failure);
}
