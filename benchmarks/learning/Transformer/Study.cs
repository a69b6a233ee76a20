using System.Globalization;
using Dpwa.Examples.CharGpt.Model;
using Dpwa.Simulation.Network;
using Dpwa.Simulation.Training;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>Trains the transformer by recipes, and keeps the results in a CSV file, so that no training runs twice.</summary>
/// <param name="path">The file. Its times are in steps: that of the training, and that of the final merge.</param>
/// <param name="directory">The directory with the data sets.</param>
/// <param name="seeds">The number of seeds in a comparison.</param>
internal sealed class Study(string path, string directory, int seeds)
{
    private const string Header = $"{Recipe.Columns},loss,time,merge time";

    private static readonly TimeSpan StepTime = TimeSpan.FromSeconds(1);
    private static readonly Recipe Pretraining = new Recipe { Text = Texts.FirstHalf, Workers = 2, Steps = 2000 }.AllReduce;

    private readonly Lazy<Texts> _texts = new(() => new(directory));
    private readonly HashSet<string> _trained = [];
    private TextLearner? _pretrained;

    /// <summary>Whether gossip averaging is trained again although its result is known, as after a change to the engine.</summary>
    public bool RepeatsGossip { get; init; }

    /// <summary>Returns the recipe with the learning rate that is better than half and twice as much, with the first seed.</summary>
    public Recipe Tuned(Recipe recipe)
    {
        foreach (double factor in new[] { 2, 0.5 })
        {
            while (Loss(recipe with { Rate = factor * recipe.Rate }) < Loss(recipe))
                recipe = recipe with { Rate = factor * recipe.Rate };
        }

        return recipe;
    }

    /// <summary>Returns the validation loss for a table: the median of the seeds, with the lowest and the highest.</summary>
    public string Cell(Recipe recipe, int maxSeeds = int.MaxValue) =>
        Table.Spread(Enumerable.Range(1, Math.Min(seeds, maxSeeds)).Select(seed => (double?)Loss(recipe with { Seed = seed })), digits: 3);

    private static TrainingSettings Settings(Recipe recipe, long modelBytes)
    {
        var network = new VirtualNetworkSettings();
        DpwaOptions options = GossipMethods.Options(recipe.Method);
        if (recipe.Link > 0)
        {
            // A small model on a very slow link stands for a large one on an ordinary link. Only the small one would fail the rule
            // that 64 KiB arrive within the timeout, so the timeout grows by their time on a link that all workers use at once.
            double bytesPerSecond = modelBytes / (recipe.Link * StepTime.TotalSeconds);
            network = network with { BytesPerSecond = bytesPerSecond };
            options = options with { Timeout = options.Timeout + TimeSpan.FromSeconds(recipe.Workers * 65536 / bytesPerSecond) };
        }

        return new() { Options = options, Network = network, StepTime = StepTime, Seed = recipe.Seed };
    }

    private double Loss(Recipe recipe)
    {
        string key = $"{recipe},";
        string? line = Lines().FirstOrDefault(IsOfRecipe);
        if (line is null || (RepeatsGossip && recipe.Method == Trial.Gossip && !_trained.Contains(key)))
        {
            line = key + Train(recipe);
            _trained.Add(key);
            File.WriteAllLines(path, [.. Lines().Where(other => !IsOfRecipe(other)), line]);
            Console.Error.WriteLine(line);
        }

        return double.Parse(line[key.Length..].Split(',')[0], CultureInfo.InvariantCulture);

        bool IsOfRecipe(string line) => line.StartsWith(key, StringComparison.Ordinal);

        string[] Lines() => File.Exists(path) ? File.ReadAllLines(path) : [Header];
    }

    /// <summary>Trains, and returns the figures for the file.</summary>
    private string Train(Recipe recipe)
    {
        Gpt? start = recipe.Text == Texts.Capitals ? Pretrained() : null;
        TextLearner[] learners = [.. Enumerable.Range(0, recipe.Workers).Select(i => new TextLearner(recipe, _texts.Value, i, start))];
        string times = ",";
        if (recipe.Method == Trial.AllReduce)
            TrainAlone(learners[0], recipe);
        else
            times = TrainTogether(learners, recipe);
        double loss = learners[^1].Loss(_texts.Value.Validation(recipe.Text));
        foreach (TextLearner learner in learners)
            learner.Dispose();
        return string.Create(CultureInfo.InvariantCulture, $"{loss:0.0000},{times}");
    }

    private Gpt Pretrained()
    {
        if (_pretrained is null)
            TrainAlone(_pretrained = new(Pretraining, _texts.Value, worker: 0, pretrained: null), Pretraining);
        return _pretrained.Net;
    }

    private static void TrainAlone(TextLearner learner, Recipe recipe)
    {
        for (int step = 0; step < recipe.Steps; step++)
            learner.Step();
    }

    private static string TrainTogether(TextLearner[] learners, Recipe recipe)
    {
        long modelBytes = sizeof(float) * learners[0].Net.parameters().Sum(parameter => parameter.numel());
        var simulation = new TrainingSimulation(
            Settings(recipe, modelBytes), [.. learners.Select(learner => new VirtualTrainer(learner.Parameters, learner.Step))]);
        simulation.Advance(recipe.Steps);
        TimeSpan trained = simulation.Time;
        MergeResult merge = simulation.FinalMerge()[^1];

        // The loss is still what a user would get, so it counts.
        if (merge.Missing.Count > 0)
            Console.Error.WriteLine($"Warning: {recipe}: {merge}");
        return string.Create(CultureInfo.InvariantCulture, $"{trained / StepTime:0},{(simulation.Time - trained) / StepTime:0}");
    }
}
