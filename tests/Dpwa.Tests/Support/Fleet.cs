using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;

namespace Dpwa.Tests.Support;

/// <summary>Workers on a <see cref="VirtualMesh"/> that each run a training loop. A subclass supplies the model.</summary>
internal abstract class Fleet<TWorker> : IDisposable
    where TWorker : FleetWorker, IParameterSet
{
    public static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(100);

    private readonly int _count;

    protected Fleet(int count, DpwaOptions? options = null, VirtualNetworkSettings? network = null)
    {
        _count = count;
        Options = options ?? new DpwaOptions();
        Network = network ?? new VirtualNetworkSettings();
    }

    public int Seed { get; init; } = 1;

    /// <summary>The options of all workers. The fleet fills in their addresses.</summary>
    public DpwaOptions Options
    {
        get;
        init => field = value.Workers(_count);
    }

    public VirtualNetworkSettings Network { get; init; }

    public VirtualCluster Cluster => Mesh.Cluster;

    public TWorker[] Workers => field ??= [.. Enumerable.Range(0, _count).Select(CreateWorker)];

    public TWorker this[int index] => Workers[index];

    /// <summary>The warnings of all workers.</summary>
    public LogEntry[] Warnings => [.. Workers.SelectMany(worker => worker.Logs.Warnings)];

    /// <summary>How long <see cref="Merge"/> waits for the other workers; null for the default.</summary>
    protected virtual TimeSpan? MergeTimeout => null;

    private VirtualMesh Mesh => field ??= new VirtualMesh(_count, Options, Network, Seed);

    /// <summary>Returns a network on which some bytes need so many steps.</summary>
    public static VirtualNetworkSettings Link(long bytes, double steps) =>
        new() { BytesPerSecond = bytes / (steps * StepTime.TotalSeconds) };

    /// <summary>Returns the entries of an event that have these values, from the logs of all workers.</summary>
    public LogEntry[] Logged(string eventName, params (string Name, object? Value)[] values) =>
        [.. Workers.SelectMany(worker => worker.Logs.Of(eventName, values))];

    /// <summary>Gives a worker a new connection, perhaps with options of its own, or in a process that a launcher has restarted.</summary>
    public virtual DpwaConnection Connect(TWorker worker, DpwaOptions? options = null, bool isRestarted = false)
    {
        options ??= Options;
        worker.Dpwa = Mesh.Connect(worker.Index, worker, options with { LoggerFactory = worker.Logs }, isRestarted);
        return worker.Dpwa;
    }

    /// <summary>Connects a worker, unless it has a connection.</summary>
    public void EnsureConnected(TWorker worker)
    {
        if (worker.Dpwa is null)
            Connect(worker);
    }

    /// <summary>Starts the loop of a worker as <see cref="Train"/> does, but does not run the simulation.</summary>
    public void Start(TWorker worker, int steps, Action<TWorker>? beforeBatch = null)
    {
        EnsureConnected(worker);
        worker.IsTraining = true;
        Cluster.After(worker.Index * StepTime / 7, () => Cluster.Events.Watch(LoopAsync()));

        async ValueTask LoopAsync()
        {
            for (double time = 0; time < steps && worker.IsTraining; time += worker.Slowdown)
            {
                worker.Dpwa.UpdateSend(1);
                await Cluster.Events.Until(Cluster.Now + StepTime * worker.Slowdown);
                beforeBatch?.Invoke(worker);
                worker.Learn();
                worker.Results.Add(await worker.Dpwa.UpdateWaitAsync(worker.ReportedLoss));
            }

            worker.IsTraining = false;
        }
    }

    /// <summary>Trains for as long as so many usual steps take, and until the loops that were started earlier have ended too.</summary>
    /// <param name="steps">The number of usual steps. A slow worker takes fewer.</param>
    /// <param name="beforeBatch">Runs in each step between <c>UpdateSend</c> and the batch.</param>
    /// <param name="only">The indices of the workers that train; null for all.</param>
    public void Train(int steps, Action<TWorker>? beforeBatch = null, int[]? only = null)
    {
        TWorker[] training = only is null ? Workers : [.. only.Select(index => Workers[index])];
        Array.ForEach(training, EnsureConnected);
        Array.ForEach(training, worker => Start(worker, steps, beforeBatch));
        RunUntil(() => !Workers.Any(worker => worker.IsTraining));
    }

    /// <summary>Calls <c>FinalMerge</c> in all workers, or in some.</summary>
    public MergeResult[] Merge(int[]? only = null) =>
        Mesh.Together(only ?? [.. Enumerable.Range(0, _count)], index => Workers[index].Dpwa.FinalMerge(1, MergeTimeout));

    /// <inheritdoc cref="VirtualMesh.RunUntil"/>
    public TimeSpan RunUntil(Func<bool> condition) => Mesh.RunUntil(condition);

    public virtual void Dispose() => Mesh.Dispose();

    protected abstract TWorker CreateWorker(int index);
}
