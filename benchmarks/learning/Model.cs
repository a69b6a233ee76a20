using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.optim;

namespace Dpwa.Benchmarks.Learning;

/// <summary>
/// A model in training. With gossip averaging, each worker has its own. An all-reduce of gradients keeps all models
/// equal, so its workers train a single one together.
/// </summary>
internal sealed class Model
{
    public const string Sgd = "sgd", AdamW = "adamw";

    private readonly nn.Module<Tensor, Tensor> _net;
    private readonly OptimizerHelper _optimizer;
    private readonly int _workers;
    private int _gradients;

    public Model(nn.Module<Tensor, Tensor> net, string optimizer, int workers)
    {
        (_net, _workers) = (net, workers);
        _optimizer = optimizer == AdamW ? optim.AdamW(net.parameters()) : optim.SGD(net.parameters(), 0, momentum: 0.9);
        Parameters = new(net, new() { Optimizer = _optimizer });
    }

    /// <summary>The parameters for exchanges.</summary>
    public ModuleParameterSet Parameters { get; }

    /// <summary>Returns a copy of the parameters, one after the other.</summary>
    public Tensor Copy() => cat([.. _net.parameters().Select(tensor => tensor.detach().flatten())]);

    /// <summary>Sets the parameters of a net to those of a copy.</summary>
    public static void Restore(nn.Module net, Tensor copy)
    {
        long start = 0;
        foreach (Tensor tensor in net.parameters())
        {
            tensor.copy_(copy.narrow(0, start, tensor.numel()).view_as(tensor));
            start += tensor.numel();
        }
    }

    /// <summary>Returns the loss of a batch. Takes a step when every worker of the model has trained on one.</summary>
    public double Train(Samples batch, double learningRate)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor loss = nn.functional.cross_entropy(_net.forward(batch.Inputs), batch.Answers);
        (loss / _workers).backward();
        if (++_gradients % _workers == 0)
        {
            foreach (ILearningRateController group in _optimizer.ParamGroups)
                group.LearningRate = learningRate;
            _optimizer.step();
            _optimizer.zero_grad();
        }

        return loss.item<float>();
    }
}
