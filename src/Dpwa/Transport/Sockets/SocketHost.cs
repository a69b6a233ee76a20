using System.Diagnostics.CodeAnalysis;
using System.Net;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;

namespace Dpwa.Transport.Sockets;

/// <summary>Runs a worker with sockets and threads. With an identity, all connections are encrypted.</summary>
internal sealed class SocketHost(DpwaOptions options, WorkerIdentity? identity) : INetwork
{
    /// <summary>The timeout for connections to end when the worker shuts down.</summary>
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(2);

    private readonly List<SocketListener> _listeners = [];
    private readonly AbortedSockets _aborted = new();
    private readonly HandshakeThreads _handshakes = new();
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _over = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The number of running tasks, plus 1 until the worker shuts down.</summary>
    private int _running = 1;

    /// <exception cref="DpwaConfigurationException">The worker's certificate or key is invalid.</exception>
    public SocketHost(DpwaOptions options, string name)
        : this(options, WorkerIdentity.Load(options, name))
    {
    }

    public TimeProvider Time { get; } = DedicatedTimers.For(options.TimeProvider);

    [SuppressMessage("ApiDesign", "RS0030", Justification = "The simulator has another host.")]
    public async ValueTask YieldAsync() => await Task.Yield();

    public void Run(Func<ValueTask> work) => DedicatedThreads.Start(() => Begin(work));

    public bool TryRunInParallel(int count, Action<int> action) => Parallel.For(0, count, DedicatedThreads.Cores, action).IsCompleted;

    public IReadOnlyList<EndPoint> Listen(WorkerAddress self, Func<IDuplex, ValueTask> accepted)
    {
        var listener = SocketListener.Listen(self, client =>
        {
            var socket = new NonBlockingSocket(client, isAccepted: true) { Aborted = _aborted, Handshakes = _handshakes };
            IDuplex duplex = Open(socket, $"{client.RemoteEndPoint}");
            socket.Run(() => Begin(() => accepted(duplex)));
            _aborted.WaitUntilFew();
        });
        _listeners.Add(listener);
        return listener.EndPoints;
    }

    public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer) => ConnectAsync(peer, options.Timeout);

    public ValueTask<IDuplex> ConnectAsync(WorkerAddress peer, TimeSpan timeout)
    {
        using var late = new CancellationTokenSource(options.Timeout, Time);
        using CancellationTokenSource silent = timeout < options.Timeout ? new(timeout, Time) : new();
        using CancellationTokenRegistration giveUp = _closing.Token.Register(late.Cancel), giveUpToo = late.Token.Register(silent.Cancel);
        var proxy = Proxy.For(peer, Environment.GetEnvironmentVariable);
        IDuplex? duplex = null;
        try
        {
            duplex = Open(SocketConnector.Connect(peer, proxy, silent.Token), $"{peer}");
            if (duplex is TlsDuplex encrypted)
                encrypted.Authenticate(peer.Name is "" ? null : peer.Name, late.Token);
            return new(duplex);
        }
        catch (TransportException e) when ((duplex is null ? silent : late).IsCancellationRequested)
        {
            string time = $"within {(duplex is null ? timeout : options.Timeout).TotalSeconds:0.###} s";
            if (duplex is null)
            {
                string text = proxy is null ? $"{peer} did not accept a connection {time}" : e.Failure.Text;
                throw new TransportException(new(FailureKind.ConnectTimedOut, text), e);
            }

            throw new TransportException(
                new(FailureKind.TimedOut, $"{peer} accepted the connection but did not complete the TLS handshake {time}"), e);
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

    private IDuplex Open(NonBlockingSocket socket, string remote)
    {
        socket.EndWith(_closing.Token);
        return identity is null ? new TcpDuplex(socket, remote) : new TlsDuplex(socket, remote, identity, Time);
    }
}
