using System.Globalization;
using Dpwa.Benchmarks.Learning.Language;
using Dpwa.Benchmarks.Learning.Transformer.Rivals;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The result of a training.</summary>
/// <param name="Loss">The validation loss of the final model.</param>
/// <param name="OwnLoss">That of a fast worker's own model when the time is up, before the models are merged.</param>
/// <param name="MergeTime">The steps from the end of the training until the worker that saves has the final model.</param>
/// <param name="Utilization">The share of the links' capacity that the training has used.</param>
internal sealed record Figures(double Loss, double OwnLoss, double MergeTime = 0, double Utilization = 0)
{
    public const string Columns = "loss,own loss,merge time,utilization";

    public static Figures Of(double[] cells) => new(cells[0], cells[1], cells[2], cells[3]);

    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{Loss:0.0000},{OwnLoss:0.0000},{MergeTime:0},{Utilization:0.00}");
}

/// <summary>Trains by recipes, and keeps the results in a CSV file, so that no training runs twice.</summary>
/// <param name="path">The file.</param>
/// <param name="directory">The directory with the data sets.</param>
/// <param name="seeds">The number of seeds in a comparison.</param>
internal sealed class Study(string path, string directory, int seeds)
{
    private readonly Lazy<Corpus> _corpus = new(() => Corpus.Load(Path.Combine(directory, "tinyshakespeare", "input.txt")));
    private readonly ResultFile _file = new(path, $"{Recipe.Columns},{Figures.Columns}");

    /// <summary>Tunes one hyperparameter after the other with the first seed, each until its neighbors on the grid are worse.</summary>
    public Recipe Tuned(Recipe recipe, params Knob[] knobs)
    {
        foreach (Knob knob in knobs)
        {
            foreach (int direction in (int[])[1, -1])
            {
                while (knob.Next(recipe, direction) is { } next && Loss(next) < Loss(recipe))
                    recipe = next;
            }
        }

        return recipe;

        // A training that diverges has the loss NaN.
        double Loss(Recipe one) => double.MinNumber(FiguresOf(one).Loss, double.MaxValue);
    }

    /// <summary>Returns the results of a recipe with each seed.</summary>
    public Figures[] Results(Recipe recipe, int maxSeeds = int.MaxValue) =>
        [.. Enumerable.Range(1, Math.Min(seeds, maxSeeds)).Select(seed => FiguresOf(recipe with { Seed = seed }))];

    /// <summary>Returns the validation loss for a table: the median of the seeds, with the lowest and the highest.</summary>
    public string Cell(Recipe recipe, int maxSeeds = int.MaxValue) =>
        Spread.Of(Results(recipe, maxSeeds).Select(figures => figures.Loss), digits: 3);

    private Figures FiguresOf(Recipe recipe) => Figures.Of(_file.GetOrAdd(recipe.ToString(), () => Train(recipe).ToString()));

    private Figures Train(Recipe recipe)
    {
        TextLearner[] learners = [.. Enumerable.Range(0, recipe.Workers).Select(worker => new TextLearner(recipe, _corpus.Value, worker))];
        Figures figures = recipe.Method switch
        {
            Trial.AllReduce => TrainAlone(learners[0], recipe),
            Recipe.Gossip => GossipTraining.Run(learners, recipe),
            _ => Lockstep.Run(learners, recipe),
        };
        foreach (TextLearner learner in learners)
            learner.Dispose();
        return figures;
    }

    private static Figures TrainAlone(TextLearner learner, Recipe recipe)
    {
        for (int step = 0; step < recipe.Steps; step++)
            learner.Step(step);
        double loss = learner.ValidationLoss();
        return new(loss, loss);
    }
}
