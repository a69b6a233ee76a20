using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;

namespace Dpwa.Tests.Support;

/// <summary>Workers that train a small classifier through the public API, in virtual time. Every run is the same.</summary>
internal sealed class Scenario(int workers) : IDisposable
{
    public static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(100);

    private readonly List<DpwaConnection> _connections = [];
    private int _loops;

    public static TheoryData<ElementType> Types => [.. Enum.GetValues<ElementType>()];

    public int Seed { get; init; } = 1;

    public ElementType Type { get; init; } = ElementType.Float32;

    public bool UsesAdam { get; init; }

    /// <summary>true if each worker has a class of its own; false for IID data.</summary>
    public bool ByLabel { get; init; }

    public DpwaOptions Options { get; init; } = new();

    /// <summary>The size of each worker; null if all have one rank.</summary>
    public int[]? Ranks { get; init; }

    /// <summary>The network. By default, an exchange takes 2 % of a step.</summary>
    public VirtualNetworkSettings Network { get; init; } = new() { Latency = 0.0005 };

    /// <summary>The wait of the final merge after a loop; null for the default.</summary>
    public TimeSpan? MergeWait { get; init; }

    public SmallData Data => field ??= new(Seed);

    public VirtualCluster Cluster => field ??= new(Options.Workers(workers), Seed, Network);

    public ScenarioWorker[] Workers => field ??= [.. Enumerable.Range(0, workers).Select(index => new ScenarioWorker(this, index))];

    public ScenarioWorker this[int index] => Workers[index];

    public double WorstAccuracy => Workers.Min(worker => worker.Accuracy);

    /// <summary>The warnings of all workers.</summary>
    public LogEntry[] Warnings => [.. Workers.SelectMany(worker => worker.Logs.Warnings)];

    /// <summary>Returns a network on which some workers cannot reach the others between two steps.</summary>
    public static VirtualNetworkSettings Partition(int first, int last, int from, int to) =>
        new() { Latency = 0.0005, Partitions = [new(first, last, from * StepTime, to * StepTime)] };

    /// <summary>Returns the entries of an event that have these values, from the logs of all workers.</summary>
    public LogEntry[] Logged(string eventName, params (string Name, object? Value)[] values) =>
        [.. Workers.SelectMany(worker => worker.Logs.Of(eventName, values))];

    /// <summary>Gives a worker a new connection.</summary>
    public void Connect(ScenarioWorker worker) => Connect(worker, isRestarted: false);

    /// <summary>Gives a worker a new connection, perhaps in a process that a launcher has restarted.</summary>
    public void Connect(ScenarioWorker worker, bool isRestarted)
    {
        DpwaOptions options = Options.Workers(workers) with { LoggerFactory = worker.Logs, Ranks = Ranks?[worker.Index] ?? 1 };
        worker.Dpwa = Cluster.Connect(worker.Index, worker, options, isRestarted);
        _connections.Add(worker.Dpwa);
    }

    /// <summary>Trains for as long as so many usual steps take.</summary>
    /// <param name="steps">The number of steps.</param>
    /// <param name="beforeBatch">Runs in each step between <c>UpdateSend</c> and the batch.</param>
    /// <param name="only">The indices of the workers that train; null for all.</param>
    public void Train(int steps, Action<ScenarioWorker>? beforeBatch = null, int[]? only = null)
    {
        ScenarioWorker[] training = only is null ? Workers : [.. only.Select(index => Workers[index])];
        foreach (ScenarioWorker worker in training.Where(worker => worker.Dpwa is null))
            Connect(worker);
        int running = training.Length;
        foreach (ScenarioWorker worker in training)
            Cluster.After(worker.Index * StepTime / 7, () => Cluster.Events.Watch(LoopAsync(worker)));
        while (running > 0)
            Cluster.RunNext();

        async ValueTask LoopAsync(ScenarioWorker worker)
        {
            for (double time = 0; time < steps; time += worker.Slowdown)
            {
                worker.Dpwa.UpdateSend(1);
                await Cluster.Events.Until(Cluster.Now + StepTime * worker.Slowdown);
                beforeBatch?.Invoke(worker);
                worker.Learn();
                worker.Results.Add(await worker.Dpwa.UpdateWaitAsync(worker.ReportedLoss));
            }

            running--;
        }
    }

    /// <summary>
    /// Starts the loop of a worker, which trains once for each item and then calls <c>FinalMerge</c>. <see cref="RunLoops"/> runs it.
    /// </summary>
    /// <param name="worker">The worker.</param>
    /// <param name="loop">Returns the items.</param>
    /// <param name="each">Runs before each step.</param>
    /// <param name="after">The number of usual steps after which the worker connects and begins.</param>
    public void StartLoop<T>(ScenarioWorker worker, Func<DpwaConnection, IEnumerable<T>> loop, Action<T>? each = null, double after = 0)
    {
        (worker.Merged, _loops) = (null, _loops + 1);
        if (after == 0 && worker.Dpwa is null)
            Connect(worker);
        Cluster.After((after + worker.Index / 7.0) * StepTime, () => Cluster.Events.Watch(LoopAsync()));

        async ValueTask LoopAsync()
        {
            if (after > 0)
                Connect(worker);
            (VirtualHost host, DpwaConnection dpwa) = (Cluster.Host(worker.Index)!, worker.Dpwa!);
            foreach (T item in loop(dpwa))
            {
                each?.Invoke(item);
                dpwa.UpdateSend(1);
                await Cluster.Events.Until(Cluster.Now + StepTime * worker.Slowdown);
                if (host.IsDown)
                    break;
                worker.Learn();
                worker.Results.Add(await dpwa.UpdateWaitAsync(worker.ReportedLoss));
            }

            // FinalMerge runs the simulation while it waits, so it needs an event of its own.
            worker.EndedAt = Cluster.Now;
            Cluster.After(TimeSpan.Zero, () =>
            {
                worker.Merged = host.IsDown ? null : dpwa.FinalMerge(wait: MergeWait);
                _loops--;
            });
        }
    }

    /// <summary>Runs the simulation until all loops have ended with their merges.</summary>
    public void RunLoops()
    {
        while (_loops > 0)
            Cluster.RunNext();
    }

    /// <summary>Calls <c>FinalMerge</c> in all workers, or in some.</summary>
    public MergeResult[] Merge(int[]? only = null)
    {
        only ??= [.. Enumerable.Range(0, workers)];
        var results = new MergeResult[only.Length];
        foreach ((int place, int index) in only.Index())
            Cluster.After(TimeSpan.Zero, () => results[place] = Workers[index].Dpwa.FinalMerge(1, 10 * StepTime));
        Cluster.Run(TimeSpan.Zero);
        return results;
    }

    public void Dispose() => _connections.ForEach(connection => connection.Dispose());
}
