using Dpwa.Simulation;
using Dpwa.Simulation.Machines;

namespace Dpwa.Tests.Support;

/// <summary>Workers that train a small classifier, also in the loops of a plan. An exchange takes 2 % of a step.</summary>
internal sealed class Scenario(int workers) : Fleet<ScenarioWorker>(workers, network: FastNetwork)
{
    private static readonly VirtualNetworkSettings FastNetwork = new() { Latency = 0.0005 };

    private int _loops;

    public static TheoryData<ElementType> Types => [.. Enum.GetValues<ElementType>()];

    public ElementType Type { get; init; } = ElementType.Float32;

    public bool UsesAdam { get; init; }

    /// <summary>true if each worker has a class of its own; false for IID data.</summary>
    public bool ByLabel { get; init; }

    /// <summary>The size of each worker; null if all have one rank.</summary>
    public int[]? Ranks { get; init; }

    /// <summary>The wait of the final merge after a loop; null for the default.</summary>
    public TimeSpan? MergeWait { get; init; }

    public SmallData Data => field ??= new(Seed);

    public double WorstAccuracy => Workers.Min(worker => worker.Accuracy);

    protected override TimeSpan? MergeTimeout => 10 * StepTime;

    /// <summary>Returns a network on which some workers cannot reach the others between two steps.</summary>
    public static VirtualNetworkSettings Partition(int first, int last, int from, int to) =>
        FastNetwork with { Partitions = [new NetworkPartition(first, last, from * StepTime, to * StepTime)] };

    public override DpwaConnection Connect(ScenarioWorker worker, DpwaOptions? options = null, bool isRestarted = false)
    {
        options ??= Options;
        return base.Connect(worker, options with { Ranks = Ranks?[worker.Index] ?? 1 }, isRestarted);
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
        worker.Merged = null;
        _loops++;
        if (after == 0)
            EnsureConnected(worker);
        Cluster.After((after + worker.Index / 7.0) * StepTime, () => Cluster.Events.Watch(LoopAsync()));

        async ValueTask LoopAsync()
        {
            if (after > 0)
                Connect(worker);
            VirtualHost host = Cluster.Host(worker.Index)!;
            DpwaConnection dpwa = worker.Dpwa;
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
                try
                {
                    worker.Merged = host.IsDown ? null : dpwa.FinalMerge(wait: MergeWait);
                }
                catch (DpwaJoinException e) when (e.HasRunEnded)
                {
                    worker.HasMissedEnd = true;
                }

                _loops--;
            });
        }
    }

    /// <summary>Runs the simulation until all loops have ended with their merges.</summary>
    public void RunLoops() => RunUntil(() => _loops == 0);

    protected override ScenarioWorker CreateWorker(int index) => new(this, index);
}
