using System.Globalization;
using Dpwa.Benchmarks.Learning.Language;
using Dpwa.Benchmarks.Learning.Transformer.Rivals;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>The result of a training.</summary>
/// <param name="Loss">The validation loss of the final model.</param>
/// <param name="OwnLoss">That of a fast worker's own model when the time is up, before the models are merged.</param>
/// <param name="MergeTime">The steps from the end of the training until the worker that saves has the final model.</param>
/// <param name="Utilization">The share of the links' capacity that the training has used.</param>
/// <param name="MeanLoss">The validation loss of the exact mean of all workers' last models, if that is not the final model.</param>
internal sealed record Figures(double Loss, double OwnLoss, double MergeTime = 0, double Utilization = 0, double MeanLoss = double.NaN)
{
    public const string Columns = "loss,own loss,merge time,utilization,mean loss";

    /// <summary>Reads figures from their cells. Those that were not measured are empty.</summary>
    public static Figures Parse(string text)
    {
        double[] cells = [.. text.Split(',').Select(cell => cell == "" ? double.NaN : double.Parse(cell, CultureInfo.InvariantCulture))];
        return new(cells[0], cells[1], cells[2], cells[3], cells[4]);
    }

    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{Loss:0.0000},{OwnLoss:0.0000},{MergeTime:0},{Utilization:0.00},")
        + (double.IsNaN(MeanLoss) ? "" : MeanLoss.ToString("0.0000", CultureInfo.InvariantCulture));
}

/// <summary>Trains by recipes, and keeps the results in a CSV file, so that no training runs twice.</summary>
/// <param name="path">The file.</param>
/// <param name="directory">The directory with the data sets.</param>
/// <param name="seeds">The number of seeds in a comparison.</param>
internal sealed class Study(string path, string directory, int seeds)
{
    private static readonly Recipe Pretraining = new Recipe { Text = Texts.FirstHalf, Workers = 2, Steps = 2000, Rate = 0.004 }.AllReduce;

    private readonly Lazy<Texts> _texts = new(() => new(directory));
    private readonly Dictionary<string, Problem> _problems = [];
    private readonly ResultFile _file = new(path, $"{Recipe.Columns},{Figures.Columns}");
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

    /// <summary>Returns the results of a recipe with each seed. For <see cref="DpwaMethods.Before"/>, those that were recorded.</summary>
    public Figures[] Results(Recipe recipe, int maxSeeds = int.MaxValue) =>
    [
        .. Enumerable
            .Range(1, Math.Min(seeds, maxSeeds))
            .Select(seed => recipe with { Seed = seed })
            .Where(one => one.Seed == 1 || one.Method != DpwaMethods.Before || _file.Find(one.ToString()) is not null)
            .Select(FiguresOf),
    ];

    /// <summary>Returns the validation loss for a table: the median of the seeds, with the lowest and the highest.</summary>
    public string Cell(Recipe recipe, int maxSeeds = int.MaxValue) =>
        Table.Spread(Results(recipe, maxSeeds).Select(figures => (double?)figures.Loss), digits: 3);

    private Figures FiguresOf(Recipe recipe)
    {
        string key = recipe.ToString();
        string? figures = _file.Find(key);
        if (figures is null || (RepeatsGossip && recipe.IsGossip && !_trained.Contains(key)))
        {
            _file.Set(key, figures = Train(recipe).ToString());
            _trained.Add(key);
        }

        return Figures.Parse(figures);
    }

    private Figures Train(Recipe recipe)
    {
        DpwaMethods.ThrowIfGone(recipe.Method, recipe.ToString());
        ILearner[] learners = [.. Enumerable.Range(0, recipe.Workers).Select(i => Learner(new Mishaps(recipe, i).Recipe, i))];
        Figures figures = recipe.Method == Trial.AllReduce ? TrainAlone(learners[0], recipe)
            : recipe.IsGossip ? GossipTraining.Run(learners, recipe)
            : Lockstep.Run([.. learners.Cast<TextLearner>()], recipe);
        foreach (ILearner learner in learners)
            learner.Dispose();
        return figures;
    }

    private ILearner Learner(Recipe recipe, int worker)
    {
        if (!recipe.IsClassifier)
            return new TextLearner(recipe, _texts.Value, worker, recipe.Text == Texts.Capitals ? Pretrained() : null);
        if (!_problems.TryGetValue(recipe.Text, out Problem? problem))
            _problems[recipe.Text] = problem = Problem.Load(recipe.Text, directory);
        return new Classifier(recipe, problem, worker);
    }

    private Gpt Pretrained()
    {
        if (_pretrained is null)
            TrainAlone(_pretrained = new(Pretraining, _texts.Value, worker: 0, pretrained: null), Pretraining);
        return _pretrained.Net;
    }

    private static Figures TrainAlone(ILearner learner, Recipe recipe)
    {
        var mishaps = new Mishaps(recipe, worker: 0);
        for (int step = 0; step < recipe.Steps; step++)
        {
            mishaps.RollsBack(learner.Parameters, step);
            learner.Step(step);
        }

        double loss = learner.ValidationLoss();
        return new(loss, loss);
    }
}
