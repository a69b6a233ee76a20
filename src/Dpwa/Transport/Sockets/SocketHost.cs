using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Sockets;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;

namespace Dpwa.Transport.Sockets;

/// <summary>Runs a worker or a relay with sockets and threads. With an identity, all connections are authenticated.</summary>
/// <remarks>
/// This is the real network behind <see cref="IHost"/>, which the simulator replaces. A worker's work runs on
/// <see cref="DedicatedThreads"/>, where it may block, so connecting is synchronous despite its signature. A relay never connects.
/// The host counts the running work, so that disposal can wait for it.
/// </remarks>
internal sealed class SocketHost(DpwaOptions options, WorkerIdentity? identity, ThreadModel threads = ThreadModel.Dedicated) : INetwork
{
    /// <summary>The timeout for connections to end when the worker shuts down.</summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(2);

    private readonly List<SocketListener> _listeners = [];
    private readonly AbortedSockets _aborted = new();
    private readonly HandshakeThreads _handshakes = new(work => Start(threads, work));
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _over = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The number of running tasks, plus 1 until the worker shuts down.</summary>
    private int _running = 1;

    /// <exception cref="DpwaConfigurationException">The worker's certificate or key is invalid.</exception>
    public SocketHost(DpwaOptions options, string name)
        : this(options, WorkerIdentity.Load(options, name))
    {
    }

    public TimeProvider Time { get; } = threads == ThreadModel.Pooled ? options.TimeProvider : DedicatedTimers.For(options.TimeProvider);

    public bool Authenticates => identity is not null;

    [SuppressMessage("ApiDesign", "RS0030", Justification = "The simulator has another host.")]
    public async ValueTask YieldAsync() => await Task.Yield();

    public void Run(Func<ValueTask> work) => Start(threads, () => Begin(work));

    public bool TryRunInParallel(int count, Action<int> action) => Parallel.For(0, count, DedicatedThreads.Cores, action).IsCompleted;

    public IReadOnlyList<EndPoint> Listen(WorkerAddress self, Func<IDuplex, ValueTask> accepted)
    {
        var listener = SocketListener.Listen(self, client =>
        {
            NonBlockingSocket socket = Adopt(client);
            IDuplex duplex = Accept(socket, AddressOf(client));
            socket.Run(() => Begin(() => accepted(duplex)));
            _aborted.WaitUntilFew();
        });
        _listeners.Add(listener);
        if (listener.EndPoints.OfType<IPEndPoint>().Any(end => !IPAddress.IsLoopback(end.Address)))
            identity?.Prepare();
        return listener.EndPoints;
    }

    public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer) => ConnectAsync(peer, options.Timeout);

    public async ValueTask<IDuplex> ConnectAsync(WorkerAddress peer, TimeSpan timeout)
    {
        try
        {
            return await TryConnectAsync(peer, timeout, identity?.UserKey).ConfigureAwait(false)
                ?? (await TryConnectAsync(peer, timeout, localKey: null).ConfigureAwait(false))!;
        }
        catch (TransportException e) when (e.Failure.Identity == IdentityFault.OtherAuthority && identity?.UserKey is { } key)
        {
            throw new TransportException(key.Mismatch(peer), e);
        }
    }

    /// <summary>Stops listening and connecting, closes all connections, and waits briefly for their tasks to end.</summary>
    public ValueTask DisposeAsync()
    {
        _listeners.ForEach(listener => listener.Dispose());
        _closing.Cancel();
        Ended();
        DedicatedTimers.Instance.CompleteAfter(ShutdownTimeout, _over);
        return new(_over.Task);
    }

    private static void Start(ThreadModel threads, Action work)
    {
        if (threads == ThreadModel.Pooled)
            ThreadPool.UnsafeQueueUserWorkItem(static work => work(), work, preferLocal: false);
        else
            DedicatedThreads.Start(work);
    }

    /// <summary>Starts work, and returns when it waits. An exception would be a bug, and ends the process.</summary>
    private async void Begin(Func<ValueTask> work)
    {
        Interlocked.Increment(ref _running);
        await work().ConfigureAwait(false);
        Ended();
    }

    private void Ended()
    {
        if (Interlocked.Decrement(ref _running) == 0)
            _over.TrySetResult();
    }

    private NonBlockingSocket Adopt(Socket client) => threads == ThreadModel.Pooled
        ? new PooledSocket(client, _handshakes) { Aborted = _aborted }
        : new DedicatedSocket(client, isAccepted: true) { Aborted = _aborted, Handshakes = _handshakes };

    /// <summary>A socket for both families reports an IPv4 client as ::ffff:203.0.113.5, which no operator would search for.</summary>
    private static string AddressOf(Socket client)
    {
        if (client.RemoteEndPoint is IPEndPoint { Address.IsIPv4MappedToIPv6: true } mapped)
            return $"{mapped.Address.MapToIPv4()}:{mapped.Port}";
        return $"{client.RemoteEndPoint}";
    }

    private IDuplex Accept(NonBlockingSocket socket, string remote)
    {
        socket.EndWith(_closing.Token);
        return identity switch
        {
            null => new TcpDuplex(socket, remote),
            { UserKey: null } => new TlsDuplex(socket, remote, identity, Time),
            _ => new AcceptedDuplex(socket, remote, identity, Time),
        };
    }

    /// <summary>Connects and authenticates. Returns null if <paramref name="localKey"/> was tried, and has met a tunnel.</summary>
    private async ValueTask<IDuplex?> TryConnectAsync(WorkerAddress peer, TimeSpan timeout, UserKey? localKey)
    {
        // The caller's timeout limits only the TCP connection. The configured one then limits each pause in the handshake.
        using var stall = new CancellationTokenSource(options.Timeout, Time);
        using CancellationTokenSource connectTimeout = timeout < options.Timeout ? new(timeout, Time) : new();
        using CancellationTokenRegistration onClosing = _closing.Token.Register(stall.Cancel);
        using CancellationTokenRegistration onStall = stall.Token.Register(connectTimeout.Cancel);

        var proxy = Proxy.For(peer, Environment.GetEnvironmentVariable);
        NonBlockingSocket? socket = null;
        IDuplex? duplex = null;
        try
        {
            socket = SocketConnector.Connect(peer, proxy, connectTimeout.Token);
            socket.EndWith(_closing.Token);
            if (identity is null)
                duplex = new TcpDuplex(socket, $"{peer}");
            else if (localKey is not null && socket.IsWithinHost)
                duplex = await ProveLocallyAsync(socket, peer, localKey, stall).ConfigureAwait(false);
            else
                duplex = await EncryptAsync(socket, peer, identity, stall).ConfigureAwait(false);
            return duplex;
        }
        catch (TransportException e) when (socket is null && connectTimeout.IsCancellationRequested)
        {
            string text = proxy is null ? $"{peer} did not accept a connection within {timeout.TotalSeconds:0.###} s" : e.Failure.Text;
            throw new TransportException(new Failure(FailureKind.ConnectTimedOut, text), e);
        }
        catch (TransportException e) when (socket is not null && stall.IsCancellationRequested)
        {
            double seconds = options.Timeout.TotalSeconds;
            string text = $"{peer} accepted the connection but did not complete the handshake within {seconds:0.###} s";
            throw new TransportException(new Failure(FailureKind.TimedOut, text), e);
        }
        finally
        {
            if (duplex is null)
                socket?.Dispose();
        }
    }

    private async ValueTask<IDuplex?> ProveLocallyAsync(
        NonBlockingSocket socket, WorkerAddress peer, UserKey key, CancellationTokenSource stall)
    {
        stall.CancelAfter(options.Timeout);
        using CancellationTokenRegistration giveUp = stall.Token.Register(socket.Abort);
        bool isDirect = await new LocalHandshake(socket, $"{peer}", key).ConnectAsync().ConfigureAwait(false);
        return isDirect ? new TcpDuplex(socket, $"{peer}") : null;
    }

    private async ValueTask<IDuplex> EncryptAsync(
        NonBlockingSocket socket, WorkerAddress peer, WorkerIdentity own, CancellationTokenSource stall)
    {
        // Creating the certificate is not the peer's delay.
        stall.CancelAfter(Timeout.InfiniteTimeSpan);
        var encrypted = new TlsDuplex(socket, $"{peer}", own.ForTls($"{peer}"), Time);
        stall.CancelAfter(options.Timeout);
        encrypted.OnHandshakeProgress(() => stall.CancelAfter(options.Timeout));

        // The user's key serves all of the user's runs. If a worker of another one answers, its envelope explains that better.
        string? expected = peer.Name is "" || own.UserKey is not null ? null : peer.Name;
        await encrypted.AuthenticateAsync(expected, stall.Token).ConfigureAwait(false);
        return encrypted;
    }
}
