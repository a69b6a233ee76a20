using System.Buffers;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>
/// A connection to a peer, on which either side may send requests. It carries one call at a time, and heartbeats between the calls. If two
/// requests collide, that of the side that has opened the connection wins.
/// </summary>
/// <remarks>
/// <see cref="LinkState"/> shows the life cycle. One loop, <see cref="ServeAsync"/>, receives all messages. A thread sends only while it
/// owns a call, or holds the lock of an idle link.
/// </remarks>
internal sealed class Link : ICall, IDisposable
{
    /// <summary>The value of <see cref="_yieldsUntil"/> until the call that has won a collision ends.</summary>
    private static readonly TimeSpan AfterThisCall = TimeSpan.MaxValue;

    private readonly Lock _lock = new();
    private readonly byte[] _envelope = new byte[Envelope.Size];
    private volatile LinkState _state;
    private PayloadTransfer? _transfer;

    /// <summary>This worker's last request; null until it asks on this connection.</summary>
    private OwnRequest? _request;

    /// <summary>The heartbeat that waits for the link to be idle.</summary>
    private (byte[] Message, bool ExpectsReply)? _heartbeat;

    /// <summary>
    /// The time until which an unacknowledged body may fill the socket buffer, so that a heartbeat would not fit. After the deadline of
    /// its call, a heartbeat must find out whether the peer is still there.
    /// </summary>
    private TimeSpan _drainsUntil;

    /// <summary>The time until which offers yield to a request that the peer retries. Back-to-back offers would starve it.</summary>
    private TimeSpan _yieldsUntil;

    // The causes of the end.
    private volatile bool _isRetired;
    private volatile bool _isAborted;
    private volatile bool _hasFailedInOwnCall;

    /// <param name="duplex">The connection.</param>
    /// <param name="endpoint">This worker.</param>
    /// <param name="peer">The ID of the peer that this worker has connected to; 0 for an accepted connection.</param>
    public Link(IDuplex duplex, RpcEndpoint endpoint, ulong peer = 0)
    {
        Duplex = duplex;
        Endpoint = endpoint;
        Peer = peer;
        IsOutgoing = peer != 0;
        ListNode = new(this);
        LastCall = endpoint.Now;
        Watchdog = new(duplex, endpoint, isAsking: IsOutgoing);
        duplex.OnHandshakeProgress(Watchdog.Restart);
    }

    public LinkState State => _state;

    public bool IsIdle => _state == LinkState.Idle;

    public bool HasEnded => _state >= LinkState.Lingering;

    /// <summary>The way in which the link has ended; <c>default</c> until the receive loop has.</summary>
    public LinkEnd End { get; private set; }

    public IDuplex Duplex { get; }

    /// <summary>This side. Only <see cref="RpcEndpoint.Route"/> changes it, before the first request is answered.</summary>
    public RpcEndpoint Endpoint { get; set; }

    public Watchdog Watchdog { get; }

    public ReceivedMessage Message { get; } = new();

    /// <summary>The ID of the peer; 0 for an accepted connection, until its first message.</summary>
    public ulong Peer { get; set; }

    public PeerRecord? Record { get; set; }

    /// <summary>The <see cref="Record"/> if the peer is a worker; null for a relay or a tool.</summary>
    public PeerRecord? Worker => Record is { } peer && !Endpoint.Peers.IsRelay(peer.Id) ? peer : null;

    public string PeerName => Endpoint.Describe(Peer);

    /// <summary>The failure of a request to a busy peer. That happens often, so it is cached.</summary>
    public Failure Busy
    {
        get
        {
            if (!field.Exists)
                field = new(FailureKind.Busy, $"{PeerName} is busy with another exchange or has finished training; this is normal");
            return field;
        }
    }

    /// <summary>Whether this worker has opened the connection.</summary>
    public bool IsOutgoing { get; }

    /// <summary>
    /// Whether this worker may send requests on this connection. If so, its peer is fixed, and a response on it must never
    /// wait for another request.
    /// </summary>
    public bool CarriesOwnRequests { get => IsOutgoing || field; set; }

    /// <summary>Whether the other side is a worker: this one has connected to it, or it has sent a heartbeat or a response.</summary>
    public bool TakesHeartbeats { get => Worker is not null && (IsOutgoing || field); private set; }

    public TimeSpan HeartbeatSentAt { get; private set; } = TimeSpan.MinValue;

    /// <summary>This connection's entry in a list of <see cref="ConnectionLimits"/>.</summary>
    public LinkedListNode<Link> ListNode { get; }

    /// <summary>Whether a call has ended on it, or a heartbeat has arrived. Such a connection may have become stale.</summary>
    public bool IsUsed { get; private set; }

    public TimeSpan LastUsed { get; set; }

    /// <summary>The time at which the last call has ended, or the connection was opened. A heartbeat is no call.</summary>
    public TimeSpan LastCall { get; private set; }

    /// <summary>The memory with the peer's snapshots, if the two read each other's instead of sending them; otherwise, null.</summary>
    public IPeerMemory? Memory { get; set; }

    /// <summary>The reason why shared memory is not used; null if it is, or has not been negotiated.</summary>
    public string? WhyNoMemory { get; set; }

    public IPayloadTransfer Transfer => _transfer ??= PayloadTransfer.Begin(this);

    /// <summary>Whether a call is transferring a payload. The watchdog aborts the call if the peer makes no progress.</summary>
    public bool IsTransferring => _transfer is not null && !HasEnded;

    /// <summary>The time at which payload bytes have last arrived.</summary>
    public TimeSpan ReceivedAt { get; set; }

    bool ICall.SharesMemory => Memory is not null;

    bool ICall.ReplacesOwnOffer => _state == LinkState.AnsweringInstead;

    /// <summary>Serves the connection until it ends.</summary>
    /// <param name="answer">Answers a request of the peer.</param>
    /// <param name="notified">Receives a heartbeat or a goodbye of the peer.</param>
    public async ValueTask ServeAsync(Func<Link, ValueTask> answer, Action<Link> notified)
    {
        Failure failure = default;
        try
        {
            while (await ReceiveMessageAsync().ConfigureAwait(false))
            {
                if (Message.Type.IsNotice())
                {
                    ReceivedNotice(notified);
                }
                else if (!Message.Type.IsRequest() && !Message.Type.IsUnknownRequest())
                {
                    await HandOverAsync().ConfigureAwait(false);
                }
                else if (TryBeginToAnswer())
                {
                    await answer(this).ConfigureAwait(false);
                    EndCall();
                }
            }
        }
        catch (Exception e)
        {
            // Every exception must end this connection, or the peer would wait.
            failure = (e as TransportException)?.Failure ?? Endpoint.Unexpected(e);
        }

        Close(failure);
    }

    /// <summary>
    /// Sends a request, and waits. If the link is then <see cref="LinkState.Calling"/>, the caller owns it until <see cref="Release"/>.
    /// Otherwise, it has ended, or was too busy for an offer. Only one request may be pending.
    /// </summary>
    public ValueTask AskAsync<T>(in Envelope envelope, in T request)
        where T : IMessage
    {
        _request ??= new(Endpoint);
        _request.Set(envelope, request);
        Endpoint.Dispatcher.BeforeWait();
        lock (_lock)
        {
            bool yieldsToPeer = _request.IsOffer && Endpoint.Now < _yieldsUntil;
            if (IsIdle && !yieldsToPeer)
                SendRequest();
            else if (_state == LinkState.Answering && !_request.IsOffer)
                _state = LinkState.AnsweringFirst;
            else
                return default;
        }

        return _request.Response.WaitAsync();
    }

    public void Release()
    {
        _hasFailedInOwnCall |= Watchdog.HasExpired;
        EndCall();
        _request!.Released.Resume();
    }

    public void Answer<T>(in T answer, long bodyLength = 0, RefusalReason reason = default)
        where T : IMessage
    {
        Watchdog.Restart();
        Envelope envelope = Endpoint.NewEnvelope(answer.Type, Message.Sender) with
        {
            Request = Message.Envelope.Request,
            BodyLength = (ulong)bodyLength,
            Reason = reason,
        };
        using (var encoded = EncodedMessage.Of(envelope, Endpoint.Owner, answer))
            Post(encoded.Bytes);
        _drainsUntil = bodyLength > 0 ? Endpoint.Now + Endpoint.Deadline : default;

        // Resume the caller only now, so that it knows whether the peer's offer was accepted before it tries another peer.
        if (TryChangeState(LinkState.AnsweringInstead, LinkState.Answering))
            _request!.ResumeCaller();
    }

    /// <summary>Sends a heartbeat, now or after the call that is in progress. A later one replaces it until then.</summary>
    public void SendHeartbeat(byte[] message, bool expectsReply)
    {
        lock (_lock)
        {
            _heartbeat = (message, expectsReply);
            FlushHeartbeat();
        }
    }

    /// <summary>
    /// Sends a goodbye with the last record. Returns false if the connection is in use, or the peer has not closed it yet.
    /// </summary>
    public bool TrySayGoodbye(byte[] record)
    {
        // Closing first could reset the connection, and the peer would not learn that the model is saved.
        bool lingers = TakesHeartbeats && record.Length > 0 && Endpoint.HasFinished;
        if (TryChangeState(LinkState.Idle, lingers ? LinkState.Lingering : LinkState.Closed))
        {
            Post(Endpoint.Encode(new RawMessage(MessageType.Goodbye, Record is null ? [] : record), Peer));
            if (!lingers)
                Abort();
        }

        return _state == LinkState.Closed;
    }

    /// <summary>Ends the connection, now or after the call that is in progress.</summary>
    public void Retire()
    {
        _isRetired = true;
        if (TryChangeState(LinkState.Idle, LinkState.Closed))
            Abort();
    }

    public void Abort()
    {
        _isAborted = true;
        Duplex.Abort();
    }

    /// <summary>Returns the exception for a connection that has ended, before a message or in the middle of one.</summary>
    public TransportException Broken(bool isMidMessage)
    {
        // The receive loop may still get the rest of a payload, which must not be blamed on the peer.
        _hasFailedInOwnCall |= _state == LinkState.Calling;
        return new((Watchdog.HasExpired, isMidMessage) switch
        {
            (false, false) => new(FailureKind.Closed, $"{Duplex.Remote} closed the connection"),
            (false, true) => new(FailureKind.Broken, $"{Duplex.Remote} closed the connection in the middle of an exchange"),
            _ when !IsOutgoing && !IsUsed && IsIdle => new(FailureKind.TimedOut, "a client connected but sent no complete request"),
            (true, false) => new(FailureKind.TimedOut, $"{Duplex.Remote} did not respond within {Watchdog.ExpiredLimit}"),
            (true, true) => new(FailureKind.TimedOut, $"{Duplex.Remote} did not finish the transfer within {Watchdog.ExpiredLimit}"),
        });
    }

    public void Dispose()
    {
        Watchdog.Dispose();
        Duplex.Dispose();
        Memory?.Dispose();
    }

    /// <summary>Waits for the peer's next message. Returns false if the connection has ended between two calls.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> ReceiveMessageAsync()
    {
        for (int have = 0; have < Envelope.Size;)
        {
            await Duplex.WhenReadableAsync().ConfigureAwait(false);
            int count = (await Duplex.MoveAsync(send: default, _envelope.AsMemory(have)).ConfigureAwait(false)).Received;
            if (count == 0)
            {
                ThrowIfEndIsUnexpected(isMidMessage: have > 0);
                return false;
            }

            if (have == 0 && count < Envelope.Size)
                Watchdog.Restart();
            have += count;
        }

        Memory<byte> content = Message.Begin(MessageChecks.ReadEnvelope(_envelope, Duplex));
        _drainsUntil = default;
        if (!content.IsEmpty && IsIdle)
            Watchdog.Start(2 * Endpoint.Options.Timeout);
        for (int have = 0; have < content.Length;)
        {
            await Duplex.WhenReadableAsync().ConfigureAwait(false);
            int count = (await Duplex.MoveAsync(send: default, content[have..]).ConfigureAwait(false)).Received;
            if (count == 0)
                throw Broken(isMidMessage: true);
            have += count;
        }

        MessageChecks.CheckContent(content.Span, Duplex);
        return true;
    }

    /// <summary>A connection may end between two calls. Any other end is a failure, as is a timeout before its first use.</summary>
    private void ThrowIfEndIsUnexpected(bool isMidMessage)
    {
        if (isMidMessage || _state == LinkState.Asking)
            throw Broken(isMidMessage);
        if (Watchdog.HasExpired && !IsUsed)
            throw Broken(isMidMessage: false);
    }

    /// <exception cref="TransportException">The peer shuts down, or its record is invalid.</exception>
    private void ReceivedNotice(Action<Link> notified)
    {
        TakesHeartbeats = true;
        MarkUsed();
        lock (_lock)
        {
            if (_state != LinkState.Asking)
                Watchdog.Stop();
        }

        notified(this);
        if (Message.Type == MessageType.Goodbye)
            throw new TransportException(new Failure(FailureKind.Leaving, $"{Duplex.Remote} has shut down"));
        lock (_lock)
            FlushHeartbeat();
    }

    /// <summary>Resumes the caller that waits for the response, and waits until it has released the connection.</summary>
    private ValueTask HandOverAsync()
    {
        if (!TryChangeState(LinkState.Asking, LinkState.Calling))
            throw new TransportException(new Failure(FailureKind.Protocol, $"{Duplex.Remote} sent an unexpected message"));
        Watchdog.BeginCall(isAsking: true);

        // After an answer with a body, the peer sends no heartbeat until it has heard from this side.
        TakesHeartbeats = true;
        _request!.ResumeCaller();
        return _request.Released.WaitAsync();
    }

    /// <summary>Returns false if the peer's request has lost a collision, or the connection has ended.</summary>
    private bool TryBeginToAnswer()
    {
        lock (_lock)
        {
            if (_state == LinkState.Asking && IsOutgoing)
            {
                // Both sides have asked at once, and this one wins. The peer retries any request but an offer, so make room for it.
                _yieldsUntil = Message.Type == MessageType.Offer ? default : AfterThisCall;
                return false;
            }

            _yieldsUntil = default;
            if (HasEnded)
                return false;
            if (IsIdle)
                _state = LinkState.Answering;
            else if (_request!.IsOffer)
                _state = LinkState.AnsweringInstead;
            else
                _state = LinkState.AnsweringFirst;
        }

        Watchdog.BeginCall(isAsking: false);
        return true;
    }

    private void EndCall()
    {
        Watchdog.EndCall();
        _transfer?.End();
        _transfer = null;
        MarkUsed();
        LastCall = LastUsed;
        lock (_lock)
        {
            bool isRequestNext = _state == LinkState.AnsweringFirst;
            _state = LinkState.Idle;
            if (_yieldsUntil == AfterThisCall)
                _yieldsUntil = LastUsed + Endpoint.Options.Timeout;
            FlushHeartbeat();
            if (isRequestNext)
                SendRequest();
        }

        // Stay open after negotiating shared memory, because the exchange follows immediately.
        if (_isRetired && Message.Type != MessageType.Map)
            Retire();
    }

    private void Close(Failure failure)
    {
        bool hasCaller;
        bool isEndedHere = _isAborted || failure is { Exists: true, IsAway: false };
        lock (_lock)
        {
            hasCaller = _state is LinkState.Asking or LinkState.AnsweringFirst or LinkState.AnsweringInstead;
            bool isReported = _hasFailedInOwnCall || _state == LinkState.Asking || (IsOutgoing && !IsUsed);
            End = new(failure, isReported, WasClosedByPeer(isEndedHere));
            _state = LinkState.Closed;
        }

        if (hasCaller)
            _request!.ResumeCaller();
    }

    /// <summary>Returns false after a timeout, null if this side has ended the link for another reason, and otherwise true.</summary>
    private bool? WasClosedByPeer(bool isEndedHere)
    {
        if (Watchdog.HasExpired)
            return false;
        if (isEndedHere)
            return null;
        return true;
    }

    /// <summary>Sends the request on an idle link. The caller holds the lock.</summary>
    private void SendRequest()
    {
        _state = LinkState.Asking;
        Watchdog.Start(Endpoint.Options.Timeout);
        Post(_request!.Bytes);
    }

    /// <summary>Sends the heartbeat that waits, unless the connection is in use. The caller holds the lock.</summary>
    private void FlushHeartbeat()
    {
        if (_heartbeat is not var (message, expectsReply))
            return;
        if (!IsIdle || Endpoint.Now < _drainsUntil)
            return;
        _heartbeat = null;
        HeartbeatSentAt = Endpoint.Now;
        if (expectsReply)
            Watchdog.ExpectReply();
        Post(message);
    }

    private bool TryChangeState(LinkState from, LinkState to)
    {
        lock (_lock)
        {
            if (_state != from)
                return false;
            _state = to;
            return true;
        }
    }

    private void MarkUsed()
    {
        IsUsed = true;
        LastUsed = Endpoint.Now;
    }

    private void Post(ReadOnlySpan<byte> message)
    {
        Endpoint.Upload.Sent(message.Length);
        Duplex.Post(message);
    }

    /// <summary>
    /// A request, kept in case it loses a collision, and the signals by which its caller and the receive loop take turns.
    /// </summary>
    private sealed class OwnRequest(RpcEndpoint endpoint)
    {
        private readonly ArrayBufferWriter<byte> _bytes = new();

        public ReadOnlySpan<byte> Bytes => _bytes.WrittenSpan;

        public bool IsOffer { get; private set; }

        public InlineSignal Response { get; } = new();

        /// <summary>The next message may not come for hours, so the loop must not resume on the thread that ends the call.</summary>
        public InlineSignal Released { get; } = new(run: endpoint.Host.Run);

        public void Set<T>(in Envelope envelope, in T request)
            where T : IMessage
        {
            using var encoded = EncodedMessage.Of(envelope, endpoint.Owner, request);
            _bytes.ResetWrittenCount();
            _bytes.Write(encoded.Bytes);
            IsOffer = request.Type == MessageType.Offer;
        }

        public void ResumeCaller()
        {
            using (endpoint.Dispatcher.Continue())
                Response.Resume();
        }
    }
}
