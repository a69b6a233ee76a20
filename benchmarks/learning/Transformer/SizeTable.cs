using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Shows whether the speed-up holds as the transformer gets wider. Every method has its own best learning rate.</summary>
internal static class SizeTable
{
    public const string Name = "sizes";

    /// <summary>The widths, with the number of weights, the first guesses of the rate, and the seeds that we can afford.</summary>
    private static readonly (int Width, string Weights, double Alone, double Together, int Seeds)[] Sizes =
        [(Recipe.UsualWidth, "0.1 M", 0.008, 0.008, 3), (176, "0.8 M", 0.002, 0.002, 1)];

    /// <summary>Trains what the table lacks for some methods of the <see cref="LinkTable"/>, and returns it in Markdown.</summary>
    public static string Run(Study study, string[] methods)
    {
        methods = [.. new[] { LinkTable.Alone, Trial.AllReduce, Recipe.SparseLoCo, DpwaMethods.Default }.Intersect(methods)];
        var text = new StringBuilder($"""
            **Validation loss of four workers after the time of 1,000 steps, their speed-up over one worker, and the learning rate**

            | weights | {string.Join(" | ", methods.Select(DpwaMethods.Heading))} |
            |---|{string.Concat(methods.Select(_ => "---|"))}

            """);
        foreach ((int width, string weights, double rate, double together, int seeds) in Sizes)
        {
            var gossip = new Recipe { Method = DpwaMethods.Default, Workers = 4, Link = 128, Width = width, Rate = rate };
            SpeedUp speedUp = width == Recipe.UsualWidth ? new(study) : new(study, width, [(1000, rate), (3000, rate)], seeds);
            text.Append($"| {weights} | {string.Join(" | ", methods.Select(Cell))} |\n");

            string Cell(string method)
            {
                Recipe faster = gossip with { Rate = together };
                Recipe tuned = method switch
                {
                    LinkTable.Alone => study.Tuned(gossip.Alone, Knob.Rate, Knob.Beta1),
                    Trial.AllReduce => study.Tuned(faster.AllReduce, Knob.Rate),
                    Recipe.SparseLoCo => study.Tuned(faster with { Method = method, Gain = 2, Interval = 4 }, Knob.Gain, Knob.Rate),
                    _ => study.Tuned(faster with { Optimizer = OptimizerKind.ScaledAdamW, Rate = together / 2 }, Knob.Rate),
                };
                double[] ratios = [.. study.Results(tuned, seeds).Select(figures => speedUp.Of(figures, gossip.Steps)).Order()];
                return string.Create(
                    CultureInfo.InvariantCulture, $"{study.Cell(tuned, seeds)}, {ratios[ratios.Length / 2]:0.0} ×, {tuned.Rate}");
            }
        }

        return text.ToString();
    }
}
