using Dpwa.Simulation.Machines;

namespace Dpwa.Fuzz;

/// <summary>Lets a test say what the workers of a virtual cluster do, and when.</summary>
internal static class ClusterScript
{
    private static readonly TimeSpan Forever = Timeout.InfiniteTimeSpan;

    /// <summary>Ends a step of a worker. Calls <paramref name="then"/> in virtual time after averaging.</summary>
    public static void UpdateWait(this VirtualCluster cluster, int index, double loss, Action<UpdateResult> then)
    {
        cluster.Events.Watch(RunAsync());

        async ValueTask RunAsync() => then(await cluster.UpdateWaitAsync(index, loss).ConfigureAwait(false));
    }

    /// <summary>Runs the simulation until a worker's exchange is decided, and averages.</summary>
    public static UpdateResult UpdateWait(this VirtualCluster cluster, int index, double loss)
    {
        UpdateResult? result = null;
        cluster.UpdateWait(index, loss, r => result = r);
        while (result is null)
        {
            if (!cluster.RunNext())
                throw new InvalidOperationException("The exchange has not ended, but there are no more events.");
        }

        return result.Value;
    }

    /// <summary>Copies the model of a peer to a worker that has not started to train, and then calls <paramref name="then"/>.</summary>
    public static void Bootstrap(
        this VirtualCluster cluster, int index, TimeSpan wait, Action<BootstrapResult> then, bool isOptional = false)
    {
        cluster.Events.Enter();
        VirtualWorker worker = cluster[index];
        cluster.Events.Watch(RunAsync());

        async ValueTask RunAsync() =>
            then((await worker.Steps.Join.JoinAsync(wait, isOptional, worker.Wait, Forever).ConfigureAwait(false))!.Value);
    }

    /// <summary>Merges the model of a worker with all others, and then calls <paramref name="then"/>.</summary>
    public static void FinalMerge(this VirtualCluster cluster, int index, TimeSpan wait, Action<MergeResult> then)
    {
        cluster.Events.Enter();
        VirtualWorker worker = cluster[index];
        cluster.Events.Watch(RunAsync());

        async ValueTask RunAsync() => then((await worker.Steps.Merge.MergeAsync(new(wait), worker.Wait, Forever).ConfigureAwait(false))!);
    }

    /// <summary>Shuts a worker down. It tells its peers.</summary>
    public static void Leave(this VirtualCluster cluster, int index)
    {
        cluster[index].Worker.Close();
        cluster.Kill(index);
    }

    public static void At(this VirtualCluster cluster, TimeSpan time, EventPhase phase, Action action) =>
        cluster.Events.At(time, phase, action);

    public static void After(this VirtualCluster cluster, TimeSpan delay, Action action) =>
        cluster.Events.At(cluster.Now + delay, EventPhase.Network, action);
}
