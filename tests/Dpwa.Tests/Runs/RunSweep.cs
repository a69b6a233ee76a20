using System.Globalization;

namespace Dpwa.Tests.Runs;

/// <summary>Runs many seeds of a <see cref="RunScenario"/>.</summary>
internal static class RunSweep
{
    /// <summary>Returns what is wrong with the first seed that fails; null if all are right.</summary>
    public static string? FirstFailure(string scenario, int first, int seeds) =>
        Results(scenario, first, seeds).FirstOrDefault(result => result.Failure is not null)?.Failure;

    /// <summary>Returns what is wrong with every seed that fails, or null, and the mean figures as a line of a table.</summary>
    public static (string? Failure, string Figures) Run(string scenario, int first, int seeds)
    {
        SeedResult[] results = [.. Results(scenario, first, seeds)];
        string[] failures = [.. results.Select(result => result.Failure).OfType<string>()];
        SeedResult[] saved = [.. results.Where(result => result.Savers > 0)];
        return (failures.Length == 0 ? null : string.Join('\n', failures), saved.Length == 0 ? "" : FiguresOf(scenario, saved));
    }

    private static IEnumerable<SeedResult> Results(string scenario, int first, int seeds) =>
        Enumerable.Range(first, seeds).Select(seed => SeedResult.Of(scenario, seed));

    private static string FiguresOf(string scenario, SeedResult[] runs) => string.Create(
        CultureInfo.InvariantCulture,
        $"{scenario,-26}{runs.Length,5} runs, read twice {runs.Average(run => run.RepeatedShare),6:P1}, lost "
        + $"{runs.Average(run => run.MissingShare),6:P2} (at most {runs.Max(run => run.MissingShare),6:P1}), cut off "
        + $"{runs.Count(run => run.WasCutOff),3}, "
        + $"two savers {runs.Count(run => run.Savers > 1),3} ({runs.Count(run => run.Savers > 1 && !run.WasCutOff)} connected)");
}
