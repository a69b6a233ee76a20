using Dpwa.Transport.Security;
using Dpwa.Transport.Sockets;

namespace Dpwa.Cli.Relaying;

/// <summary>The network of the process of <c>dpwa relay</c>, with a fixed number of threads.</summary>
internal static class RelayNetwork
{
    /// <summary>Enough to encrypt at the speed of a fast network, while some threads do handshakes or wait for the disk.</summary>
    private const int PoolThreads = 16;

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
}
