using System.Globalization;
using Dpwa.Benchmarks.Learning.Transformer.Rivals;
using Dpwa.Examples.CharGpt.Model;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The result of a training.</summary>
/// <param name="Loss">The validation loss of the final model.</param>
/// <param name="OwnLoss">That of a fast worker's own model when the time is up, before the models are merged.</param>
/// <param name="MergeTime">The duration of the merge in steps.</param>
/// <param name="Utilization">The share of the links' capacity that the training has used.</param>
internal sealed record Figures(double Loss, double OwnLoss, double MergeTime = 0, double Utilization = 0)
{
    public const string Columns = "loss,own loss,merge time,utilization";

    /// <summary>Reads figures from their cells. Those that were not measured are empty.</summary>
    public static Figures Parse(string text)
    {
        double[] cells = [.. text.Split(',').Select(cell => cell == "" ? double.NaN : double.Parse(cell, CultureInfo.InvariantCulture))];
        return new(cells[0], cells[1], cells[2], cells[3]);
    }

    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{Loss:0.0000},{OwnLoss:0.0000},{MergeTime:0},{Utilization:0.00}");
}

/// <summary>Trains the transformer by recipes, and keeps the results in a CSV file, so that no training runs twice.</summary>
/// <param name="path">The file.</param>
/// <param name="directory">The directory with the data sets.</param>
/// <param name="seeds">The number of seeds in a comparison.</param>
internal sealed class Study(string path, string directory, int seeds)
{
    private static readonly Recipe Pretraining = new Recipe { Text = Texts.FirstHalf, Workers = 2, Steps = 2000, Rate = 0.004 }.AllReduce;

    private readonly Lazy<Texts> _texts = new(() => new(directory));
    private readonly HashSet<string> _trained = [];
    private TextLearner? _pretrained;

    /// <summary>Whether gossip averaging is trained again although its result is known, as after a change to the engine.</summary>
    public bool RepeatsGossip { get; init; }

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
        Table.Spread(Results(recipe, maxSeeds).Select(figures => (double?)figures.Loss), digits: 3);

    private Figures FiguresOf(Recipe recipe)
    {
        string key = $"{recipe},";
        string? line = Lines().FirstOrDefault(IsOfRecipe);
        if (line is null || (RepeatsGossip && recipe.IsGossip && !_trained.Contains(key)))
        {
            line = key + Train(recipe);
            _trained.Add(key);
            File.WriteAllLines(path, [.. Lines().Where(other => !IsOfRecipe(other)), line]);
            Console.Error.WriteLine(line);
        }

        return Figures.Parse(line[key.Length..]);

        bool IsOfRecipe(string line) => line.StartsWith(key, StringComparison.Ordinal);

        string[] Lines() => File.Exists(path) ? File.ReadAllLines(path) : [$"{Recipe.Columns},{Figures.Columns}"];
    }

    private Figures Train(Recipe recipe)
    {
        Gpt? start = recipe.Text == Texts.Capitals ? Pretrained() : null;
        TextLearner[] learners = [.. Enumerable.Range(0, recipe.Workers).Select(i => new TextLearner(recipe, _texts.Value, i, start))];
        Figures figures = recipe.Method == Trial.AllReduce ? TrainAlone(learners[0], recipe)
            : recipe.IsGossip ? GossipTraining.Run(learners, recipe)
            : Lockstep.Run(learners, recipe);
        foreach (TextLearner learner in learners)
            learner.Dispose();
        return figures;
    }

    private Gpt Pretrained()
    {
        if (_pretrained is null)
            TrainAlone(_pretrained = new(Pretraining, _texts.Value, worker: 0, pretrained: null), Pretraining);
        return _pretrained.Net;
    }

    private static Figures TrainAlone(TextLearner learner, Recipe recipe)
    {
        for (int step = 0; step < recipe.Steps; step++)
            learner.Step(step);
        double loss = learner.ValidationLoss();
        return new(loss, loss);
    }
}
