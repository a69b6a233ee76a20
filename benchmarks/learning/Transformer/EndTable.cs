using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Compares the end of a sparse run with the exact mean of all workers' models in the same training.</summary>
internal static class EndTable
{
    public const string Name = "end";

    private static readonly Recipe Usual = new() { Method = DpwaMethods.Default, Workers = 4, Link = 128, Rate = 0.016 };
    private static readonly Recipe Constant = Usual with { HasConstantRate = true, Steps = 500, Rate = 0.004 };
    private static readonly Recipe Images = Usual with { Optimizer = OptimizerKind.Sgd, Batch = 32, Steps = 500, Rate = 0.032 };
    private static readonly Recipe RareTokens = Usual with { Text = Problem.RareTokens, Batch = 32, Steps = 500, Rate = 0.064 };

    private static readonly (string Situation, Recipe Recipe)[] Rows =
    [
        .. from workers in (int[])[4, 8, 16, 32] select ($"{workers} workers", Usual with { Workers = workers }),
        ("N = 16, a quarter of the learning rate", Usual with { Workers = 16, Rate = Usual.Rate / 4 }),
        .. from workers in (int[])[4, 16, 32] select ($"constant learning rate, N = {workers}", Constant with { Workers = workers }),
        ("bfloat16", Usual with { Weights = WeightsKind.BFloat16, Link = 64, Steps = 500 }),
        ("rare tokens", RareTokens),
        ("rare tokens, a late saver", RareTokens with { Mishap = Mishap.LateSaver }),
        ("rare tokens, failing connections", RareTokens with { Mishap = Mishap.FailingConnections }),
        ("CNN with BatchNorm", Images with { Text = Problem.BatchNorm }),
        ("LeNet, data divided by label", Images with { Text = Problem.Cifar10, ByLabel = true }),
    ];

    /// <summary>Trains what the rows lack whose headings contain one of some words, and returns them in Markdown.</summary>
    public static string Run(Study study, string[] words)
    {
        var text = new StringBuilder("""
            **Validation loss, or error rate, at T = 128**

            | | one worker's model | exact mean | final model | final − exact | duration of the end, in T |
            |---|---|---|---|---|---|

            """);
        foreach ((string situation, Recipe recipe) in Rows.Where(row => words.Any(row.Situation.Contains)))
        {
            // The main table needs all seeds of 16 workers anyway.
            bool isCostly = recipe.Workers >= 16 && recipe != Usual with { Workers = 16 };
            Figures[] results = study.Results(recipe, maxSeeds: isCostly ? 1 : int.MaxValue);
            Func<Figures, double?>[] columns =
            [
                one => one.OwnLoss, one => one.MeanLoss, one => one.Loss, one => one.Loss - one.MeanLoss, one => one.MergeTime / Usual.Link,
            ];
            IEnumerable<string> cells = columns.Select(column => Table.Spread(results.Select(column), digits: 3));
            text.Append($"| {situation} | {string.Join(" | ", cells)} |\n");
        }

        return text.ToString();
    }
}
