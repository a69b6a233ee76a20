using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Sockets;

namespace Dpwa.Transport.Sockets;

/// <summary>Listens on a worker's address, or on each address of its host name.</summary>
/// <remarks>
/// Each address has a socket and a thread that accepts its clients. An address that this machine does not have is skipped as
/// long as another one works, but a port that is in use or not permitted is always an error.
/// </remarks>
internal sealed class SocketListener : IDisposable
{
    /// <summary>
    /// The maximum number of connections that wait to be accepted: the default limit of Linux. Beyond it, clients retry
    /// after a second.
    /// </summary>
    private const int Backlog = 4096;

    /// <summary>The first port that Linux uses for outgoing connections. Other systems begin at 49152.</summary>
    private const int FirstOutgoingPort = 32_768;

    /// <summary>The pause after a local error in accepting, such as a lack of file descriptors.</summary>
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    /// <summary>The longest wait for a client. Not every system wakes the thread when the listener is disposed.</summary>
    private static readonly TimeSpan MaxPollTime = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// The address of the machine's own name in Debian's /etc/hosts. Other machines resolve that name to another
    /// address.
    /// </summary>
    internal static readonly IPAddress DebianOwnName = IPAddress.Parse("127.0.1.1");

    private readonly List<Socket> _sockets = [];
    private volatile bool _isDisposed;

    private SocketListener()
    {
    }

    /// <summary>The addresses, with the actual port if the configured one was 0.</summary>
    public IReadOnlyList<EndPoint> EndPoints { get; private set; } = [];

    /// <param name="worker">The worker.</param>
    /// <param name="accepted">Takes over the socket of a connection that a peer has opened, and returns when the next may be
    /// accepted.</param>
    /// <exception cref="DpwaBindException">An address is in use, or none belongs to this machine.</exception>
    public static SocketListener Listen(WorkerAddress worker, Action<Socket> accepted)
    {
        string host = worker.Listen ?? worker.Host;
        IPAddress[] addresses = Resolve(worker, host);
        var listener = new SocketListener();
        DpwaBindException? problem = null;
        foreach (IPAddress address in addresses)
        {
            try
            {
                listener._sockets.Add(Bind(address, worker.Port));

                // The port that the system has chosen may be in use on the other addresses.
                if (worker.Port == 0)
                    break;
            }
            catch (SocketException e)
            {
                problem = new DpwaBindException(Explain(worker, host, address, e.SocketErrorCode), e);

                // Other errors mean that this machine does not have the address, or has no IPv6. Use the remaining
                // addresses.
                if (e.SocketErrorCode is SocketError.AddressAlreadyInUse or SocketError.AccessDenied)
                {
                    listener.Dispose();
                    throw problem;
                }
            }
        }

        if (listener._sockets.Count == 0)
            throw problem!;
        listener.EndPoints = [.. listener._sockets.Select(socket => socket.LocalEndPoint!)];
        foreach (Socket socket in listener._sockets)
            DedicatedThreads.Start(() => listener.Accept(socket, accepted));
        return listener;
    }

    /// <summary>
    /// Returns the addresses to listen on for a host name with these addresses. Those that other machines can reach
    /// come first.
    /// </summary>
    internal static IPAddress[] AddressesFor(IPAddress[] ofName) => ofName.Contains(DebianOwnName) && ofName.All(IPAddress.IsLoopback)
        ? [IPAddress.Parse(OwnAddress.AllAddresses)]
        : [.. SocketConnector.InOrder(ofName).Distinct().OrderBy(IPAddress.IsLoopback)];

    public void Dispose()
    {
        _isDisposed = true;
        foreach (Socket socket in _sockets)
        {
            try
            {
                // A forked child, such as a worker of PyTorch's DataLoader, may have the socket too. This frees the port
                // anyway.
                socket.Shutdown(SocketShutdown.Both);
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                // Other systems than Linux cannot shut down a socket that listens.
            }

            OpenSockets.Close(socket);
        }
    }

    [SuppressMessage("ApiDesign", "RS0030", Justification = "The simulator does not run this.")]
    private void Accept(Socket socket, Action<Socket> accepted)
    {
        while (!_isDisposed)
        {
            Socket? client = null;
            try
            {
                if (!socket.Poll(MaxPollTime, SelectMode.SelectRead) || _isDisposed)
                    continue;
                client = OpenSockets.Add(socket.Accept());
                accepted(client);
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                // The client has already gone, the process has no free descriptor at the moment, or the listener was
                // disposed.
                if (client is not null)
                    OpenSockets.Close(client);
                if (e is SocketException { SocketErrorCode: var error } && !IsOfClient(error))
                    Thread.Sleep(RetryDelay);
            }
        }
    }

    /// <summary>Whether the client caused the error. Pausing after those would let one client delay all others.</summary>
    private static bool IsOfClient(SocketError error) =>
        error is SocketError.WouldBlock or SocketError.ConnectionAborted or SocketError.ConnectionReset or SocketError.NotConnected;

    private static Socket Bind(IPAddress address, int port)
    {
        Socket socket = OpenSockets.Add(new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp));
        try
        {
            // "::" also includes all IPv4 addresses.
            if (address.Equals(IPAddress.IPv6Any))
                socket.DualMode = true;
            socket.Bind(new IPEndPoint(address, port));
            socket.Listen(Backlog);
            socket.Blocking = false;
            return socket;
        }
        catch
        {
            OpenSockets.Close(socket);
            throw;
        }
    }

    private static IPAddress[] Resolve(WorkerAddress worker, string host)
    {
        if (IPAddress.TryParse(host, out IPAddress? literal))
            return [literal];
        try
        {
            return AddressesFor(Dns.GetHostAddresses(host));
        }
        catch (SocketException e)
        {
            throw new DpwaBindException(
                $"{Where(worker)}worker '{worker.Name}': cannot resolve the host '{host}': {e.Message}; use an IP address, or add "
                    + "'listen: 0.0.0.0'",
                e);
        }
    }

    private static string Explain(WorkerAddress worker, string host, IPAddress address, SocketError error) => Where(worker) + error switch
    {
        SocketError.AddressAlreadyInUse =>
            $"worker '{worker.Name}': port {worker.Port} of {host} is in use; " + (worker.Port < FirstOutgoingPort
                ? "stop the other program, or choose another port"
                : $"choose a port below {FirstOutgoingPort}, because the system uses higher ports for outgoing connections"),
        SocketError.AddressNotAvailable =>
            $"worker '{worker.Name}': {host} ({address}) is not an address of this machine; add 'listen: 0.0.0.0' to the worker if "
                + "peers reach it at that address",
        SocketError.AddressFamilyNotSupported =>
            $"worker '{worker.Name}': cannot listen on {address} because this machine has no IPv6; use 'listen: 0.0.0.0'",
        SocketError.AccessDenied => $"worker '{worker.Name}': permission denied for port {worker.Port}; choose a port above 1023",
        _ => $"worker '{worker.Name}': cannot listen on {host}:{worker.Port}: {error}",
    };

    private static string Where(WorkerAddress worker) => worker.Source is null ? "" : $"{worker.Source}: ";
}
