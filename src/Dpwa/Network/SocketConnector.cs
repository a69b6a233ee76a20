using System.Net;
using System.Net.Sockets;
using Dpwa.Rpc;
using Dpwa.Threading;

namespace Dpwa.Network;

/// <summary>Resolves names and connects, blocking the calling thread. Supports IPv4 and IPv6.</summary>
internal static class SocketConnector
{
    private static readonly TimeSpan PerAddressTimeout = TimeSpan.FromMilliseconds(500);

    /// <exception cref="TransportException">The worker cannot be reached, or the attempt was cancelled.</exception>
    public static NonBlockingSocket Connect(WorkerAddress worker, CancellationToken cancellationToken)
    {
        try
        {
            IPAddress[] addresses = IPAddress.TryParse(worker.Host, out IPAddress? literal)
                ? [literal]
                : InOrder(LookUp(worker.Host, cancellationToken));
            foreach (IPAddress address in addresses[..^1])
            {
                if (TryConnect(worker, address, cancellationToken) is { } socket)
                    return new(socket, isAccepted: false);
            }

            return new(Connect(worker, addresses[^1], cancellationToken), isAccepted: false);
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            string why = e is SocketException { SocketErrorCode: SocketError.ConnectionRefused } ? "connection refused" : e.Message;
            throw new TransportException(new(FailureKind.Unreachable, $"{worker} cannot be reached: {why}"), e);
        }
    }

    /// <summary>
    /// Returns the addresses of a name with IPv4 first, both for listening and for connecting, because most programs
    /// use IPv4 for names such as localhost.
    /// </summary>
    public static IPAddress[] InOrder(IPAddress[] addresses) => addresses.Length > 0
        ? [.. addresses.OrderBy(a => a.AddressFamily == AddressFamily.InterNetwork ? 0 : 1)]
        : throw new SocketException((int)SocketError.HostNotFound);

    /// <summary>Resolves a name. A lookup cannot be cancelled, so only the waiting is.</summary>
    private static IPAddress[] LookUp(string host, CancellationToken cancellationToken) =>
        DedicatedThreads.RunAsync(() => Dns.GetHostAddresses(host)).WaitAsync(cancellationToken).GetAwaiter().GetResult();

    /// <summary>Tries one of several addresses, with a short timeout because the next one may work.</summary>
    private static Socket? TryConnect(WorkerAddress worker, IPAddress address, CancellationToken cancellationToken)
    {
        using var soon = new CancellationTokenSource(PerAddressTimeout, DedicatedTimers.Instance);
        using CancellationTokenRegistration giveUp = cancellationToken.Register(soon.Cancel);
        try
        {
            return Connect(worker, address, soon.Token);
        }
        catch (Exception e) when (e is SocketException || (e is OperationCanceledException && !cancellationToken.IsCancellationRequested))
        {
            return null;
        }
    }

    private static Socket Connect(WorkerAddress worker, IPAddress address, CancellationToken cancellationToken)
    {
        Socket socket = OpenSockets.Add(new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp));
        try
        {
            using (cancellationToken.Register(() => OpenSockets.Close(socket)))
                socket.Connect(new IPEndPoint(address, worker.Port));

            // It may have been disposed just after it has connected.
            cancellationToken.ThrowIfCancellationRequested();
            return socket;
        }
        catch (Exception e)
        {
            OpenSockets.Close(socket);
            cancellationToken.ThrowIfCancellationRequested();
            if (e is ObjectDisposedException)
                throw new OperationCanceledException(cancellationToken);
            throw;
        }
    }
}
