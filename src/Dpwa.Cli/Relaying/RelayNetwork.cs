using Dpwa.Cli.Run.Processes;
using Dpwa.Relays;
using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Relaying;

/// <summary>The network of the process of <c>dpwa relay</c>, with limits on its threads and connections.</summary>
internal static class RelayNetwork
{
    /// <summary>Enough to encrypt at the speed of a fast network, while some threads do handshakes or wait for the disk.</summary>
    private const int PoolThreads = 16;

    /// <summary>The file descriptors for the runtime, the models, the metrics, and connections that are being closed.</summary>
    private const int ReservedFiles = 256;

    /// <summary>The connections for tools, launchers, and clients that have not authenticated yet.</summary>
    private const int BaseConnections = 1024;

    /// <summary>Raises the limit on open files as far as the system allows, and returns how many connections the relay may have.</summary>
    /// <remarks>A process without free descriptors cannot save its models, and aborts when the runtime needs one.</remarks>
    public static int ReserveConnections(int workers)
    {
        long wanted = BaseConnections + CircuitBroker.MaxCalls(workers);
        long files = RaiseFileLimit(wanted + ReservedFiles);
        return (int)Math.Min(wanted, Math.Max(files - ReservedFiles, files / 2));
    }

    /// <summary>Creates the host, and sizes the thread pool of the whole process for it.</summary>
    /// <remarks>
    /// By default, the pool starts a thread for each core at once, and adds more while work is queued. A process that then reaches the
    /// limit of its service or container aborts. On a small machine, it would start with too few, and a save would stall the traffic.
    /// </remarks>
    public static SocketHost Start(DpwaOptions options, WorkerIdentity identity)
    {
        ThreadPool.SetMinThreads(PoolThreads, completionPortThreads: 1);
        ThreadPool.SetMaxThreads(PoolThreads, completionPortThreads: PoolThreads);
        return new SocketHost(options, identity, ThreadModel.Pooled);
    }

    /// <summary>Returns the new limit. Shells and systemd start a process with 1,024, and the compiled runtime leaves it there.</summary>
    private static long RaiseFileLimit(long wanted)
    {
        int openFiles = OperatingSystem.IsMacOS() ? 8 : 7;
        if (OperatingSystem.IsWindows() || Libc.GetRLimit(openFiles, out Libc.ResourceLimit limit) != 0) return wanted;
        ulong allowed = Math.Min((ulong)wanted, limit.Hard);
        if (limit.Soft >= allowed) return (long)allowed;
        bool isRaised = Libc.SetRLimit(openFiles, limit with { Soft = allowed }) == 0;
        return (long)(isRaised ? allowed : limit.Soft);
    }
}
