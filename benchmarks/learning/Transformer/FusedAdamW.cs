using System.Numerics;
using System.Runtime.InteropServices;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Transformer;

/// <summary>
/// Clips the gradient to a norm of 1 and takes a step of AdamW, with nanoGPT's settings. TorchSharp needs a dozen operators for each
/// tensor to do this, which is much of a step with so small a model. The state is TorchSharp's, so that the adapter can repair it.
/// </summary>
internal sealed class FusedAdamW : IDisposable
{
    private const float Beta2 = 0.99f, Epsilon = 1e-8f, WeightDecay = 0.1f;

    private readonly Parameter[] _parameters;
    private readonly AdamW.State[] _states;

    public FusedAdamW(Parameter[] parameters)
    {
        _parameters = parameters;
        Optimizer = optim.AdamW(_parameters, beta2: Beta2);
        _states = [.. Optimizer.state_dict().State.Cast<AdamW.State>()];
    }

    /// <summary>The owner of the moments.</summary>
    public AdamW Optimizer { get; }

    public double Beta1 { get; init; } = 0.9;

    public OptimizerScale Scale { get; set; } = OptimizerScale.None;

    public void Dispose() => Optimizer.Dispose();

    /// <summary>Takes a step, and clears the gradients.</summary>
    public void Step(double rate)
    {
        float beta1 = (float)Scale.Beta1(Beta1), beta2 = (float)Scale.Beta2(Beta2);
        rate *= Scale.LearningRate;
        Tensor[] gradients = [.. _parameters.Select(parameter => parameter.grad!)];
        float clip = (float)Math.Min(1, 1 / (Math.Sqrt(gradients.Sum(SumOfSquares)) + 1e-6));
        foreach ((Parameter parameter, Tensor gradient, AdamW.State state) in _parameters.Zip(gradients, _states))
        {
            state.step++;
            float size = (float)(rate / (1 - Math.Pow(beta1, state.step)));
            float unbias = (float)(1 / (1 - Math.Pow(beta2, state.step)));
            float decay = parameter.dim() >= 2 ? (float)(1 - rate * WeightDecay * Scale.WeightDecay) : 1;
            Span<Vector<float>> x = Vectors(parameter), g = Vectors(gradient), m = Vectors(state.exp_avg), v = Vectors(state.exp_avg_sq);
            for (int i = 0; i < x.Length; i++)
            {
                Vector<float> clipped = clip * g[i];
                m[i] = beta1 * m[i] + (1 - beta1) * clipped;
                v[i] = beta2 * v[i] + (1 - beta2) * clipped * clipped;
                x[i] = decay * x[i] - size * m[i] / (Vector.SquareRoot(unbias * v[i]) + new Vector<float>(Epsilon));
            }

            g.Clear();
        }
    }

    private static double SumOfSquares(Tensor tensor)
    {
        Vector<float> sum = Vector<float>.Zero;
        foreach (Vector<float> values in Vectors(tensor))
            sum += values * values;
        return Vector.Sum(sum);
    }

    private static Span<Vector<float>> Vectors(Tensor tensor) => tensor.numel() % Vector<float>.Count == 0
        ? MemoryMarshal.Cast<byte, Vector<float>>(tensor.bytes)
        : throw new ArgumentException($"The size of a tensor must be a multiple of {Vector<float>.Count}.", nameof(tensor));
}
