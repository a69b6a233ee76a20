using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>A worker that trains a classifier instead of the transformer. Its validation loss is the error rate.</summary>
internal sealed class Classifier : ILearner
{
    private readonly Recipe _recipe;
    private readonly Problem _problem;
    private readonly nn.Module<Tensor, Tensor> _net;
    private readonly IInnerOptimizer _optimizer;
    private readonly long[] _own;
    private readonly Random _random;

    public Classifier(Recipe recipe, Problem problem, int worker)
    {
        (_recipe, _problem, _net, _random) = (recipe, problem, problem.Net(recipe.Seed), new(1000 * recipe.Seed + worker));
        int[] labels = [.. problem.Training.Answers.data<long>().Select(label => (int)label)];
        IEnumerable<int> own = recipe.ByLabel
            ? Partitions.ByLabel(new DataShard(worker, recipe.Workers), labels, recipe.Seed)(0)
            : Enumerable.Range(0, labels.Length);
        _own = [.. own.Select(index => (long)index)];
        Parameter[] weights = [.. _net.parameters()];
        _optimizer = recipe.Optimizer == OptimizerKind.Sgd ? new MomentumSgd(weights, rateFactor: 1) : new FusedAdamW(weights);
        Parameters = new(_net, new() { Optimizer = (_optimizer as FusedAdamW)?.Optimizer });
    }

    public ModuleParameterSet Parameters { get; }

    public long TrainedBytes => _net.parameters().Sum(parameter => parameter.numel() * parameter.ElementSize);

    public double Step(int time)
    {
        using DisposeScope scope = NewDisposeScope();
        Samples batch = _problem.Training[tensor(_random.GetItems(_own, _recipe.Batch))];
        Tensor loss = nn.functional.cross_entropy(_net.forward(batch.Inputs), batch.Answers);
        loss.backward();
        _optimizer.Step(_recipe.RateAt(time));
        return loss.item<float>();
    }

    public double ValidationLoss()
    {
        using DisposeScope scope = NewDisposeScope();
        return 1 - new ModelTest(_problem).Accuracy(Model.Copy(_net));
    }

    public void Dispose()
    {
        Parameters.Dispose();
        _optimizer.Dispose();
        _net.Dispose();
    }
}
