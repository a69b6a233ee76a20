using Dpwa.Examples.CharGpt.Model;
using Dpwa.Examples.CharGpt.Text;
using Dpwa.TorchSharp;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A worker that trains its own transformer on random pieces of the whole text.</summary>
internal sealed class TextLearner : IDisposable
{
    // Larger batches are computed in parts, whose activations stay in the cache.
    private const int MaxPart = 16;

    private readonly Recipe _recipe;
    private readonly FusedAdamW _optimizer;
    private readonly Windows _windows;
    private readonly Random _random;
    private readonly int _parts;
    private int _steps;

    public TextLearner(Recipe recipe, Texts texts, int worker, Gpt? pretrained)
    {
        (_recipe, _parts, _random) = (recipe, Math.Max(1, recipe.Batch / MaxPart), new(1000 * recipe.Seed + worker));
        ArgumentOutOfRangeException.ThrowIfNotEqual(recipe.Batch % _parts, 0, nameof(recipe));
        _windows = new(texts.Training(recipe.Text), Texts.Context, recipe.Batch / _parts);
        Net = new(texts.Shape, recipe.Seed);
        if (pretrained is not null)
            Net.load_state_dict(pretrained.state_dict());
        _optimizer = new(Net);
        Parameters = new(Net, new() { Optimizer = _optimizer.Optimizer });
    }

    public Gpt Net { get; }

    public ModuleParameterSet Parameters { get; }

    /// <summary>Trains on a batch, and returns its loss.</summary>
    public double Step()
    {
        double sum = 0;
        for (int part = 0; part < _parts; part++)
        {
            using DisposeScope activations = NewDisposeScope();
            WindowBatch batch = _windows.AtRandom(_random);
            Tensor loss = Net.Loss(batch.Inputs, batch.Targets) / _parts;
            loss.backward();
            sum += loss.item<float>();
        }

        using DisposeScope gradients = NewDisposeScope();
        _optimizer.Step(_recipe.RateAt(_steps++));
        return sum;
    }

    /// <summary>Returns the mean loss of a text in nats per character.</summary>
    public double Loss(ReadOnlyMemory<long> text)
    {
        using IDisposable noGradients = no_grad();
        double sum = 0, count = 0;
        foreach (WindowBatch batch in new Windows(text, Texts.Context, MaxPart).InOrder())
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
