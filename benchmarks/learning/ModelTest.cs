using TorchSharp;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning;

/// <summary>Tests copies of models (<see cref="Model.Copy()"/>).</summary>
internal sealed class ModelTest(Problem problem)
{
    private const int BatchSize = 250;

    private readonly nn.Module<Tensor, Tensor> _net = problem.Net(seed: 0);
    private readonly Tensor _errors = zeros(problem.Test.Answers.shape[0]);

    /// <summary>
    /// Returns true if a model reaches the target. The answer is exact, and usually cheap: the samples that were wrong before come first,
    /// and the test stops once there are too many errors.
    /// </summary>
    public bool Reaches(Tensor model, double target) => Accuracy(model, target) >= target;

    /// <summary>Returns the share of right answers. If it is below <paramref name="least"/>, it may be too high.</summary>
    public double Accuracy(Tensor model, double least = 0)
    {
        using IDisposable noGradients = no_grad();
        using DisposeScope scope = NewDisposeScope();
        Model.Restore(_net, model);
        _net.eval();
        double right = problem.Test.Answers.numel(), all = right;
        foreach (Tensor indices in _errors.argsort(descending: true).split(BatchSize))
        {
            Samples batch = problem.Test[indices];
            Tensor errors = _net.forward(batch.Inputs).argmax(-1).ne(batch.Answers).to(float32);
            right -= errors.sum().item<float>();
            if (right / all < least)
                break;

            // Samples that were wrong several times stay in front of those that were wrong once.
            _errors.index_copy_(0, indices, errors + _errors.index_select(0, indices) / 2);
        }

        return right / all;
    }
}
