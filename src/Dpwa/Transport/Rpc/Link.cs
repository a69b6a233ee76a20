using System.Buffers;
using System.Runtime.CompilerServices;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>
/// A connection to a peer, on which either side may send requests. It carries one call at a time: a request, a response, and the transfer
/// that they agree on. If two requests collide, that of the side that has opened the connection wins.
/// </summary>
/// <remarks>
/// One loop, <see cref="ServeAsync"/>, receives all messages. In a call of this worker, <list type="number">
/// <item><see cref="AskAsync"/> sends the request and waits;</item> <item><see cref="ServeAsync"/> receives the response,
/// resumes the caller of <see cref="AskAsync"/>, and waits itself;</item> <item>the caller transfers the payloads
/// (<see cref="PayloadTransfer"/>) and calls <see cref="Release"/>;</item> <item><see cref="ServeAsync"/> receives the next
/// message.</item> </list> Heartbeats are not calls. They are sent and received between calls.
/// </remarks>
internal sealed class Link : IDisposable
{
    private readonly byte[] _envelope = new byte[Envelope.Size];
    private readonly Lock _stateLock = new();
    private volatile LinkState _state;
    private Envelope _theirs;
    private PayloadTransfer? _transfer;
    private string? _busy;
    private bool _isRetired, _lingers;
    private volatile bool _isServed, _isAborted;
    private byte[] _content = [];

    // The heartbeat that is waiting for a call to end, and the number of ticks that a heartbeat has been unanswered, or −1.
    private (byte[] Message, bool ExpectsReply)? _notice;
    private int _silentTicks = -1;

    /// <summary>Whether an unacknowledged body may still fill the socket buffer, so that a heartbeat would not fit.</summary>
    private bool _isDraining;

    // A peer's request that lost a collision is retried. Offers yield to it, because back-to-back offers would starve it.
    private bool _owesTurn;
    private TimeSpan _yieldsUntil;

    // Only for a connection on which this worker asks.
    private InlineSignal? _response, _release;
    private byte[] _request = [];
    private int _requestLength;
    private bool _queuesIfBusy;
    private bool _isQueued;
    private bool _hasCaller;

    /// <param name="duplex">The connection.</param>
    /// <param name="endpoint">This worker.</param>
    /// <param name="peer">The ID of the peer that this worker has connected to; 0 for an accepted connection, until its first
    /// request.</param>
    public Link(IDuplex duplex, RpcEndpoint endpoint, ulong peer = 0)
    {
        (Duplex, Endpoint, Peer, IsMine) = (duplex, endpoint, peer, peer != 0);
        ListNode = new(this);
        Watchdog = new(duplex, endpoint, isAsking: IsMine);
    }

    private enum LinkState
    {
        Free,
        Asking,
        Answering,
        Ended,
    }

    public IDuplex Duplex { get; }

    public RpcEndpoint Endpoint { get; }

    public Watchdog Watchdog { get; }

    public ulong Peer { get; set; }

    /// <summary>The record of the peer, as of its last message; null for a tool or an unknown worker.</summary>
    public PeerRecord? Record { get; set; }

    /// <summary>The name and address of the peer, for messages.</summary>
    public string PeerName => Endpoint.Describe(Peer);

    /// <summary>The failure of a request to a busy peer. That happens often, so the text is cached.</summary>
    public Failure Busy => new(
        FailureKind.Busy, _busy ??= $"{PeerName} is busy with another exchange or has finished training; this is normal");

    /// <summary>Whether this worker has opened the connection.</summary>
    public bool IsMine { get; }

    /// <summary>
    /// Whether this worker may send requests on this connection. If so, its peer is fixed, and a response on it must never
    /// wait for another request.
    /// </summary>
    public bool CarriesOwnRequests { get => IsMine || field; set; }

    /// <summary>The envelope of the peer's last message.</summary>
    public ref readonly Envelope Theirs => ref _theirs;

    /// <summary>The stamp of the peer's last message, which is untrusted; see <see cref="IEndpointOwner.WriteStamp"/>.</summary>
    public WireReader TheirStamp => new(_content.AsSpan(0, _theirs.StampLength));

    /// <summary>The fields of the peer's last message. After you have read them, call <see cref="Valid"/>.</summary>
    public WireReader TheirFields => new(_content.AsSpan(_theirs.StampLength.._theirs.ContentLength));

    /// <summary>
    /// Whether the other side is a worker that expects heartbeats: this worker connected to it, or it has sent a heartbeat
    /// or a response.
    /// </summary>
    public bool TakesHeartbeats { get => Record is not null && (IsMine || field); private set; }

    /// <summary>The time at which the last heartbeat was sent.</summary>
    public TimeSpan NotifiedAt { get; private set; } = TimeSpan.MinValue;

    /// <summary>Whether a call is transferring a payload. The watchdog aborts the call if the peer makes no progress.</summary>
    public bool IsTransferring => _transfer is not null && !HasEnded;

    /// <summary>Moves payloads, until the call has ended.</summary>
    public PayloadTransfer Transfer => _transfer ??= PayloadTransfer.Begin(this);

    /// <summary>The time at which payload bytes have last arrived, which shows other threads that a transfer makes progress.</summary>
    public TimeSpan ReceivedAt { get; private set; }

    /// <summary>This connection's entry in a list of <see cref="ConnectionLimits"/>.</summary>
    public LinkedListNode<Link> ListNode { get; }

    public TimeSpan LastUsed { get; set; }

    /// <summary>The memory with the peer's snapshots, if the two read each other's instead of sending them; otherwise, null.</summary>
    public IPeerMemory? Memory { get; set; }

    /// <summary>The reason why shared memory is not used; null if it is, or has not been negotiated.</summary>
    public string? WhyNoMemory { get; set; }

    /// <summary>Whether a call has ended on it, or a heartbeat has arrived. Such a connection may have become stale.</summary>
    public bool IsUsed { get; private set; }

    /// <summary>Whether the response to this worker's request has arrived, until <see cref="Release"/>.</summary>
    public bool HasAnswer { get; private set; }

    /// <summary>Whether both sides sent an offer at the same time, and the peer's offer won.</summary>
    public bool IsAskedInstead { get; private set; }

    /// <summary>The error that has ended the connection; null until then, and if it was closed between two calls.</summary>
    public TransportException? Error { get; private set; }

    /// <summary>Whether the connection has ended in a call of this worker, whose caller reports the failure.</summary>
    public bool IsFailureKnown { get; private set; }

    /// <summary>
    /// For a connection that has ended: true if the other side has closed it, false if that side has fallen silent, and null if this
    /// side has closed it for another reason.
    /// </summary>
    public bool? WasClosedByPeer =>
        Watchdog.HasExpired || (_isRetired && _silentTicks > 1) ? false
        : _isAborted || Error?.Failure.IsAway is false ? null
        : true;

    /// <summary>Whether no call is in progress.</summary>
    public bool IsFree => _state == LinkState.Free;

    public bool HasEnded => _state == LinkState.Ended;

    /// <summary>
    /// Sends a request, and waits. If the link then <see cref="HasAnswer"/>, the caller owns it until it calls <see cref="Release"/>.
    /// Otherwise, the peer is asking this worker, or the connection has ended. Only one request may be pending.
    /// </summary>
    public ValueTask AskAsync<T>(in Envelope envelope, in T request)
        where T : IMessage
    {
        using (var encoded = EncodedMessage.Of(envelope, Endpoint.Owner, request))
        {
            _requestLength = encoded.Bytes.Length;
            if (_request.Length < _requestLength)
                _request = new byte[_requestLength + _requestLength / 4];
            encoded.Bytes.CopyTo(_request);
        }

        // If two offers collide, one exchange is enough. Any other request is queued behind the peer's.
        _queuesIfBusy = request.Type != MessageType.Offer;

        // The next message may not come for hours, so the receive loop must not resume on the thread that ends the call.
        _release ??= new(host: Endpoint.Host);
        _response ??= new();
        Endpoint.Dispatcher.BeforeWait();
        lock (_stateLock)
        {
            _isQueued = _queuesIfBusy && !HasEnded;
            _hasCaller = ((_queuesIfBusy || Endpoint.Now >= _yieldsUntil) && TrySendRequest()) || _isQueued;
            if (!_hasCaller)
                return default;
        }

        return _response.WaitAsync();
    }

    /// <summary>Ends a call that this worker has begun.</summary>
    public void Release()
    {
        (HasAnswer, IsFailureKnown) = (false, IsFailureKnown || Watchdog.HasExpired);
        EndConversation();
        _release!.Resume();
    }

    /// <summary>Serves the connection until it ends.</summary>
    /// <param name="answer">Answers a request of the peer.</param>
    /// <param name="notified">Receives a heartbeat or a goodbye of the peer.</param>
    public async ValueTask ServeAsync(Func<Link, ValueTask> answer, Action<Link> notified)
    {
        try
        {
            while (await ReceiveMessageAsync().ConfigureAwait(false))
            {
                if (_theirs.Type.IsNotice())
                {
                    ReceivedNotice(notified);
                }
                else if (!_theirs.Type.IsRequest())
                {
                    await HandOverAsync().ConfigureAwait(false);
                }
                else if (TryBeginToAnswer())
                {
                    await answer(this).ConfigureAwait(false);
                    EndConversation();
                }
            }
        }
        catch (Exception e)
        {
            // Every exception must end this connection, or the peer would wait.
            Error = e as TransportException ?? new(Endpoint.Unexpected(e));
        }

        lock (_stateLock)
            (IsFailureKnown, _state) = (IsFailureKnown || _state == LinkState.Asking || (IsMine && !IsUsed), LinkState.Ended);
        _isServed = true;
        ResumeCaller();
    }

    /// <summary>Sends a heartbeat, now or after the call that is in progress. A later one replaces it until then.</summary>
    public void Notify(byte[] message, bool expectsReply)
    {
        lock (_stateLock)
        {
            _notice = (message, expectsReply);
            TrySendNotice();
        }
    }

    /// <summary>Counts a tick. Returns the number of ticks for which a heartbeat has been unanswered.</summary>
    public int CountSilentTick()
    {
        lock (_stateLock)
            return _silentTicks < 0 ? 0 : ++_silentTicks;
    }

    /// <summary>
    /// Returns a message that has been read from <see cref="TheirFields"/>, unless a field was invalid or bytes are left.
    /// </summary>
    /// <exception cref="TransportException">The message is invalid, and the connection has been aborted.</exception>
    public T Valid<T>(T message, in WireReader fields) =>
        fields.IsComplete ? message : throw Abort(new(FailureKind.Protocol, $"{PeerName} sent an invalid {_theirs.Type} message"));

    /// <summary>Answers the peer's request with a message that has no fields.</summary>
    public void Answer(MessageType type) => Answer(new RawMessage(type));

    /// <summary>Answers the peer's request. If there is a body, the caller then sends it with <see cref="Transfer"/>.</summary>
    public void Answer<T>(in T answer, long bodyLength = 0, RefusalReason reason = default)
        where T : IMessage
    {
        Watchdog.Restart();
        Envelope envelope = Endpoint.NewEnvelope(answer.Type, _theirs.Sender) with
        {
            Request = _theirs.Request,
            BodyLength = (ulong)bodyLength,
            Reason = reason,
        };
        using (var encoded = EncodedMessage.Of(envelope, Endpoint.Owner, answer))
            Post(encoded.Bytes);
        _isDraining = bodyLength > 0;
        if (!IsAskedInstead)
            return;

        // Resume the caller only now, so that it knows whether the peer's offer was accepted before it tries another peer.
        IsAskedInstead = false;
        ResumeCaller();
    }

    /// <summary>Sends the whole answer to the peer's request, with a small body if there is one.</summary>
    public async ValueTask AnswerAsync<T>(T answer, byte[]? body = null)
        where T : IMessage
    {
        Answer(answer, body?.Length ?? 0);
        if (body is [_, ..])
            await Transfer.MoveAsync(new BytesPayload(body), incoming: null).ConfigureAwait(false);
    }

    public void Refuse(RefusalReason reason) => Answer(new RawMessage(MessageType.Refusal), reason: reason);

    /// <summary>Refuses the peer's request, as the whole of an answer.</summary>
    public ValueTask RefuseAsync(RefusalReason reason)
    {
        Refuse(reason);
        return default;
    }

    /// <summary>Reports the bytes of a send or receive to the watchdog, and returns them.</summary>
    /// <exception cref="TransportException">Nothing has moved: the connection has ended.</exception>
    public Moved Checked(Moved moved)
    {
        if (moved == default)
        {
            // ServeAsync may still receive the rest of the payload, which must not be blamed on the peer.
            IsFailureKnown = HasAnswer;
            throw Broken(isSilent: false);
        }

        Watchdog.Moved(moved.Sent + moved.Received);
        Endpoint.Upload.Sent(moved.Sent);
        ReceivedAt = moved.Received > 0 ? Endpoint.Now : ReceivedAt;
        return moved;
    }

    /// <summary>
    /// Sends a goodbye with the last record. Returns false if the connection is in use, or the peer has not closed it yet.
    /// </summary>
    public bool TrySayGoodbye(byte[] record)
    {
        if (TryEnter(LinkState.Ended))
        {
            // Closing first could reset the connection, and the peer would not learn that the model is saved.
            _lingers = TakesHeartbeats && record.Length > 0 && Endpoint.IsEnding;
            Post(Endpoint.Encode(new RawMessage(MessageType.Goodbye, Record is null ? [] : record), Peer));
            if (!_lingers)
                Abort();
        }

        return HasEnded && (!_lingers || _isServed);
    }

    /// <summary>Ends the connection, now or after the call that is in progress.</summary>
    public void Retire()
    {
        _isRetired = true;
        if (TryEnter(LinkState.Ended))
            Abort();
    }

    /// <summary>Ends the connection. May be called on any thread.</summary>
    public void Abort()
    {
        _isAborted = true;
        Duplex.Abort();
    }

    /// <summary>Ends the connection in the middle of a call, and returns the exception to throw.</summary>
    public TransportException Abort(in Failure failure)
    {
        Abort();
        return new(failure);
    }

    public void Dispose()
    {
        Watchdog.Dispose();
        Duplex.Dispose();
        Memory?.Dispose();
    }

    /// <summary>Waits for the peer's next message, without a time limit. Returns false if the connection has ended.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> ReceiveMessageAsync()
    {
        for (int have = 0; have < Envelope.Size;)
        {
            await Duplex.WhenReadableAsync().ConfigureAwait(false);
            int count = (await Duplex.MoveAsync(default, _envelope.AsMemory(have)).ConfigureAwait(false)).Received;
            if (count == 0 && (have > 0 || Watchdog.HasExpired || _state == LinkState.Asking))
                throw Broken(isSilent: have == 0);
            if (count == 0)
                return false;
            if (have == 0 && count < Envelope.Size)
                Watchdog.Restart();
            have += count;
        }

        _theirs = MessageChecks.ReadEnvelope(_envelope, Duplex);
        lock (_stateLock)
            (_silentTicks, _isDraining) = (-1, false);

        int length = _theirs.ContentWithChecksum;
        if (_content.Length < length)
            _content = new byte[length + length / 4];
        if (length > 0 && IsFree)
            Watchdog.Restart();
        for (int have = 0; have < length;)
        {
            await Duplex.WhenReadableAsync().ConfigureAwait(false);
            int count = (await Duplex.MoveAsync(default, _content.AsMemory(have..length)).ConfigureAwait(false)).Received;
            have += count > 0 ? count : throw Broken(isSilent: false);
        }

        MessageChecks.CheckContent(_content.AsSpan(0, length), Duplex);
        return true;
    }

    /// <exception cref="TransportException">The peer shuts down, or its record is invalid.</exception>
    private void ReceivedNotice(Action<Link> notified)
    {
        (TakesHeartbeats, IsUsed, LastUsed) = (true, true, Endpoint.Now);
        notified(this);
        if (_theirs.Type == MessageType.Goodbye)
            throw new TransportException(new(FailureKind.Leaving, $"{Duplex.Remote} has shut down"));

        lock (_stateLock)
        {
            if (IsFree)
                Watchdog.Stop();
            TrySendNotice();
        }
    }

    /// <summary>Sends the heartbeat that waits, unless the connection is in use. The caller holds the lock.</summary>
    private void TrySendNotice()
    {
        if (_notice is not var (message, expectsReply) || !IsFree || _isDraining)
            return;
        (_notice, NotifiedAt, _silentTicks) = (null, Endpoint.Now, expectsReply ? Math.Max(0, _silentTicks) : _silentTicks);
        Post(message);
    }

    /// <summary>Resumes the caller that waits for the response, and waits until it has released the connection.</summary>
    private ValueTask HandOverAsync()
    {
        if (_state != LinkState.Asking)
            throw new TransportException(new(FailureKind.Protocol, $"{Duplex.Remote} sent an unexpected message"));
        Watchdog.BeginCall(isAsking: true);

        // After an answer with a body, the peer sends no heartbeat until it has heard from this side.
        (HasAnswer, TakesHeartbeats) = (true, true);
        ResumeCaller();
        return _release!.WaitAsync();
    }

    /// <summary>Returns false if the peer's request has lost a collision, or the connection has ended.</summary>
    private bool TryBeginToAnswer()
    {
        lock (_stateLock)
        {
            bool haveBothAsked = _state == LinkState.Asking, hasPeerLost = haveBothAsked && IsMine;
            (_owesTurn, _yieldsUntil) = (hasPeerLost && _theirs.Type != MessageType.Offer, default);
            if (HasEnded || hasPeerLost)
                return false;
            if (haveBothAsked)
                (_isQueued, IsAskedInstead) = (_queuesIfBusy, !_queuesIfBusy);
            _state = LinkState.Answering;
        }

        Watchdog.BeginCall(isAsking: false);
        return true;
    }

    private void EndConversation()
    {
        Watchdog.EndCall();
        _transfer?.End();
        (_transfer, IsUsed, LastUsed) = (null, true, Endpoint.Now);
        lock (_stateLock)
        {
            _state = LinkState.Free;
            if (_owesTurn)
                (_owesTurn, _yieldsUntil) = (false, LastUsed + Endpoint.Options.Timeout);
            TrySendNotice();
            if (_isQueued)
                TrySendRequest();
        }

        // Stay open after negotiating shared memory, because the exchange follows immediately.
        if (_isRetired && _theirs.Type != MessageType.Map)
            Retire();
    }

    /// <summary>Resumes the caller of <see cref="AskAsync"/>, if one waits.</summary>
    private void ResumeCaller()
    {
        lock (_stateLock)
        {
            if (!_hasCaller)
                return;
            _hasCaller = false;
        }

        using (Endpoint.Dispatcher.Continue())
            _response!.Resume();
    }

    /// <summary>Sends the request, unless the connection is in use. The caller holds the lock, so nothing else is sent.</summary>
    private bool TrySendRequest()
    {
        if (!TryEnter(LinkState.Asking))
            return false;
        _isQueued = false;
        Watchdog.Start(Endpoint.Options.Timeout);
        Post(_request.AsSpan(0, _requestLength));
        return true;
    }

    private bool TryEnter(LinkState state)
    {
        lock (_stateLock)
        {
            if (!IsFree)
                return false;
            _state = state;
            return true;
        }
    }

    private void Post(ReadOnlySpan<byte> message)
    {
        Endpoint.Upload.Sent(message.Length);
        Duplex.Post(message);
    }

    private TransportException Broken(bool isSilent) => new((Watchdog.HasExpired, isSilent) switch
    {
        (false, true) => new(FailureKind.Closed, $"{Duplex.Remote} closed the connection"),
        (false, false) => new(FailureKind.Broken, $"{Duplex.Remote} closed the connection in the middle of an exchange"),
        _ when !IsMine && !IsUsed && IsFree => new(FailureKind.TimedOut, "a client connected but sent no complete request"),
        (true, true) => new(FailureKind.TimedOut, $"{Duplex.Remote} did not respond within {Watchdog.ExpiredLimit}"),
        (true, false) => new(FailureKind.TimedOut, $"{Duplex.Remote} did not finish the transfer within {Watchdog.ExpiredLimit}"),
    });
}
