using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning;

/// <summary>A table in Markdown that compares gossip averaging to an all-reduce, situation by situation.</summary>
/// <param name="Name">The name on the command line. Several tables may share it.</param>
/// <param name="Title">The title.</param>
/// <param name="Figure">The figure to compare.</param>
/// <param name="Rows">The situations.</param>
internal sealed record Table(string Name, string Title, Figure Figure, IReadOnlyList<(string Situation, Trial Trial)> Rows)
{
    /// <summary>All tables.</summary>
    public static IReadOnlyList<Table> All { get; } =
    [
        new("workers", "MNIST, data divided evenly: seconds to 96.5 %", Figure.Seconds, Workers),
        new("labels", "CIFAR-10, each worker has its own classes: accuracy after 800 steps", Figure.Accuracy, [
            .. from variant in new (string Name, Func<Trial, Trial> Change)[]
               {
                   ("4 workers", trial => trial),
                   ("8 workers", trial => trial with { Workers = 8 }),
                   ("4 workers, one 10 × slower", trial => trial with { Slowdown = 10 }),
                   ("4 workers, slow link", trial => OnSlowLink(trial)),
                   ("the same before", trial => OnSlowLink(trial) with { Method = DpwaMethods.Before }),
                   ("4 workers, one 10 × slower, slow link", trial => OnSlowLink(trial) with { Slowdown = 10 }),
                   ("the same before", trial => OnSlowLink(trial) with { Slowdown = 10, Method = DpwaMethods.Before }),
               }
               select (variant.Name, variant.Change(new(Problem.Cifar10, 4) { ByLabel = true })),
        ]),
    ];

    /// <summary>The trials that the table needs, for one seed.</summary>
    public IEnumerable<Trial> Trials(int seed) => Rows
        .SelectMany(row => row.Trial.Workers == 1 ? [AllReduce(row.Trial)] : new[] { AllReduce(row.Trial), row.Trial })
        .Select(trial => trial with { Seed = seed });

    /// <summary>Returns the table in Markdown: medians, with the lowest and highest value of the seeds.</summary>
    public string Format(Results results, int seeds)
    {
        var text = new StringBuilder($"""
            **{Title}**

            | | all-reduce | Dpwa, merged model | Dpwa, worst worker | {Figure.Comparison} |
            |---|---|---|---|---|

            """);
        foreach ((string situation, Trial trial) in Rows)
        {
            Outcome?[] allReduce = Outcomes(AllReduce(trial)), gossip = Outcomes(trial);
            string[] cells =
            [
                situation,
                Spread(allReduce.Select(Merged), Figure.Digits),
                Spread(gossip.Select(Merged), Figure.Digits),
                Spread(gossip.Select(outcome => Value(outcome, outcome?.Worst)), Figure.Digits),
                Spread(allReduce.Zip(gossip, (a, g) => Figure.Compare(Merged(a), Merged(g))), Figure.ComparisonDigits),
            ];
            text.Append($"| {string.Join(" | ", cells)} |\n");
        }

        return text.ToString();

        Outcome?[] Outcomes(Trial trial) => [.. Enumerable.Range(1, seeds).Select(seed => results.Find(trial with { Seed = seed }))];
        double? Merged(Outcome? outcome) => Value(outcome, outcome?.Merged);
        double? Value(Outcome? outcome, Learned? learned) =>
            outcome is null ? null
            : learned is null ? double.PositiveInfinity
            : Figure.Of(learned);
    }

    /// <summary>A model of 400 MB with steps of a second at 100 Mbit/s needs 32 steps to cross.</summary>
    private static Trial OnSlowLink(Trial trial) =>
        trial with { Method = DpwaMethods.Default, StepTime = 1000, Bandwidth = 100, ModelSize = 400 };

    private static Trial AllReduce(Trial trial) => trial with { Method = Trial.AllReduce };

    private static string Count(int workers) => workers == 1 ? "1 worker" : $"{workers} workers";

    private static IReadOnlyList<(string Situation, Trial Trial)> Workers =>
    [
        .. from slowdown in new[] { 1, 10 }
           from workers in new[] { 1, 2, 4, 8, 16 }
           where workers > 1 || slowdown == 1
           select (
               Count(workers) + (slowdown > 1 ? $", one {slowdown} × slower" : ""),
               new Trial(Problem.Mnist, workers) { Slowdown = slowdown }),
    ];

    /// <summary>Returns the median of some values, with the lowest and the highest.</summary>
    public static string Spread(IEnumerable<double?> values, int digits)
    {
        double[] sorted = [.. values.OfType<double>().Order()];
        if (sorted.Length == 0)
            return "";
        string median = Text((sorted[(sorted.Length - 1) / 2] + sorted[sorted.Length / 2]) / 2);
        return sorted.Length == 1 ? median : $"{median} ({Text(sorted[0])}{(sorted[0] < 0 ? " to " : "–")}{Text(sorted[^1])})";

        string Text(double value) => double.IsFinite(value) ? value.ToString($"F{digits}", CultureInfo.InvariantCulture) : "never";
    }
}
