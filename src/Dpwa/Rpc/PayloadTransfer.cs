using System.Runtime.CompilerServices;
using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Protocol;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Rpc;

/// <summary>
/// Moves what follows a question and its answer: one payload, or one in each direction at the same time. Each is followed by
/// its checksum. A model is averaged in the memory in which it arrives.
/// </summary>
internal sealed class PayloadTransfer
{
    private const int ChecksumSize = MessageHeader.TrailerSize;

    // Few connections are in a conversation at a time, so they share these objects.
    private static readonly Pool<PayloadTransfer> Free = new(static () => new());

    private readonly byte[] _tails = new byte[4 * ChecksumSize];
    private readonly RawCodec _raw = new();
    private Checksum _sent, _received;
    private Link _link = null!;
    private IPayload? _give;
    private IncomingPayload? _take;
    private ICodec _codec = null!;
    private ReadOnlyMemory<byte> _next;
    private bool _hasSentAll;
    private int _tail;

    public static PayloadTransfer Begin(Link link)
    {
        PayloadTransfer transfer = Free.Rent();
        transfer._link = link;
        return transfer;
    }

    /// <summary>Ends the conversation. The pool outlives the worker, and must not keep its models in memory.</summary>
    public void End()
    {
        (_link, _give, _take, _next, _codec) = (null!, null, null, default, _raw.Begin(null, null, default));
        Free.Return(this);
    }

    private Memory<byte> Given => _tails.AsMemory(0, ChecksumSize);

    private Memory<byte> Taken => _tails.AsMemory(ChecksumSize, ChecksumSize);

    private Memory<byte> MyReceipt => _tails.AsMemory(2 * ChecksumSize, ChecksumSize);

    private Memory<byte> TheirReceipt => _tails.AsMemory(3 * ChecksumSize, ChecksumSize);

    /// <summary>Gives one payload and takes another. Returns what is wrong with the one that it has taken, if anything.</summary>
    /// <param name="give">The payload to send; null to send nothing.</param>
    /// <param name="take">The memory for the other one, or null. Its range is the part that crosses in both directions.</param>
    /// <exception cref="TransportException">The connection has ended before.</exception>
    public ValueTask<Failure> MoveAsync(IPayload? give, IncomingPayload? take) =>
        MoveAsync(give, take, _raw.Begin(give, take, take?.Range ?? new(0, 0, 0, give!.Length)));

    /// <summary>Gives a range of a model.</summary>
    /// <exception cref="TransportException">The connection has ended before.</exception>
    public ValueTask<Failure> SendAsync(Snapshot give, ModelRange range) => MoveAsync(give, take: null, _raw.Begin(give, null, range));

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> MoveAsync(IPayload? give, IncomingPayload? take, ICodec codec)
    {
        Begin(give, take, codec);
        while (!_next.IsEmpty || NextToReceive() is { IsEmpty: false })
        {
            Moved moved = _link.Checked(await _link.Duplex.MoveAsync(_next, NextToReceive()).ConfigureAwait(false));
            if (moved.Received > 0)
                Arrived(moved.Received);
            _next = _next[moved.Sent..];
            if (_next.IsEmpty)
                _next = NextToSend();
        }

        if (give is Snapshot)
            _link.Worker.Sent(_link.Record, codec.EncodedLength);
        return take is null ? default : Judge(take, IsIntact());
    }

    /// <summary>
    /// Gives one model and takes another, through the memory that the two workers share, if they do. Both keep what they give until
    /// <see cref="ConfirmAsync"/> has ended.
    /// </summary>
    /// <param name="give">This worker's model.</param>
    /// <param name="take">The memory for the peer's.</param>
    /// <param name="codec">The codec that has begun with the two; null for raw values.</param>
    /// <exception cref="TransportException">The connection has ended before.</exception>
    public ValueTask<Failure> SwapAsync(Snapshot give, IncomingPayload take, ICodec? codec) =>
        _link.Memory is { } memory ? new(Read(memory, give, take)) : MoveAsync(give, take, codec ?? _raw.Begin(give, take, take.Range));

    /// <summary>Gives a range of a model, or takes one. The side that gives it from shared memory hears when it has been read.</summary>
    /// <exception cref="TransportException">The connection has ended before.</exception>
    public async ValueTask<Failure> CopyAsync(Snapshot? give, IncomingPayload? take, ModelRange range)
    {
        if (_link.Memory is not { } memory)
            return await MoveAsync(give, take, _raw.Begin(give, take, range)).ConfigureAwait(false);
        Failure failure = Read(memory, give, take);
        await ConfirmAsync(isGood: failure.Text is null, changesPeer: false).ConfigureAwait(false);
        return failure;
    }

    /// <summary>
    /// Takes the peer's snapshot from its memory, while the peer takes this worker's. The receipts have the numbers of the snapshots
    /// instead of checksums.
    /// </summary>
    private Failure Read(IPeerMemory memory, Snapshot? give, IncomingPayload? take)
    {
        ulong wanted = _link.Theirs.Sequence;
        (_give, _take) = (give, take);
        WriteUInt64LittleEndian(Given.Span, give?.Sequence ?? 0);
        WriteUInt64LittleEndian(Taken.Span, wanted);
        if (take is null)
            return default;

        if (memory.Snapshot(wanted) is { } theirs)
        {
            _link.Watchdog.Stop();
            take.Read(theirs);
            _link.Watchdog.Restart();
        }

        return Judge(take, memory.IsIntact(wanted));
    }

    /// <summary>
    /// Tells the peer whether its payload has arrived, and returns whether this worker's has. A side without the other's receipt does
    /// not apply what it has taken, but the other one may: nobody can exclude that.
    /// </summary>
    /// <param name="isGood">Whether this worker can use what it has taken.</param>
    /// <param name="changesPeer">Whether a model depends on the receipts, so that a missing one is reported.</param>
    /// <exception cref="TransportException">The receipt has not come, or was damaged, so that nobody knows.</exception>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<bool> ConfirmAsync(bool isGood, bool changesPeer = true)
    {
        // Each side repeats the checksum of what it has taken, or the complement if it cannot use that.
        ulong taken = ReadUInt64LittleEndian(Taken.Span);
        WriteUInt64LittleEndian(MyReceipt.Span, isGood ? taken : ~taken);
        Memory<byte> send = _take is null ? default : MyReceipt, receive = _give is null ? default : TheirReceipt;
        try
        {
            while (!send.IsEmpty || !receive.IsEmpty)
            {
                Moved moved = _link.Checked(await _link.Duplex.MoveAsync(send, receive).ConfigureAwait(false));
                (send, receive) = (send[moved.Sent..], receive[moved.Received..]);
            }

            ulong given = ReadUInt64LittleEndian(Given.Span), receipt = ReadUInt64LittleEndian(TheirReceipt.Span);
            if (_give is not null && receipt != given && receipt != ~given)
                throw new TransportException(new(FailureKind.Checksum, $"{_link.PeerName} sent a receipt that was damaged in transit"));
            return _give is null || receipt == given;
        }
        catch (TransportException e) when (changesPeer && isGood && send.IsEmpty)
        {
            _link.Worker.OneSided(_link.Peer, e.Failure.Text);
            throw;
        }
    }

    private void Begin(IPayload? give, IncomingPayload? take, ICodec codec)
    {
        (_give, _take, _codec, _tail, _hasSentAll) = (give, take, codec, 0, give is null);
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
        WriteUInt64LittleEndian(Given.Span, _sent.Value);
        return Given;
    }

    private Memory<byte> NextToReceive() => _take is null ? default : _codec.Input is { IsEmpty: false } next ? next : Taken[_tail..];

    private void Arrived(int count)
    {
        if (_codec.Input is not { IsEmpty: false } chunk)
        {
            _tail += count;
            return;
        }

        _received.Append(chunk.Span[..count], isWhole: count == _codec.EncodedLength);

        // A StreamingAverage averages here.
        _codec.Decode(count);
    }

    private bool IsIntact() => _received.Value == ReadUInt64LittleEndian(Taken.Span);

    private Failure Judge(IncomingPayload taken, bool isIntact) =>
        !isIntact ? new(FailureKind.Checksum, $"{_link.PeerName} sent something that was damaged in transit")
        : !taken.IsFinite ? new(FailureKind.NotFinite, $"{_link.PeerName} sent parameters with a NaN or an infinity")
        : default;
}
