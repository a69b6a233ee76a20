using Dpwa.Benchmarks.Learning.Language;
using Dpwa.TorchSharp;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A worker that trains its own transformer on random pieces of the text.</summary>
internal sealed class TextLearner : IDisposable
{
    private const int Context = 32;

    // Larger batches are computed in parts, whose activations stay in the cache.
    private const int MaxPart = 16;

    private readonly Recipe _recipe;
    private readonly FusedAdamW _optimizer;
    private readonly Windows _training, _validation;
    private readonly Random _random;
    private readonly int _parts;

    public TextLearner(Recipe recipe, Corpus corpus, int worker)
    {
        (_recipe, _parts, _random) = (recipe, Math.Max(1, recipe.Batch / MaxPart), new(1000 * recipe.Seed + worker));
        ArgumentOutOfRangeException.ThrowIfNotEqual(recipe.Batch % _parts, 0, nameof(recipe));
        _training = new(corpus.Of(new(0, 1)), Context, recipe.Batch / _parts);
        _validation = new(corpus.Validation, Context, MaxPart);
        Net = new(new GptShape(corpus.Tokenizer.Count, Context, Layers: 2, Heads: 4, Embed: recipe.Width), recipe.Seed);
        _optimizer = new([.. Net.parameters()]) { Beta1 = recipe.Beta1 };
        Parameters = new(Net, new() { Optimizer = _optimizer.Optimizer });
    }

    public Gpt Net { get; }

    public ModuleParameterSet Parameters { get; }

    public long ModelBytes => Net.parameters().Sum(parameter => parameter.numel() * parameter.ElementSize);

    public void Apply(OptimizerScale scale) => _optimizer.Scale = scale;

    /// <summary>Trains on a batch at a time of the schedule, in steps, and returns its loss.</summary>
    public double Step(int time)
    {
        using DisposeScope step = NewDisposeScope();
        double sum = 0;
        for (int part = 0; part < _parts; part++)
        {
            using DisposeScope activations = NewDisposeScope();
            WindowBatch batch = _training.AtRandom(_random);
            Tensor loss = Net.Loss(batch.Inputs, batch.Targets) / _parts;
            loss.backward();
            sum += loss.item<float>();
        }

        _optimizer.Step(_recipe.RateAt(time));
        return sum;
    }

    /// <summary>Returns the mean loss of the validation text in nats per character.</summary>
    public double ValidationLoss()
    {
        using IDisposable noGradients = no_grad();
        double sum = 0, count = 0;
        foreach (WindowBatch batch in _validation.InOrder())
        {
            using DisposeScope scope = NewDisposeScope();
            using Tensor inputs = batch.Inputs, targets = batch.Targets;
            sum += Net.Loss(inputs, targets).item<float>() * inputs.shape[0];
            count += inputs.shape[0];
        }

        return sum / count;
    }

    public void Dispose()
    {
        Parameters.Dispose();
        _optimizer.Dispose();
        Net.Dispose();
    }
}
