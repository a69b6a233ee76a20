using System.Buffers;
using System.IO.Hashing;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Transport.Wire;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Transport.Rpc;

/// <summary>Sends each payload with its checksum. The receiver can process it in the memory in which it arrives.</summary>
/// <remarks>
/// In a swap, both sides send at once, and would block each other if they did not also receive. One loop therefore moves
/// chunks in both directions and hashes them on the way. In <see cref="ConfirmAsync"/>, each receiver then returns a receipt,
/// which says whether the payload was usable. A link rents an instance for one call, and only the owner of that call uses it.
/// </remarks>
internal sealed class PayloadTransfer : IPayloadTransfer
{
    private const int ChecksumSize = Envelope.ChecksumSize;

    /// <summary>The maximum number of bytes that are received at a time.</summary>
    private const int Chunk = 256 * 1024;

    /// <summary>Fits into the second-level cache, so that a chunk is hashed just before it is sent.</summary>
    private const int OneWayChunk = 1024 * 1024;

    // Few connections transfer at a time, so they share these objects.
    private static readonly Pool<PayloadTransfer> Free = new(static () => new());

    /// <summary>The memory for the two checksums and the two receipts that follow the payloads.</summary>
    private readonly byte[] _trailers = new byte[4 * ChecksumSize];

    private readonly XxHash3 _sentHash = new();
    private readonly XxHash3 _receivedHash = new();
    private Link _link = null!;
    private IPayload? _outgoing;
    private IPayloadSink? _incoming;
    private ByteRange _range;
    private long _sendAt;
    private long _receiveAt;
    private byte[]? _stableCopy;

    /// <summary>The unsent rest of the current chunk or checksum.</summary>
    private ReadOnlyMemory<byte> _next;

    private bool _hasSentAll;

    /// <summary>The number of bytes of the peer's checksum that have arrived.</summary>
    private int _trailerOffset;

    public static PayloadTransfer Begin(Link link)
    {
        PayloadTransfer transfer = Free.Rent();
        transfer._link = link;
        return transfer;
    }

    /// <summary>Ends the transfer. The pool outlives the worker, and must not keep its payloads in memory.</summary>
    public void End()
    {
        if (_stableCopy is not null)
            ArrayPool<byte>.Shared.Return(_stableCopy);
        _link = null!;
        _outgoing = null;
        _incoming = null;
        _next = default;
        _stableCopy = null;
        Free.Return(this);
    }

    private Memory<byte> SentChecksum => _trailers.AsMemory(0, ChecksumSize);

    private Memory<byte> ReceivedChecksum => _trailers.AsMemory(ChecksumSize, ChecksumSize);

    private Memory<byte> MyReceipt => _trailers.AsMemory(2 * ChecksumSize, ChecksumSize);

    private Memory<byte> TheirReceipt => _trailers.AsMemory(3 * ChecksumSize, ChecksumSize);

    public ValueTask<Failure> MoveAsync(IPayload? outgoing, IPayloadSink? incoming) =>
        MoveAsync(outgoing, incoming, incoming?.Range ?? new(0, outgoing!.Length));

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> MoveAsync(IPayload? outgoing, IPayloadSink? incoming, ByteRange range)
    {
        Begin(outgoing, incoming, range);
        while (!_next.IsEmpty || NextToReceive() is { IsEmpty: false })
        {
            ReadOnlyMemory<byte> allowed = await _link.Endpoint.Upload.AllowAsync(_next).ConfigureAwait(false);
            Moved moved = Count(await _link.Duplex.MoveAsync(allowed, NextToReceive()).ConfigureAwait(false));
            if (moved.Received > 0)
                Arrived(moved.Received);
            _next = _next[moved.Sent..];
            if (_next.IsEmpty)
                _next = NextToSend();
        }

        if (outgoing is IPublishedPayload)
            _link.Endpoint.Upload.CountPayload(_link.Record, range.Length);
        return incoming is null ? default : Validate(incoming, IsIntact());
    }

    public ValueTask<Failure> SwapAsync(IPublishedPayload outgoing, IPayloadSink incoming, ulong sequence)
    {
        if (_link.Memory is not { } memory)
            return MoveAsync(outgoing, incoming, incoming.Range);
        return new(Read(memory, outgoing, incoming, sequence));
    }

    public async ValueTask<Failure> CopyAsync(IPublishedPayload? outgoing, IPayloadSink? incoming, ByteRange range, ulong sequence)
    {
        if (_link.Memory is not { } memory)
            return await MoveAsync(outgoing, incoming, range).ConfigureAwait(false);
        Failure failure = Read(memory, outgoing, incoming, sequence);
        await ConfirmAsync(isGood: !failure.Exists).ConfigureAwait(false);
        return failure;
    }

    /// <summary>
    /// Reads the peer's payload from shared memory, while the peer reads this worker's. The receipts have the numbers of the payloads
    /// instead of checksums.
    /// </summary>
    private Failure Read(IPeerMemory memory, IPublishedPayload? outgoing, IPayloadSink? incoming, ulong wanted)
    {
        _outgoing = outgoing;
        _incoming = incoming;
        WriteUInt64LittleEndian(SentChecksum.Span, outgoing?.Sequence ?? 0);
        WriteUInt64LittleEndian(ReceivedChecksum.Span, wanted);
        if (incoming is null)
            return default;

        if (memory.Find(wanted) is { } theirs)
        {
            _link.Watchdog.Stop();
            incoming.Read(theirs);
            _link.Watchdog.Restart();
        }

        return Validate(incoming, memory.IsIntact(wanted));
    }

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<bool> ConfirmAsync(bool isGood, TimeSpan? swapTime = null)
    {
        if (swapTime is { } time)
            _link.Watchdog.Extend(2 * time);

        // Each side repeats the checksum of the received payload, or its complement if the payload is unusable.
        ulong received = ReadUInt64LittleEndian(ReceivedChecksum.Span);
        WriteUInt64LittleEndian(MyReceipt.Span, isGood ? received : ~received);
        Memory<byte> send = _incoming is null ? default : MyReceipt;
        Memory<byte> receive = _outgoing is null ? default : TheirReceipt;
        try
        {
            while (!send.IsEmpty || !receive.IsEmpty)
            {
                Moved moved = Count(await _link.Duplex.MoveAsync(send, receive).ConfigureAwait(false));
                send = send[moved.Sent..];
                receive = receive[moved.Received..];
            }

            return CheckReceipt();
        }
        catch (TransportException e) when (swapTime is not null && isGood && send.IsEmpty)
        {
            _link.Endpoint.ReportOneSided(_link.Peer, e.Failure.Text);
            throw;
        }
    }

    /// <summary>Returns false if the peer's receipt says that this side's payload was unusable.</summary>
    /// <exception cref="TransportException">The receipt is damaged.</exception>
    private bool CheckReceipt()
    {
        if (_outgoing is null)
            return true;
        ulong sent = ReadUInt64LittleEndian(SentChecksum.Span);
        ulong receipt = ReadUInt64LittleEndian(TheirReceipt.Span);
        if (receipt == sent)
            return true;
        if (receipt == ~sent)
            return false;
        throw new TransportException(new(FailureKind.Checksum, $"{_link.PeerName} sent an acknowledgment that was corrupted in transit"));
    }

    /// <summary>Counts the bytes of a send or receive, and returns them.</summary>
    /// <exception cref="TransportException">Nothing has moved: the connection has ended.</exception>
    private Moved Count(Moved moved)
    {
        if (moved == default)
            throw _link.Broken(isMidMessage: true);
        _link.Watchdog.Moved(moved.Sent + moved.Received);
        _link.Endpoint.Upload.Sent(moved.Sent);
        if (moved.Received > 0)
            _link.ReceivedAt = _link.Endpoint.Now;
        return moved;
    }

    private void Begin(IPayload? outgoing, IPayloadSink? incoming, ByteRange range)
    {
        _outgoing = outgoing;
        _incoming = incoming;
        _trailerOffset = 0;
        _hasSentAll = outgoing is null;
        _range = range;
        _sendAt = range.Start;
        _receiveAt = range.Start;
        _receivedHash.Reset();
        _sentHash.Reset();
        _next = NextToSend();
    }

    /// <summary>Returns the next chunk, then the checksum, then nothing.</summary>
    private ReadOnlyMemory<byte> NextToSend()
    {
        if (_hasSentAll)
            return default;
        if (_sendAt < _range.End)
        {
            // Send chunks of the size that is received, so that a chunk is still in the cache when the peer's chunk arrives.
            Memory<byte> chunk = _outgoing!.Slice(_sendAt, Math.Min(_incoming is null ? OneWayChunk : Chunk, _range.End - _sendAt));
            if (_outgoing is IPublishedPayload { ChangesInPlace: true })
                chunk = StableCopyOf(chunk);
            _sendAt += chunk.Length;
            _sentHash.Append(chunk.Span);
            return chunk;
        }

        _hasSentAll = true;
        WriteUInt64LittleEndian(SentChecksum.Span, _sentHash.GetCurrentHashAsUInt64());
        return SentChecksum;
    }

    /// <summary>Copies a chunk that may change, so that its checksum matches the bytes that are sent.</summary>
    private Memory<byte> StableCopyOf(Memory<byte> chunk)
    {
        _stableCopy ??= ArrayPool<byte>.Shared.Rent(OneWayChunk);
        chunk.CopyTo(_stableCopy);
        return _stableCopy.AsMemory(0, chunk.Length);
    }

    /// <summary>Returns the memory for the next chunk, then that for the rest of the checksum, then none.</summary>
    private Memory<byte> NextToReceive()
    {
        if (_incoming is null)
            return default;
        if (_receiveAt < _range.End)
            return _incoming.Slice(_receiveAt, Math.Min(Chunk, _range.End - _receiveAt));
        return ReceivedChecksum[_trailerOffset..];
    }

    private void Arrived(int count)
    {
        if (_receiveAt == _range.End)
        {
            _trailerOffset += count;
            return;
        }

        _receivedHash.Append(NextToReceive().Span[..count]);

        _receiveAt += count;
        _incoming!.ArrivedUntil(_receiveAt);
    }

    private bool IsIntact() => _receivedHash.GetCurrentHashAsUInt64() == ReadUInt64LittleEndian(ReceivedChecksum.Span);

    private Failure Validate(IPayloadSink received, bool isIntact)
    {
        if (!isIntact)
            return new(FailureKind.Checksum, $"{_link.PeerName} sent data that was corrupted in transit");
        if (!received.IsFinite)
            return new(FailureKind.NotFinite, $"{_link.PeerName} sent parameters with a NaN or an infinity");
        return default;
    }
}
