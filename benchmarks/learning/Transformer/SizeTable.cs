using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Shows whether the speed-up holds as the transformer gets wider.</summary>
internal static class SizeTable
{
    public const string Name = "sizes";

    /// <summary>
    /// The widths, with the number of weights, the first guess of the rate, Dpwa's rate, and the seeds that we can afford. A search with
    /// <see cref="Knob.Rate"/> found Dpwa's rates. They are constants, so that measuring a new engine is cheap.
    /// </summary>
    private static readonly (int Width, string Weights, double Rate, double GossipRate, int Seeds)[] Sizes =
        [(Recipe.UsualWidth, "0.1 M", 0.008, 0.008, 3), (176, "0.8 M", 0.002, 0.001, 1)];

    /// <summary>Trains what the table lacks for some methods of the <see cref="LinkTable"/>, and returns it in Markdown.</summary>
    public static string Run(Study study, string[] methods)
    {
        methods = [.. new[] { LinkTable.Alone, Trial.AllReduce, Recipe.SparseLoCo, Recipe.Gossip }.Intersect(methods)];
        var text = new StringBuilder($"""
            **Validation loss of four workers after the time of 1,000 steps, their speed-up over one worker, and the learning rate**

            | weights | {string.Join(" | ", methods)} |
            |---|{string.Concat(methods.Select(_ => "---|"))}

            """);
        foreach ((int width, string weights, double rate, double gossipRate, int seeds) in Sizes)
        {
            var gossip = new Recipe { Method = Recipe.Gossip, Workers = 4, Link = 128, Width = width, Rate = rate };
            SpeedUp speedUp = width == Recipe.UsualWidth ? new(study) : new(study, width, [(1000, rate), (3000, rate)], seeds);
            text.Append($"| {weights} | {string.Join(" | ", methods.Select(Cell))} |\n");

            string Cell(string method)
            {
                // With the wider model, only SparseLoCo's gain is tuned.
                Knob[] rivalKnobs = width == Recipe.UsualWidth ? [Knob.Gain, Knob.Rate] : [Knob.Gain];
                Recipe tuned = method switch
                {
                    LinkTable.Alone => study.Tuned(gossip.Alone, Knob.Rate, Knob.Beta1),
                    Trial.AllReduce => study.Tuned(gossip.AllReduce, Knob.Rate),
                    Recipe.SparseLoCo => study.Tuned(gossip with { Method = method, Gain = 2, Interval = 4 }, rivalKnobs),
                    _ => gossip with { Rate = gossipRate },
                };
                double[] ratios = [.. study.Results(tuned, seeds).Select(figures => speedUp.Of(figures, gossip.Steps)).Order()];
                return string.Create(
                    CultureInfo.InvariantCulture, $"{study.Cell(tuned, seeds)}, {ratios[ratios.Length / 2]:0.0} ×, {tuned.Rate}");
            }
        }

        return text.ToString();
    }
}
