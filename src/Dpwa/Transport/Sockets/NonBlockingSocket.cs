using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using Dpwa.Transport.Rpc;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// A connected socket whose sends and receives never block. Waiting is a separate call, so that one
/// thread can move both directions, and an idle connection needs no thread.
/// </summary>
/// <remarks>The subclasses differ in how they wait, according to the <see cref="ThreadModel"/>.</remarks>
internal abstract class NonBlockingSocket : IDisposable
{
    /// <summary>The longest time for which a thread blocks before it checks the connection again.</summary>
    protected static readonly TimeSpan MaxPollTime = TimeSpan.FromSeconds(2);

    /// <summary>The number of bytes that a rejected peer may still send: the rest of a handshake, and a request.</summary>
    private const int LingerBytes = 64 * 1024;

    /// <summary>The time that a rejected peer has to read the reason, and to close the connection.</summary>
    private static readonly TimeSpan LingerTime = TimeSpan.FromSeconds(1);

    private readonly Socket _socket;
    private readonly List<Socket> _readable = new(1);
    private readonly List<Socket> _writable = new(1);
    private CancellationTokenRegistration _end;
    private volatile bool _isAborted;
    private volatile bool _isDisposed;

    /// <param name="socket">The socket, which is disposed with this object.</param>
    /// <param name="isAccepted">Whether a client has opened the connection.</param>
    protected NonBlockingSocket(Socket socket, bool isAccepted)
    {
        _socket = socket;
        IsPending = isAccepted;
        Source = SourceOf(socket.RemoteEndPoint);
        if (socket is { LocalEndPoint: IPEndPoint here, RemoteEndPoint: IPEndPoint there })
            Ends = (here, there);
        socket.Blocking = false;

        // Messages are either short or long. Waiting to combine small packets would only add latency.
        Set(SocketOptionLevel.Tcp, SocketOptionName.NoDelay, 1);
        KeepAlive();
        CongestionControl.Choose(socket, IsWithinHost);
    }

    public Socket Socket => _socket;

    /// <summary>Whether the client has not been answered yet. It may be part of a flood, so no thread blocks for its data.</summary>
    public bool IsPending { get; private set; }

    /// <inheritdoc cref="IDuplex.Source"/>
    public ulong Source { get; }

    /// <summary>The addresses of the two sides; null if the connection had already ended.</summary>
    public (IPEndPoint Here, IPEndPoint There)? Ends { get; }

    /// <summary>Whether the other side is a process of this machine. That may be a tunnel to another one.</summary>
    public bool IsWithinHost => Ends is var (here, there) && (IPAddress.IsLoopback(there.Address) || there.Address.Equals(here.Address));

    /// <summary>Counts this socket from when it is aborted until it is disposed; or null.</summary>
    public AbortedSockets? Aborted { get; init; }

    /// <summary>Whether the connection keeps its buffers while it has nothing to send or to receive.</summary>
    public abstract bool KeepsBuffers { get; }

    public bool IsAborted => _isAborted;

    public bool IsDisposed => _isDisposed;

    /// <summary>Ends the connection when its host shuts down.</summary>
    public void EndWith(CancellationToken host) => _end = host.Register(Abort);

    /// <summary>Marks the client as answered, so that it may occupy a thread from now on.</summary>
    public void Establish()
    {
        IsPending = false;
        HandshakeThreads.Leave();
    }

    /// <summary>Sends as many bytes as fit into the socket's buffer. Returns false if the connection has ended.</summary>
    /// <remarks>The next call must continue with the bytes that were not sent.</remarks>
    public virtual bool TrySend(ReadOnlySpan<byte> bytes, out int sent)
    {
        sent = 0;
        try
        {
            sent = _socket.Send(bytes, SocketFlags.None, out SocketError error);
            return error is SocketError.Success or SocketError.WouldBlock;
        }
        catch (ObjectDisposedException)
        {
            return false;
        }
    }

    /// <summary>Receives the available bytes. Returns false if the connection has ended.</summary>
    public bool TryReceive(Span<byte> bytes, out int received, SocketFlags flags = SocketFlags.None)
    {
        received = 0;
        try
        {
            received = _socket.Receive(bytes, flags, out SocketError error);
            return received > 0 || error == SocketError.WouldBlock;
        }
        catch (ObjectDisposedException)
        {
            return false;
        }
    }

    /// <summary>Waits for the peer's next byte, and leaves it in the socket. Returns null if the connection has ended.</summary>
    public async ValueTask<byte?> PeekAsync()
    {
        byte[] first = new byte[1];
        int count = 0;
        while (count == 0)
        {
            await WhenReadableAsync().ConfigureAwait(false);
            if (IsAborted || !TryReceive(first, out count, SocketFlags.Peek))
                return null;
        }

        return first[0];
    }

    /// <summary>Blocks the thread until something can be sent or received. It may also return earlier.</summary>
    public void Block(bool sends, bool receives)
    {
        HandshakeThreads.Leave();
        if (!sends || !receives)
        {
            _socket.Poll(MaxPollTime, sends ? SelectMode.SelectWrite : SelectMode.SelectRead);
            return;
        }

        _readable.Clear();
        _writable.Clear();
        _readable.Add(_socket);
        _writable.Add(_socket);
        Socket.Select(_readable, _writable, null, MaxPollTime);
    }

    /// <summary>Waits in the middle of a transfer until something can be sent or received. It may also return earlier.</summary>
    public abstract ValueTask WaitAsync(bool sends, bool receives);

    /// <summary>Waits until data has arrived, or the connection has ended. That may take hours.</summary>
    public abstract ValueTask WhenReadableAsync();

    /// <summary>Lets other connections use this thread from time to time, if they share it. Call it before each transfer.</summary>
    public virtual ValueTask ShareThreadAsync() => default;

    /// <summary>Starts to serve this connection on the calling thread, until it has to wait for data.</summary>
    public virtual void Run(Action begin) => begin();

    /// <summary>
    /// Ends sending, and waits a moment for the peer to close the connection. Closing it while data arrives would discard the last bytes
    /// sent.
    /// </summary>
    public async ValueTask LingerAsync()
    {
        Shutdown(SocketShutdown.Send);
        byte[] ignored = new byte[1024];
        int left = LingerBytes;
        while (left > 0 && !_isAborted)
        {
            if (!await IsReadableWithinAsync(LingerTime).ConfigureAwait(false))
                return;
            if (!TryReceive(ignored, out int count))
                return;
            left -= count;
        }
    }

    /// <summary>Ends the connection, and everything that waits for it. May be called on any thread.</summary>
    public void Abort()
    {
        _isAborted = true;
        Aborted?.Add(this);
        Shutdown(SocketShutdown.Both);
        Interrupt();
    }

    public virtual void Dispose()
    {
        _end.Dispose();
        OpenSockets.Close(_socket);
        _isDisposed = true;
        Aborted?.Remove(this);
    }

    /// <summary>Returns a key for the remote machine: its IPv4 address, or the /64 prefix of its IPv6 address.</summary>
    internal static ulong SourceOf(EndPoint? remote)
    {
        IPAddress address = (remote as IPEndPoint)?.Address.MapToIPv6() ?? IPAddress.IPv6None;
        return BinaryPrimitives.ReadUInt64BigEndian(address.GetAddressBytes().AsSpan(address.IsIPv4MappedToIPv6 ? sizeof(ulong) : 0));
    }

    /// <summary>Returns true as soon as data has arrived or the connection has ended, and false after a time.</summary>
    protected abstract ValueTask<bool> IsReadableWithinAsync(TimeSpan time);

    /// <summary>Ends the waits, because not every system does that when this side ends the connection.</summary>
    protected abstract void Interrupt();

    private void Shutdown(SocketShutdown how)
    {
        try
        {
            _socket.Shutdown(how);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // It has already ended.
        }
    }

    /// <summary>
    /// Enables keep-alive packets, because firewalls forget connections that are idle for minutes, and a machine
    /// without power does not close its connections. After 30 s without traffic, the system sends a packet every 10 s,
    /// and ends the connection after 3 without an answer.
    /// </summary>
    private void KeepAlive()
    {
        const int idleSeconds = 30;
        const int intervalSeconds = 10;
        const int probes = 3;
        Set(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, 1);
        Set(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, idleSeconds);
        Set(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, intervalSeconds);
        Set(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, probes);
    }

    /// <summary>
    /// Sets an option if the system supports it. Windows Server 2016, for example, lacks some, and connections work without them.
    /// </summary>
    private void Set(SocketOptionLevel level, SocketOptionName name, int value)
    {
        try
        {
            _socket.SetSocketOption(level, name, value);
        }
        catch (SocketException)
        {
            // Not essential.
        }
    }
}
