using Dpwa.Tests.Faults;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Simulates random clusters with all kinds of faults; see <see cref="RandomCluster"/>.</summary>
public class SeedTests
{
    /// <summary>The number of seeds and the first one. <c>tests/faults.sh</c> sets other values.</summary>
    private static readonly int Seeds = Number("DPWA_FAULT_SEEDS", 1000);
    private static readonly int First = Number("DPWA_FAULT_FIRST", 1);

    [Fact]
    public void Whatever_goes_wrong_models_are_whole_and_every_exchange_follows_the_equation() => Sweep.AssertAllPass(First, Seeds);

    [Fact]
    public void Without_faults_every_exchange_counts_for_both()
    {
        string? failure = Sweep.FirstFailure(First, seeds: 50, hasFaults: false);
        Assert.True(failure is null, failure);
    }

    [Theory]
    [InlineData(3248)] // The side that has dialed answers with a body before the other has received a heartbeat.
    [InlineData(3604)] // In a push-sum, the weight of a fast worker shrinks between any two offers.
    public void Seeds_that_have_found_a_fault_pass(int seed) => Sweep.AssertAllPass(seed, seeds: 1);

    private static int Number(string name, int otherwise) =>
        int.TryParse(Environment.GetEnvironmentVariable(name), out int number) ? number : otherwise;
}
