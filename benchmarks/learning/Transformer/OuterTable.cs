using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>
/// Looks for trainings that the outer optimizer harms. Four workers on a slow link train with it and without it, at the learning rate that
/// is best for one worker alone.
/// </summary>
internal static class OuterTable
{
    public const string Name = "outer";

    private static readonly Recipe Usual = new() { Workers = 4, Link = 128, Steps = 500 };
    private static readonly Recipe FineTuning = Usual with { Text = Texts.Capitals, Steps = 300, Rate = 0.004 };

    private static readonly (string Situation, Recipe Recipe)[] Rows =
    [
        ("AdamW, 500 steps", Usual),
        ("100 steps", Usual with { Steps = 100 }),
        ("100 steps, link 32", Usual with { Steps = 100, Link = 32 }),
        ("constant learning rate", Usual with { HasConstantRate = true }),
        ("SGD", Usual with { Optimizer = OptimizerKind.Sgd, Rate = 0.256 }),
        ("Muon", Usual with { Optimizer = OptimizerKind.Muon }),
        ("Muon, link 32", Usual with { Optimizer = OptimizerKind.Muon, Link = 32 }),
        ("Muon, link 8", Usual with { Optimizer = OptimizerKind.Muon, Link = 8 }),
        ("bfloat16", Usual with { Weights = WeightsKind.BFloat16, Link = 64 }),
        ("non-IID", Usual with { Text = Texts.Mixed }),
        ("fine-tuning, 300 steps", FineTuning),
        ("fine-tuning, link 32", FineTuning with { Link = 32 }),
        ("fine-tuning, link 8", FineTuning with { Link = 8 }),
        ("LoRA, link 32", FineTuning with { Weights = WeightsKind.LoRA, Link = 32, Rate = 0.016 }),
    ];

    /// <summary>Trains what the table lacks, and returns it in Markdown.</summary>
    public static string Run(Study study)
    {
        var text = new StringBuilder("""
            **Validation loss with and without the outer optimizer**

            | | rate | one worker | off | on | on − off, seed by seed |
            |---|---|---|---|---|---|

            """);
        foreach ((string situation, Recipe recipe) in Rows)
        {
            Recipe alone = study.Tuned(recipe.Alone, Knob.Rate), on = recipe with { Rate = alone.Rate };
            Recipe off = on with { Method = Recipe.PlainGossip };
            string change = Table.Spread(study.Results(on).Zip(study.Results(off), (a, b) => (double?)a.Loss - b.Loss), digits: 3);
            text.Append(
                CultureInfo.InvariantCulture,
                $"| {situation} | {alone.Rate} | {study.Cell(alone)} | {study.Cell(off)} | {study.Cell(on)} | {change} |\n");
        }

        return text.ToString();
    }
}
