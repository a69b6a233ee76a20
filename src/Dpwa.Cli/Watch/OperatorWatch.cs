using Dpwa.Cli.Remote;
using Dpwa.Configuration;
using Dpwa.Hosting;

namespace Dpwa.Cli.Watch;

internal static class OperatorWatch
{
    /// <summary>Creates a watch that asks workers for their status.</summary>
    /// <param name="workers">The workers to ask directly; null for all, including those that only their peers can reach.</param>
    /// <param name="withSketches">See <see cref="ClusterWatch.WithSketches"/>.</param>
    public static ClusterWatch Watch(this Operator me, WorkerAddress[]? workers = null, bool withSketches = true) =>
        new(workers ?? WorkerNames.AllWorkers(me.Options), worker => me.Query(worker), me.Options.Timeout, TimeProvider.System)
        {
            WithSketches = withSketches,
            QueryThrough = workers is null && me.Options.Discovery?.Gossip is not null ? me.Query : null,
        };

    /// <summary>Creates a watch for the run of a token. It owns the run.</summary>
    public static ClusterWatch Watch(this RemoteRun run) =>
        new(WorkerNames.AllWorkers(run.Options), worker => run.Query(worker), run.Options.Timeout, run.Options.TimeProvider)
        {
            Remote = run,
            QueryThrough = run.Query,
        };
}
