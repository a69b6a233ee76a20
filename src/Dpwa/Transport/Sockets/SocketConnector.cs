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

    /// <summary>The time for which only the proxy is tried. A firewall may accept a direct connection that leads nowhere.</summary>
    private static readonly TimeSpan HeadStartOfProxy = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Connects through a proxy if there is one. If that refuses or stays silent, the connection is direct, because clusters often set a
    /// proxy for the internet without listing their own machines in <c>NO_PROXY</c>.
    /// </summary>
    /// <exception cref="TransportException">The worker cannot be reached, or the attempt was cancelled.</exception>
    public static NonBlockingSocket Connect(WorkerAddress worker, Proxy? proxy, CancellationToken cancellationToken)
    {
        try
        {
            Socket socket = proxy is null ? ConnectToAny(worker, cancellationToken) : ConnectEitherWay(worker, proxy, cancellationToken);
            return new DedicatedSocket(socket, isAccepted: false);
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            throw new TransportException(Unreachable($"{worker} cannot be reached: {Reason(e)}", IsRefusal(e)), e);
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

    private static bool IsRefusal(Exception e) => e is SocketException { SocketErrorCode: SocketError.ConnectionRefused };

    private static string Reason(Exception e) => IsRefusal(e) ? "connection refused" : e.Message;

    private static Failure Unreachable(string text, bool isRefused) => new(FailureKind.Unreachable, text) { IsRefused = isRefused };

    /// <summary>Returns the connection that is ready first: that through a proxy, or a direct one, which starts a moment later.</summary>
    private static Socket ConnectEitherWay(WorkerAddress worker, Proxy proxy, CancellationToken cancellationToken)
    {
        using var endsTunnel = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        using var endsDirect = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task<Tunnel> opening = DedicatedThreads.RunAsync(() =>
        {
            Tunnel opened = OpenTunnel(proxy, worker, endsTunnel.Token);
            if (opened.Socket is not null)
                endsDirect.Cancel();
            return opened;
        });
        Task.WaitAny([opening], HeadStartOfProxy);
        try
        {
            endsDirect.Token.ThrowIfCancellationRequested();
            Socket direct = ConnectToAny(worker, endsDirect.Token);
            endsTunnel.Cancel();
            if (opening.Result.Socket is { } late)
                OpenSockets.Close(late);
            return direct;
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            Tunnel tunnel = opening.Result;

            // While the proxy is down, a refusal may come from the firewall that makes it necessary.
            bool isRefused = IsRefusal(e) && !tunnel.IsProxyDown;
            return tunnel.Socket
                ?? throw new TransportException(Unreachable($"{worker} cannot be reached through {proxy}: {tunnel.Failure}", isRefused), e);
        }
    }

    private static Tunnel OpenTunnel(Proxy proxy, WorkerAddress worker, CancellationToken cancellationToken)
    {
        Socket? socket = null;
        try
        {
            socket = ConnectToAny(proxy.Address, cancellationToken);
            using (cancellationToken.Register(() => OpenSockets.Close(socket)))
                proxy.Open(socket, worker);
            cancellationToken.ThrowIfCancellationRequested();
            return new Tunnel(socket);
        }
        catch (Exception e) when (e is SocketException or IOException or ObjectDisposedException or OperationCanceledException)
        {
            if (socket is not null)
                OpenSockets.Close(socket);
            bool isSilent = cancellationToken.IsCancellationRequested;
            return new Tunnel(Socket: null, isSilent ? "no answer in time" : Reason(e), IsProxyDown: isSilent || socket is null);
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

    /// <summary>A connection through a proxy, or the reason why there is none.</summary>
    private sealed record Tunnel(Socket? Socket, string? Failure = null, bool IsProxyDown = false);
}
