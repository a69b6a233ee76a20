namespace Dpwa.Tests.Faults;

/// <summary>Tests exchanges of random simulated clusters; <c>bash tests/faults.sh</c> runs more of them.</summary>
public class RandomClusterTests
{
    [Fact]
    public void Without_faults_every_exchange_counts_for_both() => AssertRight(Sweep.FirstFailure(first: 1, seeds: 50, hasFaults: false));

    [Fact]
    public void Whatever_goes_wrong_models_are_whole_and_every_exchange_follows_the_equation() =>
        AssertRight(Sweep.FirstFailure(first: 1, seeds: 80, hasFaults: true));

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

    [Fact]
    public void A_known_bug_is_found() => Assert.NotNull(Mutants.FirstFailure("half of a tensor is averaged", seeds: 20));

    /// <summary>Fails with the whole text, which <c>Assert.Null</c> would cut off.</summary>
    private static void AssertRight(string? failure) => Assert.True(failure is null, failure);
}
