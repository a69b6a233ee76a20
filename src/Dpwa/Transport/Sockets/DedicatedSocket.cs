using System.Net.Sockets;
using Dpwa.Execution;

namespace Dpwa.Transport.Sockets;

/// <summary>A worker's socket. Its waits block one of the <see cref="DedicatedThreads"/>, unless the connection is idle.</summary>
internal sealed class DedicatedSocket : NonBlockingSocket
{
    /// <summary>
    /// Held by the thread that starts or resumes this connection, until its call stack has unwound. Otherwise, an await
    /// could complete synchronously, and a client that does not read would block the accept thread, or the continuation
    /// would run on the thread pool.
    /// </summary>
    private readonly Lock _running = new();
    private readonly InlineSignal _arrival;

    /// <inheritdoc cref="NonBlockingSocket(Socket, bool)"/>
    public DedicatedSocket(Socket socket, bool isAccepted)
        : base(socket, isAccepted) => _arrival = new InlineSignal(() => IdleSockets.Add(this));

    /// <summary>Runs the continuations while the connection <see cref="NonBlockingSocket.IsPending"/>; or null.</summary>
    public HandshakeThreads? Handshakes { get; init; }

    /// <summary>A worker has few connections, and a warm step must not allocate.</summary>
    public override bool KeepsBuffers => true;

    public override ValueTask WaitAsync(bool sends, bool receives)
    {
        Block(sends, receives);
        return default;
    }

    /// <inheritdoc/>
    /// <remarks>After two seconds it no longer blocks the thread, and continues on another one.</remarks>
    public override ValueTask WhenReadableAsync()
    {
        if (IsPending)
            return _arrival.WaitAsync();
        bool isReadable = Socket.Poll(MaxPollTime, SelectMode.SelectRead);
        if (isReadable || IsAborted)
            return default;
        return _arrival.WaitAsync();
    }

    public override void Run(Action begin)
    {
        lock (_running)
            begin();
    }

    /// <summary>Runs the continuation that waits for data, on another thread.</summary>
    public void Continue()
    {
        if (IsPending && Handshakes is not null)
            Handshakes.Start(Resume);
        else
            DedicatedThreads.Start(Resume);

        void Resume()
        {
            lock (_running)
                _arrival.Resume();
        }
    }

    protected override ValueTask<bool> IsReadableWithinAsync(TimeSpan time)
    {
        HandshakeThreads.Leave();
        return new(Socket.Poll(time, SelectMode.SelectRead));
    }

    protected override void Interrupt() => IdleSockets.Wake();
}
