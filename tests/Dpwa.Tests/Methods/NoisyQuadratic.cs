using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods;

/// <summary>
/// Workers that minimize a noisy quadratic through the public API, in virtual time. Unlike <see cref="Scenario"/>, the model is
/// large enough to fill a link, and its loss is exact. Every run is the same.
/// </summary>
internal sealed class NoisyQuadratic(int workers) : IDisposable
{
    public const int Length = 10 * WeightBlock.MaxLength, Bytes = sizeof(float) * Length;

    public static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(100);

    public static readonly float[] Optimum = Uniform(Length, seed: 2);

    private static readonly float[] Start = Uniform(Length, seed: 1);
    private static readonly float[] Noise = Uniform(2 * Length, seed: 3);

    public DpwaOptions Options { get; init; } = new() { Method = GossipMethods.Sparse };

    public VirtualNetworkSettings Network { get; init; } = new();

    public VirtualCluster Cluster => field ??= new(Options.Workers(workers), seed: 1, Network);

    public Worker[] Workers => field ??= [.. Enumerable.Range(0, workers).Select(index => new Worker(index))];

    public Worker this[int index] => Workers[index];

    public double WorstLoss => Workers.Max(worker => worker.Loss);

    /// <summary>The largest mean squared difference between a model and the first one.</summary>
    public double Spread => Workers.Max(worker => MeanSquare(worker.Weights, this[0].Weights));

    /// <summary>The warnings of all workers.</summary>
    public LogEntry[] Warnings => [.. Workers.SelectMany(worker => worker.Logs.Warnings)];

    /// <summary>Returns links on which sending the model once takes a number of steps.</summary>
    public static VirtualNetworkSettings Links(double stepsPerModel) => new() { BytesPerSecond = RateOf(stepsPerModel) };

    /// <summary>Returns the bytes per second at which sending the model once takes a number of steps.</summary>
    public static double RateOf(double stepsPerModel) => Bytes / stepsPerModel / StepTime.TotalSeconds;

    /// <summary>Returns the loss of a worker that has trained without peers.</summary>
    public static double LossAlone(int steps)
    {
        var worker = new Worker(0);
        while (worker.Steps < steps)
            worker.Learn();
        return worker.Loss;
    }

    public static double MeanSquare(float[] first, float[] second) => Math.Pow(TensorPrimitives.Distance(first, second), 2) / Length;

    /// <summary>Starts a worker, perhaps with options of its own.</summary>
    public void Connect(int index, Func<DpwaOptions, DpwaOptions>? change = null)
    {
        DpwaOptions options = Options.Workers(workers) with { LoggerFactory = this[index].Logs };
        this[index].Dpwa = Cluster.Connect(index, this[index], change?.Invoke(options) ?? options);
    }

    /// <summary>Trains all workers, or some, for a number of steps.</summary>
    public void Train(int steps, int[]? only = null)
    {
        Worker[] training = only is null ? Workers : [.. only.Select(index => Workers[index])];
        foreach (Worker worker in training.Where(worker => worker.Dpwa is null))
            Connect(worker.Index);
        int running = training.Length;
        foreach (Worker worker in training)
            Cluster.After(worker.Index * StepTime / 7, () => Cluster.Events.Watch(LoopAsync(worker)));
        while (running > 0)
            Cluster.RunNext();

        async ValueTask LoopAsync(Worker worker)
        {
            for (int step = 0; step < steps; step++)
            {
                worker.Dpwa.UpdateSend(1);
                await Cluster.Events.Until(Cluster.Now + StepTime);
                worker.Learn();
                worker.Results.Add(await worker.Dpwa.UpdateWaitAsync(1));
            }

            running--;
        }
    }

    /// <summary>Calls <c>FinalMerge</c> in all workers.</summary>
    public MergeResult[] Merge()
    {
        var results = new MergeResult[workers];
        foreach (Worker worker in Workers)
            Cluster.After(TimeSpan.Zero, () => results[worker.Index] = worker.Dpwa.FinalMerge(1));
        Cluster.Run(TimeSpan.Zero);
        return results;
    }

    public void Dispose() => Array.ForEach(Workers, worker => worker.Dpwa?.Dispose());

    private static float[] Uniform(int count, int seed)
    {
        var random = new Random(seed);
        return [.. Enumerable.Range(0, count).Select(_ => 2 * random.NextSingle() - 1)];
    }

    /// <summary>One worker's model, and its optimizer: SGD.</summary>
    internal sealed class Worker(int index) : IParameterSet
    {
        private readonly Random _random = new(index);
        private readonly float[] _gradient = new float[Length];

        public int Index => index;

        public ParameterLayout Layout { get; } = new([new("w", [Length], ElementType.Float32, TensorRole.Parameter)]);

        public float[] Weights { get; } = [.. Start];

        public float Rate { get; set; } = 0.005f;

        /// <summary>The largest error of a component of the gradient.</summary>
        public float NoiseLevel { get; set; } = 10;

        public int Steps { get; private set; }

        public DpwaConnection Dpwa { get; set; } = null!;

        public RecordingLogs Logs { get; } = new();

        /// <summary>The results of all steps so far.</summary>
        public List<UpdateResult> Results { get; } = [];

        public WorkerDecisions Decisions => Dpwa.Status.Decisions;

        /// <summary>The mean squared distance from the optimum. It starts at 2/3.</summary>
        public double Loss => MeanSquare(Weights, Optimum);

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(Weights.AsSpan());

        public void Learn()
        {
            TensorPrimitives.Subtract(Weights, Optimum, _gradient);
            TensorPrimitives.MultiplyAdd(Noise.AsSpan(_random.Next(Length), Length), NoiseLevel, _gradient, _gradient);
            TensorPrimitives.MultiplyAdd(_gradient, -Rate, Weights, Weights);
            Steps++;
        }
    }
}
