using System.Runtime.CompilerServices;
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
    // Fits into the second-level cache, so that a piece is hashed just before it is sent.
    private const int Piece = 1024 * 1024;
    private const int ChecksumSize = MessageHeader.TrailerSize;

    // Few connections are in a conversation at a time, so they share these objects.
    private static readonly Pool<PayloadTransfer> Free = new(static () => new());

    private readonly byte[] _tails = new byte[4 * ChecksumSize];
    private Checksum _sent, _received;
    private Link _link = null!;
    private IPayload? _give;
    private IncomingPayload? _take;
    private ReadOnlyMemory<byte> _next;
    private long _at;
    private long _given;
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
        (_link, _give, _take, _next) = (null!, null, null, default);
        Free.Return(this);
    }

    private Memory<byte> Given => _tails.AsMemory(0, ChecksumSize);

    private Memory<byte> Taken => _tails.AsMemory(ChecksumSize, ChecksumSize);

    private Memory<byte> MyReceipt => _tails.AsMemory(2 * ChecksumSize, ChecksumSize);

    private Memory<byte> TheirReceipt => _tails.AsMemory(3 * ChecksumSize, ChecksumSize);

    /// <summary>Gives one payload and takes another. Returns what is wrong with the one that it has taken, if anything.</summary>
    /// <param name="give">The payload to send; null to send nothing.</param>
    /// <param name="take">The memory for the other one, or null. If it takes differences, this side gives them, too.</param>
    /// <exception cref="TransportException">The connection has ended before.</exception>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> MoveAsync(IPayload? give, IncomingPayload? take)
    {
        Begin(give, take);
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
            _link.Worker.Sent(_link.Record, _given);
        return take is null ? default : Judge(take, IsIntact());
    }

    /// <summary>
    /// Does the same with models, through the memory that the two workers share, if they do. Both keep what they give until
    /// <see cref="ConfirmAsync"/> has ended.
    /// </summary>
    /// <inheritdoc cref="MoveAsync"/>
    public ValueTask<Failure> SwapAsync(Snapshot give, IncomingPayload take) =>
        _link.Memory is { } memory ? new(Read(memory, give, take)) : MoveAsync(give, take);

    /// <summary>Gives a model, or takes one. The side that gives it from shared memory hears when it has been read.</summary>
    /// <inheritdoc cref="MoveAsync"/>
    public async ValueTask<Failure> CopyAsync(Snapshot? give, IncomingPayload? take)
    {
        if (_link.Memory is not { } memory)
            return await MoveAsync(give, take).ConfigureAwait(false);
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

    private void Begin(IPayload? give, IncomingPayload? take)
    {
        (_give, _take, _at, _tail, _next) = (give, take, 0, 0, default);
        _received.Reset();
        if (give is null)
            return;
        _given = 0;
        _sent.Reset();
        _next = NextToSend();
    }

    /// <summary>Returns the next piece, then the checksum, then nothing.</summary>
    private ReadOnlyMemory<byte> NextToSend()
    {
        if (_give is null || _at < 0)
            return default;

        // If both directions keep in step, a piece of the own model is still in the cache when the peer's arrives.
        int most = _take is null ? Piece : IncomingPayload.Chunk;
        ReadOnlyMemory<byte> piece =
            _take?.QuantizedTransfer is { } differences ? differences.Encode()
            : _at == _give.Length ? default
            : _give.Piece(_at, Math.Min(most, _give.Length - _at));
        _at += piece.Length;
        if (!piece.IsEmpty)
        {
            _sent.Append(piece.Span, isWhole: _take?.QuantizedTransfer is null && piece.Length == _give.Length);
            _given += piece.Length;
            return piece;
        }

        _at = -1;
        WriteUInt64LittleEndian(Given.Span, _sent.Value);
        return Given;
    }

    private Memory<byte> NextToReceive() => _take is null ? default : _take.Next is { IsEmpty: false } next ? next : Taken[_tail..];

    private void Arrived(int count)
    {
        if (_take!.Next is not { IsEmpty: false } piece)
        {
            _tail += count;
            return;
        }

        _received.Append(piece.Span[..count], isWhole: _take.QuantizedTransfer is null && count == _take.Length);

        // An StreamingAverage averages here.
        _take.Advance(count);
    }

    private bool IsIntact() => _received.Value == ReadUInt64LittleEndian(Taken.Span);

    private Failure Judge(IncomingPayload taken, bool isIntact) =>
        !isIntact ? new(FailureKind.Checksum, $"{_link.PeerName} sent something that was damaged in transit")
        : !taken.IsFinite ? new(FailureKind.NotFinite, $"{_link.PeerName} sent parameters with a NaN or an infinity")
        : default;
}
