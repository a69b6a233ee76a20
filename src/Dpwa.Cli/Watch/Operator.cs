using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Watch;

/// <summary>The identity with which the CLI queries workers. It is not a worker, and has its own certificate if they use TLS.</summary>
/// <param name="Host">Opens connections.</param>
/// <param name="Name">The name in the certificate; empty if there is none.</param>
/// <param name="Options">The cluster. Its timeout is the time that a worker has to answer.</param>
internal sealed record Operator(IHost Host, string Name, DpwaOptions Options)
{
    /// <param name="options">The cluster.</param>
    /// <param name="timeout">The time to connect to a worker. How long the workers wait for each other does not matter here.</param>
    /// <exception cref="DpwaConfigurationException">A certificate or key is missing or invalid.</exception>
    public static Operator Of(DpwaOptions options, TimeSpan timeout)
    {
        var identity = WorkerIdentity.LoadOperator(options);
        options = options with { Timeout = timeout };
        return new(new SocketHost(options, identity), identity?.Name ?? "", options);
    }

    /// <param name="worker">The worker to ask.</param>
    /// <param name="subject">The peer whose status the worker should fetch; null for its own.</param>
    public WorkerQuery Query(WorkerAddress worker, WorkerAddress? subject = null) =>
        new(Host, Name, worker, Options) { Subject = subject?.Name };

    /// <summary>Creates a watch that asks workers for their status.</summary>
    /// <param name="workers">The workers to ask directly; null for all, including those that only their peers can reach.</param>
    /// <param name="withSketches">See <see cref="ClusterWatch.WithSketches"/>.</param>
    public ClusterWatch Watch(WorkerAddress[]? workers = null, bool withSketches = true) =>
        new(workers ?? WorkerNames.AllWorkers(Options), worker => Query(worker), Options.Timeout, TimeProvider.System)
        {
            WithSketches = withSketches,
            QueryThrough = workers is null && Options.Discovery?.Gossip is not null ? Query : null,
        };
}
