using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The main table: the transformer's loss on slow links, with Dpwa and with its rivals, in the same time and bytes.</summary>
internal static class LinkTable
{
    public const string Name = "transformer", Alone = "alone";

    public static readonly string[] Methods =
    [
        Alone, Trial.AllReduce, Recipe.LocalSgd + Recipe.Waiting, Recipe.DiLoCo + Recipe.Waiting, Recipe.SparseLoCo + Recipe.Waiting,
        Recipe.DiLoCo, Recipe.SparseLoCo, Recipe.Gossip,
    ];

    private static readonly Recipe Reference = new() { Workers = 4, Link = 128 };

    private static readonly Recipe[] Columns =
    [
        Reference with { Link = 8 }, Reference, Reference with { Link = 512 }, Reference with { Link = 2048 },
        Reference with { Workers = 8 }, Reference with { Workers = 16 }, Reference with { Slowdown = 5 },
    ];

    /// <summary>Trains what the chosen cells lack, and returns them in Markdown.</summary>
    public static string Run(Study study, int[] workers, int[] links, string[] methods)
    {
        Recipe[] columns = [.. Columns.Where(column => workers.Contains(column.Workers) && links.Contains(column.Link))];
        Recipe[][] rows = [.. methods.Select(method => columns.Select(column => Tuned(study, column, method)).ToArray())];
        var text = new StringBuilder();
        var speedUp = new SpeedUp(study);
        Add("Speed-up over one tuned worker, end included", recipe => Median(recipe, one => speedUp.Of(one, Reference.Steps), "0.0"));
        Add("Validation loss of the merged model after the time of 1,000 steps", recipe => study.Cell(recipe));
        Add("Validation loss of a worker's own model at that time", recipe => Median(recipe, figures => figures.OwnLoss, "0.000"));
        Add("Duration of the merge in steps", recipe => Median(recipe, figures => figures.MergeTime, "0"));
        Add("Utilization of the links", recipe => Median(recipe, figures => figures.Utilization, "0 %"));
        Add("Learning rate, gain, momentum and interval", recipe => string.Join(", ", recipe.ToString().Split(',')[^5..^1]));
        foreach ((int steps, double loss) in speedUp.Alone)
            text.Append(CultureInfo.InvariantCulture, $"One worker, {steps:N0} steps: {loss:0.000}\n");
        return text.ToString();

        void Add(string title, Func<Recipe, string> cell)
        {
            text.Append($"**{title}**\n\n| | {string.Join(" | ", columns.Select(Heading))} |\n");
            text.Append($"|---|{string.Concat(columns.Select(_ => "---|"))}\n");
            foreach ((string method, Recipe[] row) in methods.Zip(rows))
                text.Append($"| {method} | {string.Join(" | ", row.Select(cell))} |\n");
            text.Append('\n');
        }

        string Median(Recipe recipe, Func<Figures, double> figure, string format)
        {
            double[] values = [.. study.Results(recipe).Select(figure).Order()];
            return values[values.Length / 2].ToString(format, CultureInfo.InvariantCulture);
        }
    }

    private static string Heading(Recipe column) =>
        $"{column.Workers} workers, link {column.Link}{(column.Slowdown > 1 ? $", one {column.Slowdown} × slower" : "")}";

    /// <summary>
    /// A rival takes the learning rate that is best for it in the reference column, and its outer optimizer is tuned in each column. Dpwa
    /// has its defaults, and the best learning rate for each number of workers and for each of the slower links.
    /// </summary>
    private static Recipe Tuned(Study study, Recipe column, string row)
    {
        // Without a straggler, both forms of a rival are the same training.
        string method = row.Replace(Recipe.Waiting, "", StringComparison.Ordinal);
        Recipe recipe = column with { Method = method, Waits = row != method && column.Slowdown > 1 };
        Recipe reference = Reference with { Method = method };
        switch (method)
        {
            case Alone:
                return study.Tuned(recipe.Alone, Knob.Rate, Knob.Beta1);
            case Trial.AllReduce:
                return study.Tuned(recipe.AllReduce, Knob.Rate);
            case Recipe.Gossip when column.Link > Reference.Link:
                return study.Tuned(recipe, Knob.Rate);
            case Recipe.Gossip:
                // A search with Knob.Rate at link 128 found these rates. They are constants, so that measuring a new engine is cheap.
                return recipe with { Rate = recipe.Workers == 4 ? 0.008 : 0.004 };
            case Recipe.DiLoCo or Recipe.SparseLoCo:
                recipe = FirstGuess(recipe) with { Rate = study.Tuned(FirstGuess(reference), Knob.Gain, Knob.Rate).Rate };
                return study.Tuned(recipe, Knob.Gain, method == Recipe.DiLoCo ? Knob.Momentum : Knob.Interval);
            default:
                return recipe with { Rate = study.Tuned(reference, Knob.Rate).Rate };
        }
    }

    /// <summary>Returns where the search begins. Frequent outer steps tolerate only a small gain and momentum.</summary>
    private static Recipe FirstGuess(Recipe recipe)
    {
        (double gain, double momentum, double sparseGain, int interval) = (recipe.Link / recipe.OthersSlowdown, recipe.Workers) switch
        {
            ( <= 8, _) => (1.4, 0.5, 1.4, 8),
            ( <= 32, _) => (1.4, 0.65, 1.4, 8),
            ( <= 128, > 8) => (4, 0.8, 4, 8),
            ( <= 128, _) => (4, 0.8, 2, 15),
            ( <= 512, _) => (2.8, 0.65, 2, 15),
            _ => (2, 0.5, 4, 8),
        };
        return recipe.Method == Recipe.DiLoCo
            ? recipe with { Gain = gain, Momentum = momentum }
            : recipe with { Gain = sparseGain, Interval = interval };
    }
}
