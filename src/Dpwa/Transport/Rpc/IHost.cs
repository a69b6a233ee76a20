using System.Net;

namespace Dpwa.Transport.Rpc;

/// <summary>The environment of a worker: threads and sockets, or the simulator.</summary>
internal interface IHost
{
    /// <summary>The clock and the timers.</summary>
    TimeProvider Time { get; }

    /// <summary>Whether peers must prove a key or a certificate. The simulator has none.</summary>
    bool Authenticates => false;

    /// <summary>Starts work: on a thread of its own, or in the simulator at once, until it waits.</summary>
    void Run(Func<ValueTask> work);

    /// <summary>Runs computations on several cores, and waits for them. The simulator returns false instead.</summary>
    bool TryRunInParallel(int count, Action<int> action) => false;

    /// <summary>Moves a tool from a connection's thread, which it must not block, to the thread pool. The simulator does nothing.</summary>
    ValueTask YieldAsync() => default;

    /// <summary>Connects to a peer.</summary>
    /// <exception cref="TransportException">The peer cannot be reached.</exception>
    ValueTask<IDuplex> ConnectAsync(WorkerAddress peer);

    /// <summary>Connects to a peer, but gives up early if its machine does not answer within a time.</summary>
    /// <exception cref="TransportException">The peer cannot be reached.</exception>
    ValueTask<IDuplex> ConnectAsync(WorkerAddress peer, TimeSpan timeout) => ConnectAsync(peer);
}

/// <summary>A full-duplex byte stream: the only abstraction of the network that an exchange uses.</summary>
internal interface IDuplex : IDisposable
{
    /// <summary>A description of the other side, for messages.</summary>
    string Remote { get; }

    /// <summary>The name that the peer has proved with its certificate; null if the connection is not encrypted.</summary>
    string? Identity { get; }

    /// <summary>Whether a relay carries the connection, so that its end says nothing about the peer.</summary>
    bool IsRelayed => false;

    /// <summary>Whether this side is known to have lost many of its packets, although the path is not full.</summary>
    bool IsLossy => false;

    /// <summary>A key for the remote machine, so that a flood evicts its own connections first.</summary>
    ulong Source => 0;

    /// <summary>The progress of the handshake of an accepted connection. May be read on any thread.</summary>
    HandshakeStage Stage => HandshakeStage.Waiting;

    /// <summary>Sets an action for whenever a further part of the peer's handshake has arrived.</summary>
    void OnHandshakeProgress(Action progressed)
    {
    }

    /// <summary>
    /// Sends a short message without waiting, while nothing else is being sent; another call may be receiving. If the
    /// connection has ended, the message is lost, and the next <see cref="MoveAsync"/> reports the end.
    /// </summary>
    void Post(ReadOnlySpan<byte> message);

    /// <summary>
    /// Waits until data has arrived, or the connection has ended. That may take hours, and holds no thread. On an accepted connection,
    /// it is the first call, and includes the handshake.
    /// </summary>
    /// <exception cref="TransportException">The peer was rejected in the handshake.</exception>
    ValueTask WhenReadableAsync();

    /// <summary>
    /// Sends from one buffer and receives into the other, and waits until at least one byte has been transferred. A result
    /// of zero bytes means that the connection has ended. One call may only send while another one only receives.
    /// </summary>
    /// <exception cref="TransportException">The peer was rejected when it sent its first bytes.</exception>
    ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive);

    /// <summary>Ends the connection, and a running call. May be called on any thread.</summary>
    void Abort();
}

/// <summary>The progress of a client's handshake.</summary>
internal enum HandshakeStage
{
    /// <summary>The client's hello is not complete yet, or the connection has no handshake.</summary>
    Waiting,

    /// <summary>The hello was answered. The client needs a round trip for its certificate or proof.</summary>
    Answered,

    Authenticated,
}

/// <summary>The bytes that a call of <see cref="IDuplex.MoveAsync"/> has moved.</summary>
internal readonly record struct Moved(int Sent, int Received);

/// <summary>A host that peers can connect to. Disposing it ends its connections and threads, within a few seconds.</summary>
internal interface INetwork : IHost, IAsyncDisposable
{
    /// <summary>Whether workers may bypass this network through shared memory. A simulated one must carry every byte.</summary>
    bool AllowsSharedMemory => true;

    /// <summary>Listens on a worker's address, and returns all addresses on which it does.</summary>
    /// <param name="self">The worker.</param>
    /// <param name="accepted">Serves a connection that a peer has opened.</param>
    /// <exception cref="DpwaBindException">The address is in use or does not belong to this machine.</exception>
    IReadOnlyList<EndPoint> Listen(WorkerAddress self, Func<IDuplex, ValueTask> accepted);
}
