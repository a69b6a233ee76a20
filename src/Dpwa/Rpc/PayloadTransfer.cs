using System.Runtime.CompilerServices;
using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Protocol;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Rpc;

/// <summary>
/// Transfers the payloads of a call: one payload, or one in each direction at the same time. Each is followed by
/// its checksum. A model is averaged in the memory in which it arrives.
/// </summary>
internal sealed class PayloadTransfer
{
    private const int ChecksumSize = MessageHeader.TrailerSize;

    // Few connections transfer at a time, so they share these objects.
    private static readonly Pool<PayloadTransfer> Free = new(static () => new());

    private readonly byte[] _trailers = new byte[4 * ChecksumSize];
    private readonly RawCodec _raw = new();
    private Checksum _sent, _received;
    private Link _link = null!;
    private IPayload? _outgoing;
    private IncomingPayload? _incoming;
    private ICodec _codec = null!;
    private ReadOnlyMemory<byte> _next;
    private bool _hasSentAll;
    private int _trailerOffset;

    public static PayloadTransfer Begin(Link link)
    {
        PayloadTransfer transfer = Free.Rent();
        transfer._link = link;
        return transfer;
    }

    /// <summary>Ends the transfer. The pool outlives the worker, and must not keep its models in memory.</summary>
    public void End()
    {
        (_link, _outgoing, _incoming, _next, _codec) = (null!, null, null, default, _raw.Begin(null, null, default));
        Free.Return(this);
    }

    private Memory<byte> SentChecksum => _trailers.AsMemory(0, ChecksumSize);

    private Memory<byte> ReceivedChecksum => _trailers.AsMemory(ChecksumSize, ChecksumSize);

    private Memory<byte> MyReceipt => _trailers.AsMemory(2 * ChecksumSize, ChecksumSize);

    private Memory<byte> TheirReceipt => _trailers.AsMemory(3 * ChecksumSize, ChecksumSize);

    /// <summary>Sends one payload and receives another. Returns a failure if the received one is damaged or not finite.</summary>
    /// <param name="outgoing">The payload to send; null to send nothing.</param>
    /// <param name="incoming">The memory to receive into, or null. Its range applies to both directions.</param>
    /// <exception cref="TransportException">The connection has ended during the transfer.</exception>
    public ValueTask<Failure> MoveAsync(IPayload? outgoing, IncomingPayload? incoming) =>
        MoveAsync(outgoing, incoming, _raw.Begin(outgoing, incoming, incoming?.Range ?? ModelRange.OfBytes(0, outgoing!.Length)));

    /// <summary>Sends a range of a model.</summary>
    /// <exception cref="TransportException">The connection has ended during the transfer.</exception>
    public ValueTask<Failure> SendAsync(Snapshot outgoing, ModelRange range) =>
        MoveAsync(outgoing, incoming: null, _raw.Begin(outgoing, null, range));

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> MoveAsync(IPayload? outgoing, IncomingPayload? incoming, ICodec codec)
    {
        Begin(outgoing, incoming, codec);
        while (!_next.IsEmpty || NextToReceive() is { IsEmpty: false })
        {
            Moved moved = _link.Checked(await _link.Duplex.MoveAsync(_next, NextToReceive()).ConfigureAwait(false));
            if (moved.Received > 0)
                Arrived(moved.Received);
            _next = _next[moved.Sent..];
            if (_next.IsEmpty)
                _next = NextToSend();
        }

        if (outgoing is Snapshot)
            _link.Endpoint.Sent(_link.Record, codec.EncodedLength);
        return incoming is null ? default : Validate(incoming, IsIntact());
    }

    /// <summary>
    /// Sends one model and receives another, through shared memory if the link has it. Both sides keep their snapshots leased until
    /// <see cref="ConfirmAsync"/> has ended.
    /// </summary>
    /// <param name="outgoing">This worker's model.</param>
    /// <param name="incoming">The memory for the peer's.</param>
    /// <param name="codec">The codec, already set up for both; null for raw values.</param>
    /// <exception cref="TransportException">The connection has ended during the transfer.</exception>
    public ValueTask<Failure> SwapAsync(Snapshot outgoing, IncomingPayload incoming, ICodec? codec) =>
        _link.Memory is { } memory
            ? new(Read(memory, outgoing, incoming))
            : MoveAsync(outgoing, incoming, codec ?? _raw.Begin(outgoing, incoming, incoming.Range));

    /// <summary>Sends or receives a range of a model. With shared memory, a receipt tells the sender that it has been read.</summary>
    /// <exception cref="TransportException">The connection has ended during the transfer.</exception>
    public async ValueTask<Failure> CopyAsync(Snapshot? outgoing, IncomingPayload? incoming, ModelRange range)
    {
        if (_link.Memory is not { } memory)
            return await MoveAsync(outgoing, incoming, _raw.Begin(outgoing, incoming, range)).ConfigureAwait(false);
        Failure failure = Read(memory, outgoing, incoming);
        await ConfirmAsync(isGood: failure.Text is null, changesPeer: false).ConfigureAwait(false);
        return failure;
    }

    /// <summary>
    /// Reads the peer's snapshot from shared memory, while the peer reads this worker's. The receipts have the numbers of the snapshots
    /// instead of checksums.
    /// </summary>
    private Failure Read(IPeerMemory memory, Snapshot? outgoing, IncomingPayload? incoming)
    {
        ulong wanted = _link.Theirs.Sequence;
        (_outgoing, _incoming) = (outgoing, incoming);
        WriteUInt64LittleEndian(SentChecksum.Span, outgoing?.Sequence ?? 0);
        WriteUInt64LittleEndian(ReceivedChecksum.Span, wanted);
        if (incoming is null)
            return default;

        if (memory.Snapshot(wanted) is { } theirs)
        {
            _link.Watchdog.Stop();
            incoming.Read(theirs);
            _link.Watchdog.Restart();
        }

        return Validate(incoming, memory.IsIntact(wanted));
    }

    /// <summary>
    /// Exchanges receipts. Returns true if the peer could use this worker's payload. If a receipt is lost, one side may
    /// commit without the other, which no protocol can rule out (the two generals' problem).
    /// </summary>
    /// <param name="isGood">Whether this worker can use the received payload.</param>
    /// <param name="changesPeer">Whether a model depends on the receipts, so that a missing one is reported.</param>
    /// <exception cref="TransportException">The receipt is missing or damaged, so the peer's outcome is unknown.</exception>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<bool> ConfirmAsync(bool isGood, bool changesPeer = true)
    {
        // Each side repeats the checksum of the received payload, or its complement if the payload is unusable.
        ulong received = ReadUInt64LittleEndian(ReceivedChecksum.Span);
        WriteUInt64LittleEndian(MyReceipt.Span, isGood ? received : ~received);
        Memory<byte> send = _incoming is null ? default : MyReceipt, receive = _outgoing is null ? default : TheirReceipt;
        try
        {
            while (!send.IsEmpty || !receive.IsEmpty)
            {
                Moved moved = _link.Checked(await _link.Duplex.MoveAsync(send, receive).ConfigureAwait(false));
                (send, receive) = (send[moved.Sent..], receive[moved.Received..]);
            }

            ulong sent = ReadUInt64LittleEndian(SentChecksum.Span), receipt = ReadUInt64LittleEndian(TheirReceipt.Span);
            if (_outgoing is not null && receipt != sent && receipt != ~sent)
                throw new TransportException(new(FailureKind.Checksum,
                    $"{_link.PeerName} sent an acknowledgment that was corrupted in transit"));
            return _outgoing is null || receipt == sent;
        }
        catch (TransportException e) when (changesPeer && isGood && send.IsEmpty)
        {
            _link.Endpoint.OneSided(_link.Peer, e.Failure.Text);
            throw;
        }
    }

    private void Begin(IPayload? outgoing, IncomingPayload? incoming, ICodec codec)
    {
        (_outgoing, _incoming, _codec, _trailerOffset, _hasSentAll) = (outgoing, incoming, codec, 0, outgoing is null);
        _received.Reset();
        _sent.Reset();
        _next = NextToSend();
    }

    /// <summary>Returns the next chunk, then the checksum, then nothing.</summary>
    private ReadOnlyMemory<byte> NextToSend()
    {
        if (_hasSentAll)
            return default;
        ReadOnlyMemory<byte> chunk = _codec.Encode();
        if (!chunk.IsEmpty)
        {
            _sent.Append(chunk.Span, isWhole: chunk.Length == _codec.EncodedLength);
            return chunk;
        }

        _hasSentAll = true;
        WriteUInt64LittleEndian(SentChecksum.Span, _sent.Value);
        return SentChecksum;
    }

    private Memory<byte> NextToReceive() =>
        _incoming is null ? default : _codec.Input is { IsEmpty: false } next ? next : ReceivedChecksum[_trailerOffset..];

    private void Arrived(int count)
    {
        if (_codec.Input is not { IsEmpty: false } chunk)
        {
            _trailerOffset += count;
            return;
        }

        _received.Append(chunk.Span[..count], isWhole: count == _codec.EncodedLength);

        // A StreamingAverage averages here.
        _codec.Decode(count);
    }

    private bool IsIntact() => _received.Value == ReadUInt64LittleEndian(ReceivedChecksum.Span);

    private Failure Validate(IncomingPayload received, bool isIntact) =>
        !isIntact ? new(FailureKind.Checksum, $"{_link.PeerName} sent data that was corrupted in transit")
        : !received.IsFinite ? new(FailureKind.NotFinite, $"{_link.PeerName} sent parameters with a NaN or an infinity")
        : default;
}
