using System.Buffers;
using System.Runtime.CompilerServices;
using Dpwa.Execution;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// The socket as <see cref="System.Net.Security.SslStream"/> sees it. Only the synchronous read, for a client's handshake,
/// blocks the thread. An asynchronous one waits for <see cref="Continue"/>, and writes are buffered until <see cref="TryFlush"/>.
/// </summary>
internal sealed class SocketStream(NonBlockingSocket socket) : Stream
{
    private readonly InlineSignal _arrival = new();
    private readonly ArrayBufferWriter<byte> _written = new();
    private readonly byte[] _first = new byte[4];
    private int _firstCount;
    private int _flushed;

    /// <summary>Whether the handshake was answered with an unencrypted message of this protocol.</summary>
    public bool IsPlain => _first.AsSpan().SequenceEqual("DPWA"u8);

    /// <summary>The number of bytes that wait for <see cref="TryFlush"/>.</summary>
    public int Unsent => _written.WrittenCount - _flushed;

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
        if (!socket.TrySend(_written.WrittenSpan[_flushed..], out int sent))
            throw new IOException("the connection is closed");
        _flushed += sent;
        if (Unsent > 0)
            return false;
        _written.ResetWrittenCount();
        _flushed = 0;
        return true;
    }

    public override int Read(Span<byte> buffer)
    {
        int count = 0;
        while (!buffer.IsEmpty && socket.TryReceive(buffer, out count) && count == 0)
            socket.Wait(sends: false, receives: true);

        // Keep the first bytes, so that a failed handshake can tell whether the peer does not use encryption.
        int prefixLength = Math.Min(count, _first.Length - _firstCount);
        buffer[..prefixLength].CopyTo(_first.AsSpan(_firstCount));
        _firstCount += prefixLength;
        return count;
    }

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        int count = 0;
        while (!buffer.IsEmpty && socket.TryReceive(buffer.Span, out count) && count == 0)
            await _arrival.WaitAsync().ConfigureAwait(false);
        return count;
    }

    public override void Write(ReadOnlySpan<byte> buffer) => _written.Write(buffer);

    public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

    public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        Write(buffer.Span);
        return default;
    }

    public override void Flush()
    {
        while (!TryFlush())
            socket.Wait(sends: true, receives: false);
    }

    public override Task FlushAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();
}
