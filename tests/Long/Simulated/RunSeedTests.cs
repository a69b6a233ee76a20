using Dpwa.Tests.Runs;

namespace Dpwa.Long.Tests.Simulated;

/// <summary>Simulates whole runs with all kinds of faults, and checks that the judge finds known bugs.</summary>
public class RunSeedTests(ITestOutputHelper output)
{
    /// <summary>The number of seeds of a simple scenario. <c>tests/runs.sh</c> sets another.</summary>
    private static readonly int Seeds = int.TryParse(Environment.GetEnvironmentVariable("DPWA_RUN_SEEDS"), out int seeds) ? seeds : 60;

    public static TheoryData<string> Scenarios => [.. RunScenario.All.Keys];

    public static TheoryData<string> Mutants => [.. RunMutants.All.Keys];

    [Theory]
    [MemberData(nameof(Scenarios))]
    public void Every_sample_is_read_and_one_model_is_saved(string scenario)
    {
        (string? failure, string figures) = RunSweep.Run(scenario, first: 1, Math.Max(2, Seeds / RunScenario.All[scenario].Cost));
        output.WriteLine(figures);
        Assert.True(failure is null, failure);
    }

    [Theory]
    [MemberData(nameof(Mutants))]
    public void A_bug_is_found(string mutant)
    {
        // The seeds take three methods in turn, and a bug may show with only one.
        int seeds = 900 / RunScenario.All[RunMutants.All[mutant].Scenario].Cost;
        string? failure = RunMutants.FirstFailure(mutant, seeds);
        Assert.True(failure is not null, $"{seeds} seeds find nothing wrong when {mutant}");
        output.WriteLine($"{mutant}: {failure.Split('\n')[0]}");
    }
}
