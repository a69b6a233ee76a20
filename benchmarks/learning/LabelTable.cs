using System.Text;

namespace Dpwa.Benchmarks.Learning;

/// <summary>Compares Dpwa to an all-reduce when each worker has its own classes of CIFAR-10 (non-IID data).</summary>
internal static class LabelTable
{
    public const string Name = "labels";

    private static readonly Trial Usual = new(Workers: 4) { ByLabel = true };

    private static readonly (string Situation, Trial Trial)[] Rows =
    [
        ("1 worker with all data", new(Workers: 1)),
        ("4 workers", Usual),
        ("8 workers", Usual with { Workers = 8 }),
        ("4 workers, one 10 × slower", Usual with { Slowdown = 10 }),
        ("4 workers, slow link", Usual with { Method = GossipMethods.Sparse, HasSlowLink = true }),
        ("4 workers, AdamW", Usual with { Optimizer = Model.AdamW, LearningRate = 0.001 }),
    ];

    /// <summary>Trains what the table lacks, and returns it in Markdown.</summary>
    /// <param name="path">The file of the results.</param>
    /// <param name="directory">The directory with the data sets.</param>
    /// <param name="seeds">The number of seeds in a cell.</param>
    /// <param name="withDpwa">Whether to fill Dpwa's columns.</param>
    public static string Run(string path, string directory, int seeds, bool withDpwa)
    {
        var file = new ResultFile(path, $"{Trial.Columns},{Outcome.Columns}");
        var problem = new Lazy<Problem>(() => Problem.Load(Path.Combine(directory, "cifar10-ci")));
        var text = new StringBuilder("""
            **CIFAR-10, each worker has its own classes: accuracy after 800 steps**

            | | all-reduce | Dpwa, merged model | Dpwa, worst worker |
            |---|---|---|---|

            """);
        foreach ((string situation, Trial trial) in Rows)
        {
            text.Append($"| {situation} | {Cell(trial.AsAllReduce, one => one.Merged)} |");
            text.Append(withDpwa && trial.Workers > 1
                ? $" {Cell(trial, one => one.Merged)} | {Cell(trial, one => one.Worst)} |\n"
                : " | |\n");
        }

        return text.ToString();

        string Cell(Trial trial, Func<Outcome, double> accuracy) =>
            Spread.Of(Enumerable.Range(1, seeds).Select(seed => 100 * accuracy(OutcomeOf(trial with { Seed = seed }))), digits: 1);

        Outcome OutcomeOf(Trial trial) => Outcome.Of(file.GetOrAdd(trial.ToString(), () => trial.Run(problem.Value).ToString()));
    }
}
