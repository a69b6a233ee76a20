using Dpwa.Tests.Runs;

namespace Runs;

/// <summary>Compares the results of two versions, paired by scenario and seed.</summary>
internal static class Comparison
{
    /// <summary>The percentage points by which a mean may be worse, beyond the standard error of the paired differences.</summary>
    private const double AllowedPoints = 1;

    /// <summary>Prints a line for each scenario, and the new failures. Returns false if the second version is worse.</summary>
    public static bool Print(SeedResult[] before, SeedResult[] after)
    {
        Pair[] pairs = [.. before.Join(after, KeyOf, KeyOf, (old, current) => new Pair(old, current))];
        Console.WriteLine($"{"scenario",-26}{"runs",5}{"same",5}  {"repeated, %",-29}{"missing, %",-29}failures");

        int worseMeans = 0;
        foreach (IGrouping<string, Pair> scenario in pairs.GroupBy(pair => pair.Before.Scenario))
        {
            Change repeated = ChangeOf(scenario, result => result.RepeatedShare);
            Change missing = ChangeOf(scenario, result => result.MissingShare);
            int failedBefore = scenario.Count(pair => pair.Before.Failure is not null);
            int failedAfter = scenario.Count(pair => pair.After.Failure is not null);
            Console.WriteLine(
                $"{scenario.Key,-26}{scenario.Count(),5}{scenario.Count(pair => pair.IsIdentical),5}  {repeated,-29}{missing,-29}"
                + $"{failedBefore} → {failedAfter}");
            if (repeated.IsWorse || missing.IsWorse)
                worseMeans++;
        }

        Pair[] newFailures = [.. pairs.Where(pair => pair.Before.Failure is null && pair.After.Failure is not null)];
        foreach (Pair pair in newFailures)
            Console.WriteLine(pair.After.Failure);
        Console.WriteLine(
            $"{pairs.Length} runs: {pairs.Count(pair => pair.IsIdentical)} with identical weights, {newFailures.Length} new failures, "
            + $"{worseMeans} scenarios with a worse mean (!)");
        return pairs.Length > 0 && newFailures.Length == 0 && worseMeans == 0;
    }

    private static (string, int) KeyOf(SeedResult result) => (result.Scenario, result.Seed);

    /// <summary>Compares a share over the seeds in which both versions have saved a model.</summary>
    private static Change ChangeOf(IEnumerable<Pair> pairs, Func<SeedResult, double> share)
    {
        Pair[] saved = [.. pairs.Where(pair => pair.Before.Savers > 0 && pair.After.Savers > 0)];
        if (saved.Length == 0)
            return default;
        double[] differences = [.. saved.Select(pair => 100 * (share(pair.After) - share(pair.Before)))];
        double mean = differences.Average();
        double variance = differences.Sum(difference => Math.Pow(difference - mean, 2)) / Math.Max(1, differences.Length - 1);
        return new Change(saved.Average(pair => 100 * share(pair.Before)), mean, Math.Sqrt(variance / differences.Length));
    }

    private sealed record Pair(SeedResult Before, SeedResult After)
    {
        public bool IsIdentical => Before.WeightsHash == After.WeightsHash;
    }

    private readonly record struct Change(double Before, double Difference, double StandardError)
    {
        public bool IsWorse => Difference > AllowedPoints + StandardError;

        public override string ToString() => $"{Before,6:F1} → {Before + Difference,6:F1} ± {StandardError:F1}{(IsWorse ? " !" : "")}";
    }
}
