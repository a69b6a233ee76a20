using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Sockets;
using Dpwa.Monitoring;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Sockets;

namespace Dpwa.Hosting;

/// <summary>Opens the listener of a worker.</summary>
internal static class WorkerListener
{
    /// <summary>
    /// How long a worker waits for its host name. Name servers may return an old answer for half a minute.
    /// </summary>
    public static readonly TimeSpan OwnNameTimeout = TimeSpan.FromSeconds(60);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Listens on the worker's address, and returns those on which it does. Waits if its host name cannot be resolved or does not
    /// resolve to this machine yet.
    /// </summary>
    /// <exception cref="DpwaBindException">The address is in use or does not belong to this machine.</exception>
    [SuppressMessage("ApiDesign", "RS0030", Justification = "The simulator does not run this.")]
    public static IReadOnlyList<EndPoint> Open(
        INetwork network, WorkerAddress self, DpwaOptions options, WorkerLog log, Func<IDuplex, ValueTask> accepted)
    {
        self = OnOwnPort(self);
        TimeProvider time = DedicatedTimers.For(options.TimeProvider);
        long start = time.GetTimestamp();
        for (bool isFirst = true; ; isFirst = false)
        {
            try
            {
                return ListenOrExplain(() => network.Listen(self, accepted), self, options);
            }
            catch (DpwaBindException e) when (IsTransient(self, e) && time.GetElapsedTime(start) < OwnNameTimeout)
            {
                if (isFirst)
                    log.WaitingForOwnName(e.Message, OwnNameTimeout.TotalSeconds);
            }

            Task.Delay(RetryDelay, time).GetAwaiter().GetResult();
        }
    }

    /// <summary>Tests whether a worker can listen on its address. Dispose the result to free the address.</summary>
    /// <exception cref="DpwaBindException">The worker cannot listen now.</exception>
    public static IDisposable Try(WorkerAddress self, DpwaOptions options) =>
        ListenOrExplain(() => SocketListener.Listen(OnOwnPort(self), OpenSockets.Close), OnOwnPort(self), options);

    private static WorkerAddress OnOwnPort(WorkerAddress self) => self with { Port = self.ListenPort ?? self.Port };

    /// <summary>Listens. If another worker uses the port, the message says which.</summary>
    private static T ListenOrExplain<T>(Func<T> listen, WorkerAddress self, DpwaOptions options)
    {
        try
        {
            return listen();
        }
        catch (DpwaBindException e) when (ErrorOf(e) == SocketError.AddressAlreadyInUse && FindHolder(self, options) is { } holder)
        {
            throw new DpwaBindException($"{e.Message}. The port is used by {holder}", e.InnerException);
        }
    }

    /// <summary>Whether the problem may be temporary because it comes from the name server.</summary>
    public static bool IsTransient(WorkerAddress self, DpwaBindException problem) =>
        !IPAddress.TryParse(self.Listen ?? self.Host, out _)
        && ErrorOf(problem)
            is SocketError.HostNotFound
                or SocketError.TryAgain
                or SocketError.NoData
                or SocketError.NoRecovery
                or SocketError.AddressNotAvailable;

    private static SocketError? ErrorOf(DpwaBindException problem) => (problem.InnerException as SocketException)?.SocketErrorCode;

    /// <summary>Asks the program on the worker's port for its name. Returns null if it is not a worker.</summary>
    private static string? FindHolder(WorkerAddress self, DpwaOptions options)
    {
        using var timeout = new CancellationTokenSource(options.Timeout, DedicatedTimers.For(options.TimeProvider));
        try
        {
            var host = new SocketHost(options, self.Name);
            using var query = new WorkerQuery(host, identity: self.Name, self with { Host = self.Listen ?? self.Host }, options);

            // The answer comes on the thread pool, which the program may keep busy.
            query.GreetAsync(timeout.Token).WaitAsync(timeout.Token).GetAwaiter().GetResult();
            return $"another worker named '{self.Name}'";
        }
        catch (TransportException e)
        {
            return e.Failure.Kind switch
            {
                FailureKind.OtherCluster => "a worker of a different cluster",
                FailureKind.WrongWorker => "another worker",
                FailureKind.NotAuthenticated => "a worker with a different key or certificate",
                _ => null,
            };
        }
        catch (Exception e) when (e is OperationCanceledException or DpwaConfigurationException)
        {
            return null;
        }
    }
}
