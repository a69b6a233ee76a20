using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>
/// Tests the rule that N workers with Adam need √N times the learning rate of an all-reduce. The workers divide its batch among
/// themselves, on an unlimited link.
/// </summary>
internal static class AdamTable
{
    public const string Name = "adam";

    private static readonly Recipe Usual = new() { Method = Trial.AllReduce, Batch = 32, Steps = 500, Rate = 0.004 };
    private static readonly Recipe FineTuning = Usual with { Text = Texts.Capitals, Steps = 100 };

    /// <summary>Trains what the table lacks, and returns it in Markdown.</summary>
    public static string Run(Study study, int[] workers)
    {
        workers = [.. workers.Where(count => count > 1)];
        var text = new StringBuilder($"""
            **Validation loss with the learning rate of an all-reduce, and with √N times as much**

            | | rate | all-reduce | {string.Join(" | ", workers.Select(count => $"{count} workers | × √{count}"))} |
            |---|---|---|{string.Concat(workers.Select(_ => "---|---|"))}

            """);
        Row("a modest rate", Usual with { Rate = 0.001 });
        Row("the all-reduce's best rate", study.Tuned(Usual, Knob.Rate));
        Row("fine-tuning, a modest rate", FineTuning with { Rate = 0.0005 });
        Row("fine-tuning, the all-reduce's best rate", study.Tuned(FineTuning, Knob.Rate));

        // Each of these trainings costs as much as three of the others.
        Row("batches of 256, a modest rate", Usual with { Batch = 256, Steps = 200, Rate = 0.001 }, maxSeeds: 1);
        return text.ToString();

        void Row(string situation, Recipe allReduce, int maxSeeds = int.MaxValue)
        {
            IEnumerable<Recipe> gossip =
                from count in workers
                from rate in new[] { allReduce.Rate, allReduce.Rate * Math.Sqrt(count) }
                select allReduce with { Method = Trial.Gossip, Workers = count, Batch = allReduce.Batch / count, Rate = rate };
            string cells = string.Join(" | ", gossip.Prepend(allReduce).Select(recipe => study.Cell(recipe, maxSeeds)));
            text.Append(CultureInfo.InvariantCulture, $"| {situation} | {allReduce.Rate} | {cells} |\n");
        }
    }
}
