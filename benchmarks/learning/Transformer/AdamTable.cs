using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>
/// Compares rules for the factor by which N workers with Adam multiply the learning rate of an all-reduce. The workers divide its batch
/// among themselves, on an unlimited link.
/// </summary>
internal static class AdamTable
{
    public const string Name = "adam";

    private static readonly Recipe Usual = new() { Method = Trial.AllReduce, Batch = 32, Steps = 500, Rate = 0.004 };
    private static readonly Recipe FineTuning = Usual with { Text = Texts.Capitals, Steps = 100 };
    private static readonly OptimizerKind[] Rules = [OptimizerKind.AdamW, OptimizerKind.ScaledAdamW, OptimizerKind.RampedAdamW];

    /// <summary>Trains what the table lacks, and returns it in Markdown.</summary>
    public static string Run(Study study, int[] workers)
    {
        var text = new StringBuilder("""
            **Validation loss with the learning rate of an all-reduce, multiplied by a factor**

            | | rate | all-reduce | workers | no factor | √N from the start | the ramp |
            |---|---|---|---|---|---|---|

            """);
        Rows("a modest rate", Usual with { Rate = 0.001 });
        Rows("the all-reduce's best rate", study.Tuned(Usual, Knob.Rate));
        Rows("fine-tuning, a modest rate", FineTuning with { Rate = 0.0005 });
        Rows("fine-tuning, the all-reduce's best rate", study.Tuned(FineTuning, Knob.Rate));

        // Each of these trainings costs as much as three of the others.
        Rows("batches of 256, a modest rate", Usual with { Batch = 256, Steps = 200, Rate = 0.001 }, maxSeeds: 1);
        return text.ToString();

        void Rows(string situation, Recipe allReduce, int maxSeeds = int.MaxValue)
        {
            foreach (int count in workers.Where(count => count > 1))
            {
                Recipe gossip = allReduce with { Method = Trial.Gossip, Workers = count, Batch = allReduce.Batch / count };
                string cells = string.Join(" | ", Rules.Select(rule => study.Cell(gossip with { Optimizer = rule }, maxSeeds)));
                string reference = study.Cell(allReduce, maxSeeds);
                text.Append(CultureInfo.InvariantCulture, $"| {situation} | {allReduce.Rate} | {reference} | {count} | {cells} |\n");
            }
        }
    }
}
