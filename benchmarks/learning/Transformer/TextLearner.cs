using Dpwa.Benchmarks.Learning.Language;
using Dpwa.TorchSharp;
using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A worker that trains its own transformer on random pieces of its text.</summary>
internal sealed class TextLearner : ILearner
{
    // Larger batches are computed in parts, whose activations stay in the cache.
    private const int MaxPart = 16;

    private readonly Recipe _recipe;
    private readonly TrainedWeights _weights;
    private readonly IInnerOptimizer _optimizer;
    private readonly Windows _training, _validation;
    private readonly Random _random;
    private readonly int _parts;

    public TextLearner(Recipe recipe, Texts texts, int worker, Gpt? pretrained)
    {
        int batch = recipe.Batch * (recipe.Islands is null ? 1 : Islands.Ranks[worker]);
        double rateFactor = recipe.Islands?.RateFactor(recipe, worker) ?? 1;
        (_recipe, _parts, _random) = (recipe, Math.Max(1, batch / MaxPart), new(1000 * recipe.Seed + worker));
        ArgumentOutOfRangeException.ThrowIfNotEqual(batch % _parts, 0, nameof(recipe));
        _training = new(texts.Training(recipe.Text, worker, recipe.Workers), Texts.Context, batch / _parts);
        _validation = new(texts.Validation(recipe.Text), Texts.Context, MaxPart);
        Net = new(texts.ShapeOf(recipe.Width), recipe.Seed);
        if (pretrained is not null)
            Net.load_state_dict(pretrained.state_dict());
        _weights = TrainedWeights.Create(recipe.Weights, Net);
        _optimizer = recipe.Optimizer switch
        {
            OptimizerKind.Sgd => new MomentumSgd(_weights.Optimized, rateFactor),
            OptimizerKind.Muon => new Muon(Net),
            _ => new FusedAdamW(_weights.Optimized) { RateFactor = rateFactor, Beta1 = recipe.Beta1 },
        };
        Parameters = new(_weights.Shared, new() { Optimizer = _weights.Shared == Net ? (_optimizer as FusedAdamW)?.Optimizer : null });
    }

    public Gpt Net { get; }

    public ModuleParameterSet Parameters { get; }

    /// <summary>The size of the weights that the workers share.</summary>
    public long TrainedBytes => _weights.Shared.parameters().Sum(parameter => parameter.numel() * parameter.ElementSize);

    public void Apply(OptimizerScale scale) => ((FusedAdamW)_optimizer).Scale = scale;

    /// <summary>Trains on a batch at a time of the schedule, in steps, and returns its loss.</summary>
    public double Step(int time)
    {
        using DisposeScope step = NewDisposeScope();
        _weights.ToNet();
        double sum = 0;
        for (int part = 0; part < _parts; part++)
        {
            using DisposeScope activations = NewDisposeScope();
            WindowBatch batch = _training.AtRandom(_random);
            Tensor loss = Net.Loss(batch.Inputs, batch.Targets) / _parts;
            loss.backward();
            sum += loss.item<float>();
        }

        _weights.Update(() => _optimizer.Step(_recipe.RateAt(time)));
        return sum;
    }

    /// <summary>Returns the mean loss of the validation text in nats per character.</summary>
    public double ValidationLoss()
    {
        using IDisposable noGradients = no_grad();
        _weights.ToNet();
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
