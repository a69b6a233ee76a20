namespace Dpwa.Tests.Faults;

/// <summary>Tests exchanges of random simulated clusters; <c>SeedTests</c> in tests/Long runs more of them.</summary>
public class RandomClusterTests
{
    [Fact]
    public void Without_faults_every_exchange_counts_for_both() => AssertRight(Sweep.FirstFailure(first: 1, seeds: 10, hasFaults: false));

    [Fact]
    public void Under_any_fault_models_stay_intact_and_exchanges_follow_the_equation() =>
        AssertRight(Sweep.FirstFailure(first: 1, seeds: 30, hasFaults: true));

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
