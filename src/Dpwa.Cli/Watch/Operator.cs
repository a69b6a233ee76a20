using Dpwa.Hosting;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Watch;

/// <summary>The identity with which the CLI queries workers. It is not a worker, and has its own certificate if they use TLS.</summary>
/// <param name="Host">Opens connections.</param>
/// <param name="Name">The name in the certificate; empty if there is none.</param>
/// <param name="Timeout">The time that a worker has to answer.</param>
internal sealed record Operator(IHost Host, string Name, TimeSpan Timeout)
{
    /// <param name="options">The cluster.</param>
    /// <param name="timeout">The time to connect to a worker. How long the workers wait for each other does not matter here.</param>
    /// <exception cref="DpwaConfigurationException">A certificate or key is missing or invalid.</exception>
    public static Operator Of(DpwaOptions options, TimeSpan timeout)
    {
        var identity = WorkerIdentity.LoadOperator(options);
        return new(new SocketHost(options with { Timeout = timeout }, identity), identity?.Name ?? "", timeout);
    }

    /// <param name="worker">The worker to ask.</param>
    /// <param name="options">The cluster.</param>
    /// <param name="subject">The peer whose status the worker should fetch; null for its own.</param>
    public WorkerQuery Query(WorkerAddress worker, DpwaOptions options, WorkerAddress? subject = null) =>
        new(Host, Name, worker, options with { Timeout = Timeout }) { Subject = subject?.Name };
}
