using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The main table: the transformer's loss by workers and link, against an all-reduce in the same time.</summary>
internal static class LinkTable
{
    public const string Name = "transformer";

    /// <summary>Trains what the chosen cells lack, and returns them in Markdown. Without a rate, each takes its best.</summary>
    public static string Run(Study study, int[] workers, int[] links, string[] methods, double? rate)
    {
        var text = new StringBuilder($"""
            **Validation loss after the time of 500 steps, and the learning rate, by the steps that the model needs to cross the link**

            | | {string.Join(" | ", links)} |
            |---|{string.Concat(links.Select(_ => "---|"))}

            """);
        foreach (int count in workers)
        {
            foreach (string method in count == 1 ? [Trial.AllReduce] : methods)
            {
                string title = count == 1 ? "1 worker" : $"{count} workers, {(method == Trial.Gossip ? "Dpwa" : method)}";
                IEnumerable<string> cells = links.Select(link => Cell(new() { Workers = count, Link = link }, method));
                text.Append($"| {title} | {string.Join(" | ", cells)} |\n");
            }
        }

        return text.ToString();

        string Cell(Recipe gossip, string method)
        {
            Recipe recipe = method == Trial.Gossip ? gossip : gossip.AllReduce;
            recipe = recipe with { Rate = rate ?? study.Tuned(recipe).Rate };
            return string.Create(CultureInfo.InvariantCulture, $"{study.Cell(recipe)} at {recipe.Rate}");
        }
    }
}
