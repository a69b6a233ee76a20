using System.Diagnostics.CodeAnalysis;
using System.Net.Sockets;
using Dpwa.Execution;

namespace Dpwa.Transport.Sockets;

/// <summary>A socket that a relay has accepted. No wait holds a thread: each continues on .NET's thread pool.</summary>
/// <remarks>
/// .NET cannot wait asynchronously for a socket to become ready, but only for an operation to complete. So this class waits for a
/// receive of zero bytes, and for a send of the first byte that did not fit. Neither needs a buffer.
/// </remarks>
[SuppressMessage("ApiDesign", "RS0030", Justification = "The simulator does not run this.")]
internal sealed class PooledSocket : NonBlockingSocket
{
    /// <summary>The number of transfers after which a connection lets the others use its thread.</summary>
    private const int MovesPerTurn = 16;

    private readonly CancellationTokenSource _interruption = new();
    private readonly InlineSignal _handshakeTurn;
    private readonly byte[] _nextByte = new byte[1];
    private Task _receiving = Task.CompletedTask;
    private int _moves;

    /// <summary>The send of <see cref="_nextByte"/>, until <see cref="TrySend"/> has reported it; otherwise, null.</summary>
    private Task<bool>? _sending;

    /// <param name="socket">The socket, which is disposed with this object.</param>
    /// <param name="handshakes">Runs the continuations while the connection <see cref="NonBlockingSocket.IsPending"/>.</param>
    public PooledSocket(Socket socket, HandshakeThreads handshakes)
        : base(socket, isAccepted: true)
    {
        _handshakeTurn = new(begin: () => Readable().ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(QueueHandshake));

        void QueueHandshake() => handshakes.Start(_handshakeTurn!.Resume);
    }

    /// <summary>A relay has thousands of connections, and most of them are idle.</summary>
    public override bool KeepsBuffers => false;

    public override bool TrySend(ReadOnlySpan<byte> bytes, out int sent)
    {
        sent = 0;
        if (_sending is not null)
        {
            if (!_sending.IsCompleted)
                return true;
            if (!_sending.Result)
                return false;
            _sending = null;
            sent = 1;
        }

        if (!base.TrySend(bytes[sent..], out int more))
            return false;
        sent += more;
        if (sent < bytes.Length)
            _sending = TrySendAsync(bytes[sent]);
        return true;
    }

    public override ValueTask WaitAsync(bool sends, bool receives)
    {
        if (!sends)
            return new(Readable());
        Task writable = _sending ?? Task.CompletedTask;
        return new(receives ? Task.WhenAny(writable, Readable()) : writable);
    }

    public override ValueTask WhenReadableAsync() => IsPending ? _handshakeTurn.WaitAsync() : new(Readable());

    /// <summary>A connection that is faster than the relay never waits, and a few of them would otherwise take all threads.</summary>
    public override async ValueTask ShareThreadAsync()
    {
        if (Interlocked.Increment(ref _moves) % MovesPerTurn == 0)
            await Task.Yield();
    }

    public override void Dispose()
    {
        // .NET resets a connection that is closed with an operation in progress, which would discard the last bytes sent.
        Interrupt();
        base.Dispose();
    }

    protected override async ValueTask<bool> IsReadableWithinAsync(TimeSpan time)
    {
        Task readable = Readable();
        await readable.WaitAsync(time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return readable.IsCompleted;
    }

    protected override void Interrupt() => _interruption.Cancel();

    private static bool IsEnd(Exception e) => e is SocketException or ObjectDisposedException or OperationCanceledException;

    /// <summary>Returns a task that completes when data has arrived, or the connection has ended.</summary>
    private Task Readable()
    {
        if (_receiving.IsCompleted)
            _receiving = ReceiveNothingAsync();
        return _receiving;
    }

    private async Task ReceiveNothingAsync()
    {
        try
        {
            await Socket.ReceiveAsync(Memory<byte>.Empty, _interruption.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (IsEnd(e))
        {
            // The next receive reports the end.
        }
    }

    private async Task<bool> TrySendAsync(byte next)
    {
        _nextByte[0] = next;
        try
        {
            await Socket.SendAsync(_nextByte, _interruption.Token).ConfigureAwait(false);
            return true;
        }
        catch (Exception e) when (IsEnd(e))
        {
            return false;
        }
    }
}
