using System.Net;
using System.Net.Sockets;

namespace Dpwa.Transport.Sockets;

/// <summary>Resolves names and connects, blocking the calling thread. Supports IPv4 and IPv6.</summary>
/// <remarks>
/// A blocking connect takes no cancellation token, so cancellation closes the socket. The resulting exception is then turned
/// back into a cancellation.
/// </remarks>
internal static class SocketConnector
{
    /// <summary>The timeout for each address of a host name except the last.</summary>
    private static readonly TimeSpan PerAddressTimeout = TimeSpan.FromMilliseconds(500);

    /// <summary>
    /// Connects through a proxy if there is one. If that refuses, the connection is direct, because clusters often set a proxy for the
    /// internet without listing their own machines in <c>NO_PROXY</c>.
    /// </summary>
    /// <exception cref="TransportException">The worker cannot be reached, or the attempt was cancelled.</exception>
    public static NonBlockingSocket Connect(WorkerAddress worker, Proxy? proxy, CancellationToken cancellationToken)
    {
        (string Text, bool IsDown)? proxyFailure = null;
        try
        {
            Socket? tunnel = proxy is null ? null : TryConnect(proxy, worker, cancellationToken, out proxyFailure);
            return new DedicatedSocket(tunnel ?? ConnectToAny(worker, cancellationToken), isAccepted: false);
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            // While the proxy is down, a refusal may come from the firewall that makes it necessary.
            bool isRefused = e is SocketException { SocketErrorCode: SocketError.ConnectionRefused } && proxyFailure?.IsDown is not true;
            string why = proxy is null ? $": {Reason(e)}" : $" through {proxy}: {proxyFailure?.Text ?? "no answer in time"}";
            throw new TransportException(new(FailureKind.Unreachable, $"{worker} cannot be reached{why}") { IsRefused = isRefused }, e);
        }
    }

    /// <summary>
    /// Returns the addresses of a name with IPv4 first, both for listening and for connecting, because most programs
    /// use IPv4 for names such as localhost.
    /// </summary>
    public static IPAddress[] InOrder(IPAddress[] addresses)
    {
        if (addresses.Length == 0)
            throw new SocketException((int)SocketError.HostNotFound);
        return [.. addresses.OrderByDescending(address => address.AddressFamily == AddressFamily.InterNetwork)];
    }

    private static string Reason(Exception e) =>
        e is SocketException { SocketErrorCode: SocketError.ConnectionRefused } ? "connection refused" : e.Message;

    private static Socket? TryConnect(
        Proxy proxy, WorkerAddress worker, CancellationToken cancellationToken, out (string Text, bool IsDown)? failure)
    {
        Socket? socket = null;
        failure = null;
        try
        {
            socket = ConnectToAny(proxy.Address, cancellationToken);
            using (cancellationToken.Register(() => OpenSockets.Close(socket)))
                proxy.Open(socket, worker);
            cancellationToken.ThrowIfCancellationRequested();
            return socket;
        }
        catch (Exception e) when (e is SocketException or IOException or ObjectDisposedException)
        {
            if (socket is not null)
                OpenSockets.Close(socket);
            cancellationToken.ThrowIfCancellationRequested();
            failure = (Reason(e), IsDown: socket is null);
            return null;
        }
    }

    private static Socket ConnectToAny(WorkerAddress worker, CancellationToken cancellationToken)
    {
        IPAddress[] addresses = IPAddress.TryParse(worker.Host, out IPAddress? literal)
            ? [literal]
            : InOrder(LookUp(worker.Host, cancellationToken));
        foreach (IPAddress address in addresses[..^1])
        {
            if (TryConnect(worker, address, cancellationToken) is { } socket)
                return socket;
        }

        return Connect(worker, addresses[^1], cancellationToken);
    }

    /// <summary>Resolves a name. A lookup cannot be cancelled, so only the waiting is.</summary>
    private static IPAddress[] LookUp(string host, CancellationToken cancellationToken)
    {
        try
        {
            return DedicatedThreads.RunAsync(() => Dns.GetHostAddresses(host)).WaitAsync(cancellationToken).GetAwaiter().GetResult();
        }
        catch (ArgumentException)
        {
            // A peer may announce a name that DNS does not allow.
            throw new SocketException((int)SocketError.HostNotFound);
        }
    }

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
