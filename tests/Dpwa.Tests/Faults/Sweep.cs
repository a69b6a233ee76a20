namespace Dpwa.Tests.Faults;

/// <summary>Runs many random clusters.</summary>
internal static class Sweep
{
    /// <summary>Returns what is wrong with the first seed that fails; null if all are right. By default, each draws its method.</summary>
    public static string? FirstFailure(int first, int seeds, bool hasFaults, string? method = null) =>
        Run(first, seeds, hasFaults, method, []).FirstOrDefault();

    /// <summary>Fails with every seed that does, or if an <see cref="Occurrence"/> is too rare for the judges to mean much.</summary>
    public static void AssertAllPass(int first, int seeds, string? method = null)
    {
        Dictionary<Occurrence, int> seedsWith = [];
        string[] failures = [.. Run(first, seeds, hasFaults: true, method, seedsWith)];
        TestContext.Current.TestOutputHelper?.WriteLine($"Of {seeds} seeds: {string.Join(", ", seedsWith.OrderBy(pair => pair.Key))}");
        Assert.True(failures is [], string.Join('\n', failures));

        // The rarest ones are in about one of a hundred seeds.
        if (method is null)
            Assert.All(Enum.GetValues<Occurrence>(), what => Assert.InRange(seedsWith.GetValueOrDefault(what), seeds / 300, seeds));
    }

    private static IEnumerable<string> Run(int first, int seeds, bool hasFaults, string? method, Dictionary<Occurrence, int> seedsWith)
    {
        int exchanges = 0, oneSided = 0;
        for (int seed = first; seed < first + seeds; seed++)
        {
            var plan = new ClusterPlan(seed, hasFaults, method);
            var cluster = new RandomCluster(plan);
            if (Record.Exception(cluster.Run) is { } error)
                yield return $"Seed {seed} ({plan}): {error}\nThe log ends with:\n{string.Join('\n', plan.Logs.Lines.TakeLast(20))}";

            foreach (Occurrence what in cluster.Occurrences.Where(pair => pair.Value > 0).Select(pair => pair.Key))
                seedsWith[what] = seedsWith.GetValueOrDefault(what) + 1;
            exchanges += cluster.Occurrences.GetValueOrDefault(Occurrence.Exchange);
            oneSided += cluster.Occurrences.GetValueOrDefault(Occurrence.OneSidedExchange);
        }

        // If a connection breaks between the two receipts, only one side can know that the exchange counts.
        if (oneSided > 5 + exchanges / 1000)
            yield return $"{oneSided} of {exchanges} exchanges have changed only one side.";
    }
}
