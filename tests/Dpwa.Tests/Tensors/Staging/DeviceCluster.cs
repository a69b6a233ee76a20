using Dpwa.Simulation;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Simulation;

namespace Dpwa.Tests.Tensors.Staging;

/// <summary>Workers with models on a device, whose steps add noise, through the public API in virtual time.</summary>
internal sealed class DeviceCluster : IDisposable
{
    public static readonly TimeSpan StepTime = TimeSpan.FromMilliseconds(100);

    private readonly List<DpwaConnection> _connections = [];

    public DeviceCluster(
        int workers, ParameterLayout layout, VirtualNetworkSettings? network = null, DpwaOptions? options = null, bool queues = false)
    {
        Options = (options ?? new()).Workers(workers);
        Cluster = new(Options, seed: 1, network);
        Workers = [.. Enumerable.Range(0, workers).Select(i =>
            queues ? new QueuedWorker(layout, i, Cluster) : new DeviceWorker(layout, i))];
    }

    public DpwaOptions Options { get; }

    public VirtualCluster Cluster { get; }

    public DeviceWorker[] Workers { get; }

    public DeviceWorker this[int index] => Workers[index];

    /// <summary>Returns a network on which some bytes need so many steps.</summary>
    public static VirtualNetworkSettings Link(long bytes, double steps) =>
        new() { BytesPerSecond = bytes / (steps * StepTime.TotalSeconds) };

    /// <summary>Gives a worker a new connection.</summary>
    public DpwaConnection Connect(DeviceWorker worker)
    {
        _connections.Add(worker.Dpwa = Cluster.Connect(worker.Index, worker, Options with { LoggerFactory = worker.Logs }));
        return worker.Dpwa;
    }

    /// <summary>Starts so many steps of a worker.</summary>
    public void Start(DeviceWorker worker, int steps)
    {
        if (worker.Dpwa is null)
            Connect(worker);
        worker.IsTraining = true;
        Cluster.After(worker.Index * StepTime / 7, () => Cluster.Events.Watch(LoopAsync()));

        async ValueTask LoopAsync()
        {
            for (int step = 0; step < steps && worker.IsTraining; step++)
            {
                worker.Dpwa!.UpdateSend(1);
                await Cluster.Events.Until(Cluster.Now + worker.Slowdown * StepTime);
                worker.Step();
                worker.Results.Add(await worker.Dpwa.UpdateWaitAsync(1));
            }

            worker.IsTraining = false;
        }
    }

    /// <summary>Trains some workers, or all, for so many steps.</summary>
    public void Train(int steps, params int[] only)
    {
        foreach (DeviceWorker worker in Workers.Where(worker => only.Length == 0 || only.Contains(worker.Index)))
            Start(worker, steps);
        while (Workers.Any(worker => worker.IsTraining))
            Cluster.RunNext();
    }

    /// <summary>Calls <c>FinalMerge</c> in all workers.</summary>
    public MergeResult[] Merge()
    {
        var results = new MergeResult[Workers.Length];
        foreach (DeviceWorker worker in Workers)
            Cluster.After(TimeSpan.Zero, () => results[worker.Index] = worker.Dpwa.FinalMerge(1));
        Cluster.Run(TimeSpan.Zero);
        return results;
    }

    public void Dispose()
    {
        foreach (DeviceWorker worker in Workers)
            worker.IsTraining = false;
        Cluster.Run(2 * StepTime);
        _connections.ForEach(connection => connection.Dispose());
    }
}
