using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods;

/// <summary>
/// Workers that minimize a noisy quadratic. Unlike in a <see cref="Scenario"/>, the model is large enough to fill a link, and its loss is
/// exact.
/// </summary>
internal sealed class NoisyQuadratic(int workers) : Fleet<NoisyQuadratic.Worker>(workers, new DpwaOptions { Method = GossipMethods.Sparse })
{
    public const int Length = 10 * WeightBlock.MaxLength, Bytes = sizeof(float) * Length;

    public static readonly float[] Optimum = Uniform(Length, seed: 2);

    private static readonly float[] InitialWeights = Uniform(Length, seed: 1);
    private static readonly float[] Noise = Uniform(2 * Length, seed: 3);

    public double WorstLoss => Workers.Max(worker => worker.Loss);

    /// <summary>The largest mean squared difference between a model and the first one.</summary>
    public double Spread => Workers.Max(worker => MeanSquare(worker.Weights, this[0].Weights));

    /// <summary>Returns links on which sending the model once takes a number of steps.</summary>
    public static VirtualNetworkSettings Links(double stepsPerModel) => new() { BytesPerSecond = RateOf(stepsPerModel) };

    /// <summary>Returns the bytes per second at which sending the model once takes a number of steps.</summary>
    public static double RateOf(double stepsPerModel) => Bytes / stepsPerModel / StepTime.TotalSeconds;

    /// <summary>Returns the loss of a worker that has trained without peers.</summary>
    public static double LossAlone(int steps)
    {
        var worker = new Worker(0);
        for (int step = 0; step < steps; step++)
            worker.Learn();
        return worker.Loss;
    }

    public static double MeanSquare(float[] first, float[] second) => Math.Pow(TensorPrimitives.Distance(first, second), 2) / Length;

    protected override Worker CreateWorker(int index) => new(index);

    private static float[] Uniform(int count, int seed)
    {
        var random = new Random(seed);
        return [.. Enumerable.Range(0, count).Select(_ => 2 * random.NextSingle() - 1)];
    }

    /// <summary>One worker's model, and its optimizer: SGD.</summary>
    internal sealed class Worker(int index) : FleetWorker(index), IParameterSet
    {
        private readonly Random _random = new(index);
        private readonly float[] _gradient = new float[Length];

        public ParameterLayout Layout { get; } = new([new("w", [Length], ElementType.Float32, TensorRole.Parameter)]);

        public float[] Weights { get; } = [.. InitialWeights];

        public float Rate { get; set; } = 0.005f;

        /// <summary>The largest error of a component of the gradient.</summary>
        public float NoiseLevel { get; set; } = 10;

        /// <summary>The mean squared distance from the optimum. It starts at 2/3.</summary>
        public double Loss => MeanSquare(Weights, Optimum);

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(Weights.AsSpan());

        public override void Learn()
        {
            TensorPrimitives.Subtract(Weights, Optimum, _gradient);
            TensorPrimitives.MultiplyAdd(Noise.AsSpan(_random.Next(Length), Length), NoiseLevel, _gradient, _gradient);
            TensorPrimitives.MultiplyAdd(_gradient, -Rate, Weights, Weights);
        }
    }
}
