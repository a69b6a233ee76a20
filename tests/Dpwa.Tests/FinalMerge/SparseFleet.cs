using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Simulation;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.FinalMerge;

/// <summary>
/// Workers with sparse gossip whose weights take random steps, on links that need 128 steps for the model. A test can write
/// the program of each worker.
/// </summary>
internal sealed class SparseFleet : Fleet<SparseFleet.Worker>
{
    /// <summary>The weights of the body, about those of the transformer in the benchmarks, and of the head.</summary>
    public const int Body = 110_000, Head = 256, Bytes = sizeof(float) * (Body + Head);

    public static readonly TimeSpan SlowStep = TimeSpan.FromSeconds(0.25), Transfer = 128 * SlowStep;

    public static readonly double Rate = Bytes / Transfer.TotalSeconds;

    private static readonly float[] Noise = Gaussian(2 * (Body + Head), seed: 1);

    public SparseFleet(int workers, FinalModelScope scope = FinalModelScope.Saver)
        : base(workers)
    {
        // As in the benchmarks, the small model stands for a large one, beside which heartbeats are rare.
        var timeout = TimeSpan.FromSeconds(workers <= 4 ? 2.5 : workers * 65536 / Rate);
        Options = new DpwaOptions { Method = "sparse", FinalModel = scope, Timeout = timeout, Bootstrap = BootstrapSource.First };
        Network = new VirtualNetworkSettings { BytesPerSecond = Rate, Partitions = Partitions };
    }

    public List<NetworkPartition> Partitions { get; } = [];

    public static float[] Gaussian(int count, int seed)
    {
        var random = new Random(seed);
        return [.. Enumerable.Range(0, count).Select(_ => Enumerable.Range(0, 12).Sum(_ => random.NextSingle()) - 6)];
    }

    public static float[] MeanOf(IEnumerable<Worker> workers) =>
        [.. Enumerable.Range(0, Body + Head).Select(i => workers.Average(worker => worker.Weights[i]))];

    /// <summary>Runs a program in some workers, or in all, until each has ended it. Returns the bytes that were sent.</summary>
    public long Run(Func<Worker, Task> program, Worker[]? only = null)
    {
        long before = Cluster.Network.BytesBetweenHosts;
        List<Task> running = [];
        Cluster.After(TimeSpan.Zero, () => running.AddRange((only ?? Workers).Select(program)));
        for (TimeSpan end = Cluster.Now + 100 * Transfer; running.Count == 0 || !running.All(task => task.IsCompleted);)
            Assert.True(Cluster.RunNext() && Cluster.Now < end, "the workers hang");
        running.ForEach(task => task.GetAwaiter().GetResult());
        return Cluster.Network.BytesBetweenHosts - before;
    }

    protected override Worker CreateWorker(int index) => new(this, index) { Slowdown = SlowStep / StepTime };

    internal sealed class Worker(SparseFleet fleet, int index) : FleetWorker(index), IParameterSet
    {
        private const float UsualRate = 0.001f;

        private readonly Random _random = new(index);
        private float _rate = UsualRate;

        public ParameterLayout Layout { get; } = new(
        [
            new("body", [Body], ElementType.Float32, TensorRole.Parameter), new("head", [Head], ElementType.Float32, TensorRole.Parameter),
        ]);

        public float[] Weights { get; } = Noise[..(Body + Head)];

        public MergeResult Result { get; private set; } = null!;

        /// <summary>The duration of the last final merge, in transfers of the model.</summary>
        public double MergeTime { get; private set; }

        public Span<byte> Segment(int index) => MemoryMarshal.AsBytes(Weights.AsSpan(index == 0 ? ..Body : Body..));

        public override void Learn() =>
            TensorPrimitives.MultiplyAdd(Noise.AsSpan(_random.Next(Body), Weights.Length), _rate, Weights, Weights);

        public async Task TrainAsync(int steps, float rate = UsualRate)
        {
            _rate = rate;
            fleet.EnsureConnected(this);
            for (int step = 0; step < steps; step++)
            {
                await UntilAsync(() => Dpwa.Worker.BeginStep(1, TimeSpan.Zero));
                await fleet.Cluster.Events.Until(fleet.Cluster.Now + SlowStep);
                Learn();
                Dpwa.UpdateWait(1);
            }
        }

        /// <summary>Trains until the workers have taken a number of steps each, on average.</summary>
        public async Task TrainByPlanAsync(int steps)
        {
            await TrainAsync(1);
            foreach (long _ in Dpwa.Steps(steps))
                await TrainAsync(1);
        }

        public async Task MergeAsync(bool isLeaving = false)
        {
            TimeSpan began = fleet.Cluster.Now;
            await UntilAsync(() => (Result = Dpwa.Worker.Merge(timeout: null, TimeSpan.Zero, isLeaving)!) is not null);
            MergeTime = (fleet.Cluster.Now - began) / Transfer;
        }

        public async Task UntilAsync(Func<bool> isDone)
        {
            while (!isDone())
                await fleet.Cluster.Events.Until(fleet.Cluster.Now + SlowStep / 5);
        }

        /// <summary>Ends the connection. The next training opens a new one.</summary>
        public void Close()
        {
            Dpwa.Dispose();
            Dpwa = null!;
        }
    }
}
