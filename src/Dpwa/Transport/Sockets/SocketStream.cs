using System.Buffers;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using Dpwa.Execution;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// The socket as <see cref="System.Net.Security.SslStream"/> sees it. Only the synchronous read, for a client's handshake,
/// blocks the thread. An asynchronous one waits for <see cref="Continue"/>, and writes are buffered until <see cref="TryFlush"/>.
/// </summary>
internal sealed class SocketStream(NonBlockingSocket socket) : Stream
{
    /// <summary>More than TLS adds to the bytes of one write: a header and a tag for each record.</summary>
    private const int MaxOverhead = 1024;

    /// <summary>The bytes that count as progress of a handshake. A trickle must not keep a stranger's connection open.</summary>
    private const int ProgressBytes = 200;

    /// <summary>More than a handshake has.</summary>
    private const int MaxHandshakeBytes = 8 * 1024;

    /// <summary>Guards the buffer, because a read may write too: TLS answers some records itself.</summary>
    private readonly Lock _lock = new();
    private readonly InlineSignal _arrival = new();
    private readonly byte[] _first = new byte[4];
    private int _firstCount;
    private byte[] _buffer = [];
    private int _written;
    private int _flushed;
    private int _received;

    /// <summary>Called for each <see cref="ProgressBytes"/> of the connection's first bytes.</summary>
    public Action? Progressed { get; set; }

    /// <summary>Whether the handshake was answered with an unencrypted message of this protocol.</summary>
    public bool IsPlain => _first.AsSpan().SequenceEqual("DPWA"u8);

    /// <summary>The number of bytes that wait for <see cref="TryFlush"/>.</summary>
    public int Unsent => _written - _flushed;

    public override bool CanRead => true;

    public override bool CanWrite => true;

    public override bool CanSeek => false;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    /// <summary>Resumes a pending read, which checks for data again.</summary>
    public void Continue() => _arrival.Resume();

    /// <summary>Sends the buffered bytes. Returns false if the socket has not accepted all of them yet.</summary>
    /// <exception cref="IOException">The connection has ended.</exception>
    public bool TryFlush()
    {
        lock (_lock)
        {
            if (!socket.TrySend(_buffer.AsSpan(_flushed.._written), out int sent))
                throw new IOException("the connection is closed");
            _flushed += sent;
            if (Unsent > 0)
                return false;
            _written = 0;
            _flushed = 0;
            if (!socket.KeepsBuffers)
                ReplaceBuffer([]);
            return true;
        }
    }

    /// <summary>Waits until the socket has accepted the buffered bytes.</summary>
    /// <exception cref="IOException">The connection has ended.</exception>
    public async ValueTask DrainAsync()
    {
        while (!TryFlush())
            await socket.WaitAsync(sends: true, receives: false).ConfigureAwait(false);
    }

    /// <summary>Makes room for bytes that are about to be encrypted, so that the buffer does not grow record by record.</summary>
    public void Expect(int count)
    {
        lock (_lock)
            Reserve(count + MaxOverhead);
    }

    public override int Read(Span<byte> buffer)
    {
        int count = 0;
        while (!buffer.IsEmpty && socket.TryReceive(buffer, out count) && count == 0)
            socket.Block(sends: false, receives: true);

        // Keep the first bytes, so that a failed handshake can tell whether the peer does not use encryption.
        int prefixLength = Math.Min(count, _first.Length - _firstCount);
        buffer[..prefixLength].CopyTo(_first.AsSpan(_firstCount));
        _firstCount += prefixLength;
        return Received(count);
    }

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        // SslStream reads zero bytes first, and takes a buffer of 32 KiB once that has completed.
        if (buffer.IsEmpty)
        {
            while (!socket.KeepsBuffers && HasNothingToRead())
                await _arrival.WaitAsync().ConfigureAwait(false);
            return 0;
        }

        int count;
        while (socket.TryReceive(buffer.Span, out count) && count == 0)
            await _arrival.WaitAsync().ConfigureAwait(false);
        return Received(count);
    }

    public override void Write(ReadOnlySpan<byte> buffer)
    {
        lock (_lock)
        {
            Reserve(buffer.Length);
            buffer.CopyTo(_buffer.AsSpan(_written));
            _written += buffer.Length;
        }
    }

    public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

    public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        Write(buffer.Span);
        return default;
    }

    public override void Flush()
    {
        while (!TryFlush())
            socket.Block(sends: true, receives: false);
    }

    public override Task FlushAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    private int Received(int count)
    {
        if (_received >= MaxHandshakeBytes)
            return count;
        int before = _received;
        _received += count;
        if (_received / ProgressBytes > before / ProgressBytes)
            Progressed?.Invoke();
        return count;
    }

    private bool HasNothingToRead() => socket.TryReceive(stackalloc byte[1], out int count, SocketFlags.Peek) && count == 0;

    private void Reserve(int count)
    {
        if (_written + count > _buffer.Length)
            ReplaceBuffer(ArrayPool<byte>.Shared.Rent(_written + count));
    }

    private void ReplaceBuffer(byte[] buffer)
    {
        _buffer.AsSpan(0, _written).CopyTo(buffer);
        ArrayPool<byte>.Shared.Return(_buffer);
        _buffer = buffer;
    }
}
