using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Benchmarks.Learning.Transformer;

internal enum WeightsKind
{
    Float32,
    BFloat16,
    LoRA,
}

/// <summary>The weights that a worker trains and shares. Here they are those of the net, which always computes in float32.</summary>
internal class TrainedWeights(nn.Module net)
{
    /// <summary>The module that the workers average.</summary>
    public virtual nn.Module Shared => net;

    /// <summary>The parameters of the optimizer.</summary>
    public virtual Parameter[] Optimized { get; } = [.. net.parameters()];

    public static TrainedWeights Create(WeightsKind kind, nn.Module net) => kind switch
    {
        WeightsKind.BFloat16 => new BFloat16Weights(net),
        WeightsKind.LoRA => new LoraWeights(net),
        _ => new TrainedWeights(net),
    };

    /// <summary>Gives the net the shared weights.</summary>
    public virtual void ToNet()
    {
    }

    /// <summary>Changes the shared weights by a step of the optimizer, once the net has its gradients.</summary>
    public virtual void Update(Action step) => step();

    /// <summary>Rounds the weights to nearest after each step, as an optimizer without master weights does.</summary>
    private sealed class BFloat16Weights : TrainedWeights
    {
        private readonly Parameter[] _narrow;

        public BFloat16Weights(nn.Module net)
            : base(net)
        {
            _narrow = [.. Optimized.Select(wide => nn.Parameter(wide.detach().to(ScalarType.BFloat16)))];
            Shared = new Bundle(_narrow);
        }

        public override nn.Module Shared { get; }

        public override void ToNet() => Copy(_narrow, Optimized);

        public override void Update(Action step)
        {
            step();
            Copy(Optimized, _narrow);
        }

        private static void Copy(Parameter[] from, Parameter[] to)
        {
            using IDisposable noGradients = no_grad();
            foreach ((Parameter source, Parameter target) in from.Zip(to))
                target.copy_(source);
        }
    }

    /// <summary>Low-rank adaptation (arXiv 2106.09685): each matrix of the blocks is W₀ + B·A, and all other weights are frozen.</summary>
    private sealed class LoraWeights : TrainedWeights
    {
        private const int Rank = 16;

        private readonly (Parameter W, Tensor W0, Parameter B, Parameter A)[] _matrices;

        public LoraWeights(nn.Module net)
            : base(net)
        {
            _matrices =
            [
                .. from w in Muon.HiddenMatrices(net)
                   let a = (2 * rand(Rank, w.shape[1]) - 1) / Math.Sqrt(w.shape[1])
                   select (w, w.detach().clone(), nn.Parameter(zeros(w.shape[0], Rank)), nn.Parameter(a)),
            ];
            Optimized = [.. _matrices.SelectMany(matrix => new[] { matrix.B, matrix.A })];
            Shared = new Bundle(Optimized);
        }

        public override nn.Module Shared { get; }

        public override Parameter[] Optimized { get; }

        public override void ToNet()
        {
            using IDisposable noGradients = no_grad();
            foreach ((Parameter w, Tensor w0, Parameter b, Parameter a) in _matrices)
                w.copy_(w0 + b.matmul(a));
        }

        public override void Update(Action step)
        {
            // The gradient of this sum is the chain rule from W to B and A.
            foreach ((Parameter w, _, Parameter b, Parameter a) in _matrices)
            {
                (b.matmul(a) * w.grad!).sum().backward();
                w.grad!.zero_();
            }

            step();
        }
    }

    private sealed class Bundle : nn.Module
    {
        public Bundle(Parameter[] parameters)
            : base(nameof(Bundle))
        {
            foreach ((int index, Parameter parameter) in parameters.Index())
                register_parameter($"p{index}", parameter);
        }
    }
}
