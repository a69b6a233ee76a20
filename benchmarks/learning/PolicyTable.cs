using System.Text;

namespace Dpwa.Benchmarks.Learning;

/// <summary>A table in Markdown that compares each policy with the same training without it, seed by seed.</summary>
internal static class PolicyTable
{
    public const string Name = "policies";

    private static readonly Trial ByLabel = new(Problem.Cifar10, 4) { ByLabel = true };
    private static readonly Trial ByLabelAdam = ByLabel with { Optimizer = Model.AdamW, LearningRate = 0.001 };
    private static readonly Trial Healthy = new(Problem.Text, 4) { HasFixedSteps = true, Optimizer = Model.AdamW, LearningRate = 0.003 };

    private static readonly (string Key, string Situation, Trial Trial)[] Rows =
    [
        ("outlier_filter", "one worker diverges", new(Problem.Cifar10, 4) { HasFixedSteps = true, Diverges = true }),
        ("outlier_filter", "healthy, IID", Healthy),
        ("wait_for_exchange", "by label, SGD", ByLabel),
        ("wait_for_exchange", "by label, AdamW", ByLabelAdam),
        ("wait_for_exchange", "healthy, IID", Healthy),
    ];

    private static readonly (string Situation, Trial Trial)[] References =
        [("by label, SGD", ByLabel), ("by label, AdamW", ByLabelAdam), ("healthy, IID", Healthy)];

    /// <summary>Returns the trials that the table needs, for one seed.</summary>
    public static IEnumerable<Trial> Trials(int seed) => Rows
        .SelectMany(row => new[] { row.Trial, row.Trial with { Without = row.Key } })
        .Concat(References.SelectMany(row => new[] { Alone(row.Trial), AllReduce(row.Trial) }))
        .Select(trial => trial with { Seed = seed });

    /// <summary>Returns the tables: medians, with the lowest and highest value of the seeds.</summary>
    public static string Format(Results results, int seeds)
    {
        var text = new StringBuilder("""
            **Each policy on and off: accuracy of the worst healthy worker after 800 steps**

            | policy | training | on | off | gain, seed by seed |
            |---|---|---|---|---|

            """);
        foreach ((string key, string situation, Trial trial) in Rows)
        {
            double?[] on = Accuracies(trial), off = Accuracies(trial with { Without = key });
            text.Append($"| `{key}` | {situation} | {Cell(on)} | {Cell(off)} | {Cell(on.Zip(off, (a, b) => a - b))} |\n");
        }

        text.Append("\n| training | one worker with all data | four with Dpwa | four with an all-reduce |\n|---|---|---|---|\n");
        foreach ((string situation, Trial trial) in References)
        {
            IEnumerable<string> cells = new[] { Alone(trial), trial, AllReduce(trial) }.Select(one => Cell(Accuracies(one)));
            text.Append($"| {situation} | {string.Join(" | ", cells)} |\n");
        }

        return text.ToString();

        double?[] Accuracies(Trial trial) =>
            [.. Enumerable.Range(1, seeds).Select(seed => 100 * results.Find(trial with { Seed = seed })?.Worst?.Accuracy)];

        static string Cell(IEnumerable<double?> values) => Table.Spread(values, digits: 1);
    }

    private static Trial AllReduce(Trial trial) => trial with { Method = Trial.AllReduce };

    private static Trial Alone(Trial trial) => AllReduce(trial) with { Workers = 1, ByLabel = false, HasFixedSteps = true };
}
