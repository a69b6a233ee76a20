using System.Diagnostics.CodeAnalysis;
using System.Net.Security;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Security;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// A connection with TLS and certificates on both sides. <see cref="SslStream"/> has no call that moves both directions, but it
/// reads and writes independently. So a read is always pending, and is resumed whenever data arrives.
/// </summary>
[SuppressMessage("Reliability", "CA2012", Justification = "The result of each read is taken once, after it has ended.")]
internal sealed class TlsDuplex : IDuplex
{
    /// <summary>The number of bytes that are encrypted at once: several records of TLS, which have at most 16 KiB.</summary>
    private const int Piece = 256 * 1024;

    private readonly NonBlockingSocket _socket;
    private readonly SocketStream _stream;
    private readonly SslStream _tls;
    private readonly TlsHandshake _handshake;
    private readonly Lock _writing = new();
    private ValueTask<int> _read;
    private bool _isAccepting;
    private bool _isReading;

    /// <summary>The number of the caller's bytes that have been encrypted, but not yet reported as sent.</summary>
    private int _encrypted;

    public TlsDuplex(NonBlockingSocket socket, string remote, WorkerIdentity identity, TimeProvider time)
    {
        _socket = socket;
        Remote = remote;
        _isAccepting = socket.IsPending;
        _stream = new SocketStream(socket);
        _tls = new SslStream(_stream);
        _handshake = new TlsHandshake(socket, _stream, _tls, remote, identity, time);
    }

    public string Remote { get; }

    public string? Identity { get; private set; }

    public ulong Source => _socket.Source;

    public bool IsLossy => CongestionControl.IsLossy(_socket.Socket);

    public HandshakeStage Stage
    {
        get
        {
            if (Identity is not null)
                return HandshakeStage.Authenticated;
            return _handshake.HasAnswered ? HandshakeStage.Answered : HandshakeStage.Waiting;
        }
    }

    /// <inheritdoc/>
    /// <remarks>A stranger's bytes count only once they have formed a whole ClientHello.</remarks>
    public void OnHandshakeProgress(Action progressed)
    {
        bool isClient = !_isAccepting;
        _handshake.Answered = progressed;
        _stream.Progressed = () =>
        {
            if (Identity is null && (isClient || _handshake.HasAnswered))
                progressed();
        };
    }

    /// <summary>Performs the handshake of the side that has connected. Without an expected name, any member may answer.</summary>
    /// <exception cref="TransportException">The other side is not the expected worker, or rejects this one.</exception>
    public async ValueTask AuthenticateAsync(string? expected, CancellationToken cancellationToken)
    {
        try
        {
            using CancellationTokenRegistration giveUp = cancellationToken.Register(Abort);
            Identity = await _handshake.ConnectAsync(expected).ConfigureAwait(false);
        }
        catch
        {
            Dispose();
            throw;
        }
    }

    /// <inheritdoc/>
    /// <remarks>Another thread may receive during this call, but none may send.</remarks>
    public void Post(ReadOnlySpan<byte> message)
    {
        _socket.Establish();
        try
        {
            lock (_writing)
            {
                _tls.Write(message);
                if (!_stream.TryFlush())
                    Abort();
            }
        }
        catch (Exception e) when (TlsHandshake.IsEnd(e))
        {
            // The next call of MoveAsync reports the end.
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask WhenReadableAsync()
    {
        if (_isAccepting)
        {
            _isAccepting = false;
            Identity = await _handshake.AcceptAsync().ConfigureAwait(false);
        }

        while (Identity is not null && !PollRead())
            await _socket.WhenReadableAsync().ConfigureAwait(false);
    }

    /// <inheritdoc/>
    /// <remarks>In a worker, this blocks the calling thread.</remarks>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Moved> MoveAsync(ReadOnlyMemory<byte> send, Memory<byte> receive)
    {
        await _socket.ShareThreadAsync().ConfigureAwait(false);
        try
        {
            while (Identity is not null)
            {
                int sent = send.IsEmpty ? 0 : Send(send);
                int received = 0;
                if (!receive.IsEmpty && PollRead())
                {
                    received = Receive(receive);
                    if (received == 0)
                        break;
                }

                if (sent > 0 || received > 0)
                    return new Moved(sent, received);
                await _socket.WaitAsync(!send.IsEmpty, !receive.IsEmpty).ConfigureAwait(false);
            }
        }
        catch (Exception e) when (TlsHandshake.IsEnd(e))
        {
            // The connection has ended.
        }

        return default;
    }

    public void Abort() => _socket.Abort();

    public void Dispose()
    {
        _socket.Dispose();
        _tls.Dispose();
    }

    /// <summary>
    /// Encrypts a piece, and returns how much of it the socket has accepted, so that a slow network shows progress. The caller passes the
    /// rest again, which is already encrypted then.
    /// </summary>
    private int Send(ReadOnlyMemory<byte> bytes)
    {
        lock (_writing)
        {
            if (_encrypted == 0)
            {
                _encrypted = Math.Min(bytes.Length, Piece);
                _stream.Expect(_encrypted);
                _tls.Write(bytes.Span[.._encrypted]);
            }

            _stream.TryFlush();
            int sent = Math.Max(0, _encrypted - _stream.Unsent);
            _encrypted -= sent;
            return sent;
        }
    }

    /// <summary>
    /// Starts or resumes a zero-byte read, and returns true if <see cref="Receive"/> would not block. Such a read completes
    /// when a whole TLS record has arrived, and needs no buffer until then.
    /// </summary>
    private bool PollRead()
    {
        if (!_isReading)
        {
            _read = _tls.ReadAsync(Memory<byte>.Empty);
            _isReading = true;
        }
        else if (!_read.IsCompleted)
            _stream.Continue();
        return _read.IsCompleted;
    }

    /// <summary>
    /// Decrypts all records that have arrived. Decrypting only one per call would let the rest fall out of the CPU cache.
    /// </summary>
    private int Receive(Memory<byte> bytes)
    {
        int received = 0;
        int count;
        do
        {
            _isReading = false;

            // The zero-byte read has completed. Taking its result throws if it has failed.
            _read.GetAwaiter().GetResult();
            count = _tls.Read(bytes.Span[received..]);
            received += count;
        }
        while (count > 0 && received < bytes.Length && PollRead());
        return received;
    }
}
