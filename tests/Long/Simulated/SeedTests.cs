using Dpwa.Tests.Faults;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Simulates random clusters with all kinds of faults; see <see cref="RandomCluster"/>.</summary>
public class SeedTests
{
    /// <summary>The number of seeds and the first one. <c>tests/faults.sh</c> sets other values.</summary>
    private static readonly int Seeds = Number("DPWA_FAULT_SEEDS", 1000);
    private static readonly int First = Number("DPWA_FAULT_FIRST", 1);

    /// <summary>The method of all clusters, or null if each seed draws one.</summary>
    private static readonly string? Method = Environment.GetEnvironmentVariable("DPWA_FAULT_METHOD") is { Length: > 0 } name ? name : null;

    [Fact]
    public void Under_any_fault_models_stay_intact_and_exchanges_follow_the_equation() =>
        Sweep.AssertAllPass(First, Seeds, Method);

    [Fact]
    public void Without_faults_every_exchange_counts_for_both()
    {
        string? failure = Sweep.FirstFailure(First, seeds: 50, hasFaults: false, Method);
        Assert.True(failure is null, failure);
    }

    private static int Number(string name, int otherwise) =>
        int.TryParse(Environment.GetEnvironmentVariable(name), out int number) ? number : otherwise;
}
