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
        new("workers", "MNIST, data divided evenly: steps to 96.5 %", Figure.Steps, Workers),
        new("workers", "MNIST, data divided evenly: seconds to 96.5 %", Figure.Seconds, Workers),
        new("nets", "Networks, optimizers and learning rates: steps to the target", Figure.Steps, [
            .. from net in new (string Name, Trial Trial)[]
               {
                   ("LeNet, SGD 0.01", new(Problem.Cifar10, 1)),
                   ("LeNet, SGD 0.03", new(Problem.Cifar10, 1) { LearningRate = 0.03 }),
                   ("BatchNorm, SGD 0.01", new(Problem.BatchNorm, 1)),
                   ("BatchNorm, SGD 0.03", new(Problem.BatchNorm, 1) { LearningRate = 0.03 }),
                   ("BatchNorm, AdamW 0.001", new(Problem.BatchNorm, 1) { Optimizer = Model.AdamW, LearningRate = 0.001 }),
                   ("transformer, AdamW 0.001", new(Problem.Text, 1) { Optimizer = Model.AdamW, LearningRate = 0.001 }),
               }
               from workers in new[] { 1, 4, 8 }
               select ($"{net.Name}, {Count(workers)}", net.Trial with { Workers = workers }),
        ]),
        new("links", "A model of 50 MB, steps of 1 s, four workers: seconds to 96.5 % on MNIST", Figure.Seconds, [
            ("one worker alone", new(Problem.Mnist, 1) { StepTime = 1000 }),
            .. new[] { 10, 100, 1000 }.Select(bandwidth =>
                ($"{bandwidth} Mbit/s", new Trial(Problem.Mnist, 4) { StepTime = 1000, Bandwidth = bandwidth, ModelSize = 50 })),
        ]),
        new("labels", "Each worker has its own classes: accuracy after 800 steps", Figure.Accuracy, [
            .. from data in new[] { (Name: "MNIST", Problem: Problem.Mnist), (Name: "CIFAR-10", Problem: Problem.Cifar10) }
               from workers in new[] { 4, 8 }
               let trial = new Trial(data.Problem, workers) { ByLabel = true }
               from variant in new[]
               {
                   ("", trial),
                   (", learning rate 0.03", trial with { LearningRate = 0.03 }),
                   (", one 10 × slower", trial with { Slowdown = 10 }),
               }
               select ($"{data.Name}, {Count(workers)}{variant.Item1}", variant.Item2),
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
                Spread(allReduce.Zip(gossip, (a, g) => Figure.Compare(Merged(a), Merged(g), trial)), Figure.ComparisonDigits),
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
