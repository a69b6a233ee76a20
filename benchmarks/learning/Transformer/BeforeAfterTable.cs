using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>
/// Looks for trainings that sparse gossip harms, compared with one worker and with <see cref="DpwaMethods.Before"/>. Four workers train on
/// a slow link, at the learning rate that is best for one worker alone.
/// </summary>
internal static class BeforeAfterTable
{
    public const string Name = "before-after";

    private static readonly Recipe Usual = new() { Workers = 4, Link = 128, Steps = 500 };
    private static readonly Recipe FineTuning = Usual with { Text = Texts.Capitals, Steps = 300, Rate = 0.004 };
    private static readonly Recipe Images = Usual with { Optimizer = OptimizerKind.Sgd, Batch = 32, Rate = 0.064 };

    // All workers together see each token 3.2 times on average.
    private static readonly Recipe RareTokens = Usual with { Text = Problem.RareTokens, Batch = 32 };

    private static readonly (string Situation, Recipe Recipe)[] Rows =
    [
        ("AdamW, 500 steps", Usual),
        ("100 steps", Usual with { Steps = 100 }),
        ("constant learning rate", Usual with { HasConstantRate = true }),
        ("non-IID text", Usual with { Text = Texts.Mixed }),
        ("SGD", Usual with { Optimizer = OptimizerKind.Sgd, Rate = 0.256 }),
        ("bfloat16", Usual with { Weights = WeightsKind.BFloat16, Link = 64 }),
        ("Muon", Usual with { Optimizer = OptimizerKind.Muon }),
        ("Muon, link 8", Usual with { Optimizer = OptimizerKind.Muon, Link = 8 }),
        ("fine-tuning, 300 steps", FineTuning),
        ("fine-tuning, link 8", FineTuning with { Link = 8 }),
        ("LoRA, link 32", FineTuning with { Weights = WeightsKind.LoRA, Link = 32, Rate = 0.016 }),
        ("a diverging worker", Usual with { Mishap = Mishap.Divergence }),
        ("a roll-back", Usual with { Mishap = Mishap.RollBack }),
        ("CNN with BatchNorm", Images with { Text = Problem.BatchNorm }),
        ("LeNet, data divided by label", Images with { Text = Problem.Cifar10, ByLabel = true }),
        ("rare tokens", RareTokens),
        ("rare tokens, a tenth of the connections failing", RareTokens with { Mishap = Mishap.FailingConnections }),
    ];

    /// <summary>Trains what the chosen cells lack, and returns them in Markdown.</summary>
    /// <param name="study">The results.</param>
    /// <param name="words">A row is chosen if its heading contains one of these.</param>
    /// <param name="methods">Each of Dpwa's methods among these gets a column, beside "before".</param>
    public static string Run(Study study, string[] words, string[] methods)
    {
        methods = [.. methods.Intersect(DpwaMethods.Names)];
        var text = new StringBuilder($"""
            **Validation loss, or accuracy in percent. Changes are against "before" in percent of it, seed by seed.**

            | | rate | one worker | before |{string.Concat(methods.Select(method => $" {method} | change |"))}
            |---|---|---|---|{string.Concat(methods.Select(_ => "---|---|"))}

            """);
        foreach ((string situation, Recipe recipe) in Rows.Where(row => IsChosen(row.Situation)))
            Row(situation, recipe with { Rate = study.Tuned(recipe.Alone with { Mishap = Mishap.None }, Knob.Rate).Rate }, int.MaxValue);

        // Here, one worker is the large island.
        foreach ((string heading, Recipe recipe, int maxSeeds) in IslandTable.Columns)
        {
            foreach ((string name, SizeRule rule) in new[] { ("size ignored", SizeRule.Ignored), ("rate by size", SizeRule.ByRate) })
            {
                string situation = $"islands of 1 + 4 ranks, {heading}, {name}";
                if (IsChosen(situation))
                    Row(situation, recipe with { Link = Usual.Link, Islands = new(rule) }, maxSeeds);
            }
        }

        return text.ToString();

        bool IsChosen(string situation) => words.Any(word => situation.Contains(word, StringComparison.Ordinal));

        void Row(string situation, Recipe recipe, int maxSeeds)
        {
            double?[] alone = Values(recipe.Alone), before = Values(recipe with { Method = DpwaMethods.Before });
            text.Append(CultureInfo.InvariantCulture, $"| {situation} | {recipe.Rate} | {Cell(alone)} | {Cell(before)} |");
            foreach (double?[] after in methods.Select(method => Values(recipe with { Method = method })))
                text.Append($" {Cell(after)} | {Table.Spread(after.Zip(before, (a, b) => 100 * (a / b - 1)), digits: 1)} |");
            text.Append('\n');

            double?[] Values(Recipe one) =>
                [.. study.Results(one, maxSeeds).Select(figures => recipe.IsClassifier ? 100 * (1 - figures.Loss) : figures.Loss)];

            string Cell(double?[] values) => recipe.IsClassifier ? $"{Table.Spread(values, digits: 1)} %" : Table.Spread(values, digits: 3);
        }
    }
}
