using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Hosting;

/// <summary>The identity with which a tool queries workers. It is not a worker, and has its own certificate if they use TLS.</summary>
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
}
