using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Transformer;

internal enum OptimizerKind
{
    AdamW,
    Sgd,
    Muon,

    /// <summary>AdamW with the engine's <see cref="OptimizerScale"/>, as in <c>DpwaTraining</c>.</summary>
    ScaledAdamW,
}

/// <summary>The optimizer of a worker's own steps.</summary>
internal interface IInnerOptimizer : IDisposable
{
    /// <summary>Takes a step, and clears the gradients.</summary>
    void Step(double rate);
}

/// <summary>SGD with a momentum of 0.9, and gradients that are clipped to a norm of 1.</summary>
internal sealed class MomentumSgd(Parameter[] parameters, double rateFactor) : IInnerOptimizer
{
    private readonly SGD _optimizer = optim.SGD(parameters, learningRate: 0, momentum: 0.9);

    public void Step(double rate)
    {
        nn.utils.clip_grad_norm_(parameters, 1);
        _optimizer.ParamGroups.Single().LearningRate = rate * rateFactor;
        _optimizer.step();
        _optimizer.zero_grad();
    }

    public void Dispose() => _optimizer.Dispose();
}

/// <summary>
/// Orthogonalizes the momentum of each hidden matrix (Jordan et al., 2024), and scales it so that AdamW's learning rate fits (arXiv
/// 2502.16982). AdamW trains the other weights.
/// </summary>
internal sealed class Muon(nn.Module net) : IInnerOptimizer
{
    private const double Momentum = 0.95, WeightDecay = 0.1;

    private readonly (Parameter Weight, Tensor Buffer)[] _matrices = [.. HiddenMatrices(net).Select(w => (w, zeros_like(w)))];
    private readonly FusedAdamW _others = new([.. net.named_parameters().Where(one => !IsHidden(one)).Select(one => one.parameter)]);

    public static IEnumerable<Parameter> HiddenMatrices(nn.Module net) =>
        net.named_parameters().Where(IsHidden).Select(one => one.parameter);

    public void Step(double rate)
    {
        _others.Step(rate);
        using IDisposable noGradients = no_grad();
        foreach ((Parameter weight, Tensor buffer) in _matrices)
        {
            Tensor gradient = weight.grad!, nesterov = gradient + Momentum * buffer.mul_(Momentum).add_(gradient);
            Tensor update = weight.shape[0] > weight.shape[1] ? Orthogonalize(nesterov.T).T : Orthogonalize(nesterov);
            weight.mul_(1 - rate * WeightDecay).add_(update, -rate * 0.2 * Math.Sqrt(weight.shape.Max()));
            gradient.zero_();
        }
    }

    public void Dispose() => _others.Dispose();

    private static bool IsHidden((string Name, Parameter Value) one) =>
        one.Name.StartsWith("blocks", StringComparison.Ordinal) && one.Value.dim() == 2;

    /// <summary>Five Newton–Schulz iterations, for a matrix with no more rows than columns.</summary>
    private static Tensor Orthogonalize(Tensor matrix)
    {
        Tensor x = matrix / (matrix.norm() + 1e-7);
        for (int i = 0; i < 5; i++)
        {
            Tensor gram = x.matmul(x.T);
            x = 3.4445 * x + (-4.775 * gram + 2.0315 * gram.matmul(gram)).matmul(x);
        }

        return x;
    }
}
