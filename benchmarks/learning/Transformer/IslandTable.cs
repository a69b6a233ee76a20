using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Compares the rules for <see cref="Islands"/> of unequal size with the large one alone, and with an all-reduce.</summary>
internal static class IslandTable
{
    public const string Name = "islands";

    private static readonly Recipe Usual = new() { Workers = 2, Steps = 500 };
    private static readonly int[] Links = [0, 128];

    public static readonly (string Heading, Recipe Recipe, int MaxSeeds)[] Columns =
    [
        ("AdamW, a modest rate (0.001)", Usual with { Rate = 0.001 }, int.MaxValue),
        ("AdamW, the large island's best rate (0.016)", Usual with { Rate = 0.016 }, int.MaxValue),
        ("SGD (0.256), one seed", Usual with { Optimizer = OptimizerKind.Sgd, Rate = 0.256 }, 1),
    ];

    private static readonly (string Heading, string Method, SizeRule Rule)[] Rules =
    [
        ("Dpwa, size ignored", Trial.Gossip, SizeRule.Ignored),
        ("Dpwa, rate by size", Trial.Gossip, SizeRule.ByRate),
        ("exact averaging, rate by size", Recipe.ExactAveraging, SizeRule.ByRate),
        ("exact averaging, weights by size", Recipe.ExactAveraging, SizeRule.ByWeight),
    ];

    /// <summary>Trains what the table lacks, and returns it in Markdown.</summary>
    public static string Run(Study study)
    {
        var text = new StringBuilder($"""
            **Validation loss of islands of 1 + 4 ranks**

            | | {string.Join(" | ", Columns.Select(column => column.Heading))} |
            |---|{string.Concat(Columns.Select(_ => "---|"))}

            """);
        Row("the large island alone", recipe => (recipe with { Workers = Islands.Ranks.Max() }).AllReduce);
        Row("all-reduce over five", recipe => (recipe with { Workers = Islands.Ranks.Sum() }).AllReduce);
        foreach (int link in Links)
        {
            foreach ((string heading, string method, SizeRule rule) in Rules)
            {
                string onLink = link > 0 && method == Trial.Gossip ? DpwaMethods.Default : method;
                Row($"{(link == 0 ? "fast link" : $"link {link}")}: {heading}",
                    recipe => recipe with { Method = onLink, Link = link, Islands = new(rule) });
            }
        }

        return text.ToString();

        void Row(string heading, Func<Recipe, Recipe> change) => text.Append(
            $"| {heading} | {string.Join(" | ", Columns.Select(column => study.Cell(change(column.Recipe), column.MaxSeeds)))} |\n");
    }
}
