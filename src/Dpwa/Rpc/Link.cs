using System.Runtime.CompilerServices;
using Dpwa.Algorithms;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>
/// A connection to a peer, on which either side may ask. One conversation follows the other: a question, an answer, and what the
/// two agree on. If both ask at the same moment, the question of the side that has opened the connection counts.
/// </summary>
/// <remarks>
/// One flow, <see cref="ServeAsync"/>, hears all messages. If this worker asks,
/// <list type="number">
/// <item><see cref="AskAsync"/> sends the question and waits;</item>
/// <item><see cref="ServeAsync"/> hears the answer, continues the caller of <see cref="AskAsync"/>, and waits itself;</item>
/// <item>the caller moves the models (<see cref="PayloadTransfer"/>) and calls <see cref="Release"/>;</item>
/// <item><see cref="ServeAsync"/> hears the next message.</item>
/// </list>
/// </remarks>
internal sealed class Link : IDisposable
{
    private readonly byte[] _heard = new byte[MessageHeader.Size];
    private readonly Lock _turn = new();
    private volatile Use _use;
    private MessageHeader _theirs;
    private PayloadTransfer? _transfer;
    private string? _busy;
    private bool _isRetired;

    // Only for a connection on which this worker asks.
    private InlineSignal? _answer, _release;
    private byte[]? _question;
    private TimeSpan _responseTimeout;
    private bool _insists;
    private bool _isQueued;
    private bool _hasAsker;

    /// <param name="duplex">The connection.</param>
    /// <param name="worker">This worker.</param>
    /// <param name="peer">The id of the peer that this worker has connected to; 0 if the peer has opened the connection, until it
    /// says who it is.</param>
    public Link(IDuplex duplex, RpcEndpoint worker, ulong peer = 0)
    {
        (Duplex, Worker, Peer, IsMine) = (duplex, worker, peer, peer != 0);
        Place = new(this);
        Watchdog = new(duplex, worker, isAsking: IsMine);
    }

    private enum Use
    {
        Free,
        Asking,
        Answering,
        Ended,
    }

    public IDuplex Duplex { get; }

    public RpcEndpoint Worker { get; }

    public Watchdog Watchdog { get; }

    public ulong Peer { get; set; }

    /// <summary>The record of the peer, as of its last message; null for a tool or a stranger.</summary>
    public PeerRecord? Record { get; set; }

    /// <summary>The name and address of the peer, for messages.</summary>
    public string PeerName => Worker.Describe(Peer);

    /// <summary>The failure of a question for which the peer has no time. That happens often, so the text is kept.</summary>
    public Failure Busy => new(
        FailureKind.Busy, _busy ??= $"{PeerName} is busy; this is normal: it is exchanging at this moment, or has finished its training");

    /// <summary>Whether this worker has opened the connection.</summary>
    public bool IsMine { get; }

    /// <summary>The peer's last message.</summary>
    public ref readonly MessageHeader Theirs => ref _theirs;

    /// <summary>Moves payloads, until the conversation has ended.</summary>
    public PayloadTransfer Transfer => _transfer ??= PayloadTransfer.Begin(this);

    /// <summary>The place in a list of <see cref="ConnectionLimits"/>.</summary>
    public LinkedListNode<Link> Place { get; }

    public TimeSpan LastUsed { get; set; }

    /// <summary>The memory with the peer's snapshots, if the two read each other's instead of sending them; otherwise, null.</summary>
    public IPeerMemory? Memory { get; set; }

    /// <summary>Why the two do not read each other's memory; null if they do, or have not talked about it.</summary>
    public string? WhyNoMemory { get; set; }

    /// <summary>Whether a conversation has ended on it. The network may have forgotten such a connection meanwhile.</summary>
    public bool IsUsed { get; private set; }

    /// <summary>Whether the answer to this worker's question is here, until <see cref="Release"/>.</summary>
    public bool HasAnswer { get; private set; }

    /// <summary>Whether both have asked for an exchange, and the peer's takes place instead of this worker's.</summary>
    public bool IsAskedInstead { get; private set; }

    /// <summary>Why the connection has ended; null until then, and if it was closed between two conversations.</summary>
    public TransportException? Error { get; private set; }

    /// <summary>Whether the connection has ended in a conversation that this worker had begun. It then knows why that has failed.</summary>
    public bool IsFailureKnown { get; private set; }

    /// <summary>Whether no conversation is under way.</summary>
    public bool IsFree => _use == Use.Free;

    public bool HasEnded => _use == Use.Ended;

    /// <summary>
    /// Asks the peer, and waits. If the link then <see cref="HasAnswer"/>, the caller has it until it calls <see cref="Release"/>.
    /// Otherwise, the peer is asking this worker, or the connection has ended. Only one flow may ask at a time.
    /// </summary>
    /// <param name="question">The question.</param>
    /// <param name="timeout">How long to wait for the answer.</param>
    public ValueTask AskAsync(in MessageHeader question, TimeSpan timeout)
    {
        question.Write(_question ??= new byte[MessageHeader.Size]);

        // If both ask, one exchange is enough. Any other question is asked after the peer's.
        (_responseTimeout, _insists) = (timeout, question.Type != MessageType.Offer);

        // The next message may come in hours. The thread that has ended a conversation must not wait for it.
        _release ??= new(host: Worker.Host);
        _answer ??= new();
        lock (_turn)
        {
            _isQueued = _insists && !HasEnded;
            _hasAsker = TrySendQuestion() || _isQueued;
            if (!_hasAsker)
                return default;
        }

        return _answer.WaitAsync();
    }

    /// <summary>Ends a conversation that this worker has begun.</summary>
    public void Release()
    {
        (HasAnswer, IsFailureKnown) = (false, IsFailureKnown || Watchdog.HasExpired);
        EndConversation();
        _release!.Resume();
    }

    /// <summary>Serves the connection until it ends.</summary>
    /// <param name="answer">Answers a question of the peer.</param>
    public async ValueTask ServeAsync(Func<Link, ValueTask> answer)
    {
        try
        {
            while (await HearAsync().ConfigureAwait(false))
            {
                if (!_theirs.Type.IsQuestion())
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
            // Whatever it is, it must end this connection, or the peer would wait.
            Error = e as TransportException ?? new(Worker.Unexpected(e));
        }

        lock (_turn)
            (IsFailureKnown, _use) = (IsFailureKnown || _use == Use.Asking, Use.Ended);
        ContinueAsker();
    }

    /// <summary>Answers the peer's question.</summary>
    public void Answer(in MessageHeader answer)
    {
        Watchdog.Restart();
        Say(answer with { Request = _theirs.Request });
        if (!IsAskedInstead)
            return;

        // Now that it is known whether this worker takes part in the peer's exchange, it need not look for another one.
        IsAskedInstead = false;
        ContinueAsker();
    }

    /// <summary>Answers the peer's question with a small body.</summary>
    public async ValueTask AnswerAsync(MessageHeader answer, byte[] body)
    {
        Answer(answer with { BodyLength = (ulong)body.Length });
        if (body.Length > 0)
            await Transfer.MoveAsync(new BytesPayload(body), take: null).ConfigureAwait(false);
    }

    public void Refuse(RefusalReason reason) => Answer(Worker.Message(MessageType.Refusal, Peer) with { Reason = reason });

    /// <summary>Notes what a call of the connection has moved, and returns that.</summary>
    /// <exception cref="TransportException">Nothing has moved: the connection has ended.</exception>
    public Moved Checked(Moved moved)
    {
        if (moved == default)
        {
            // ServeAsync may still hear the rest of the payload. That is no fault of the peer.
            IsFailureKnown = HasAnswer;
            throw Broken(isSilent: false);
        }

        Watchdog.Moved(moved.Sent + moved.Received);
        return moved;
    }

    /// <summary>Says that this worker shuts down, and ends the connection. Returns false if it is in use.</summary>
    public bool TrySayGoodbye()
    {
        if (!TryUse(Use.Ended))
            return HasEnded;
        Say(Worker.Message(MessageType.Goodbye, Peer));
        Abort();
        return true;
    }

    /// <summary>Ends the connection, now or after the conversation that is under way.</summary>
    public void Retire()
    {
        _isRetired = true;
        if (TryUse(Use.Ended))
            Abort();
    }

    /// <summary>Ends the connection. May be called on any thread.</summary>
    public void Abort() => Duplex.Abort();

    public void Dispose()
    {
        Watchdog.Dispose();
        Duplex.Dispose();
        Memory?.Dispose();
    }

    /// <summary>Waits for the peer's next message, for hours if nobody asks. Returns false if the connection has ended.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> HearAsync()
    {
        for (int have = 0; have < MessageHeader.Size;)
        {
            await Duplex.WhenReadableAsync().ConfigureAwait(false);
            int count = (await Duplex.MoveAsync(default, _heard.AsMemory(have)).ConfigureAwait(false)).Received;
            if (count == 0 && (have > 0 || Watchdog.HasExpired || _use == Use.Asking))
                throw Broken(isSilent: have == 0);
            if (count == 0)
                return false;
            if (have == 0 && count < MessageHeader.Size)
                Watchdog.Restart();
            have += count;
        }

        _theirs = MessageChecks.Read(_heard, Duplex);
        if (_theirs.Type == MessageType.Goodbye)
            throw new TransportException(new(FailureKind.Leaving, $"{Duplex.Remote} has shut down"));
        return true;
    }

    /// <summary>Continues the flow that waits for the answer, and waits until that has released the connection.</summary>
    private ValueTask HandOverAsync()
    {
        if (_use != Use.Asking)
            throw new TransportException(new(FailureKind.Protocol, $"{Duplex.Remote} sent an unexpected message"));
        Watchdog.BeginConversation(isAsking: true);
        HasAnswer = true;
        ContinueAsker();
        return _release!.WaitAsync();
    }

    /// <summary>Returns false if the peer's question does not count, because this worker has asked on its own connection.</summary>
    private bool TryBeginToAnswer()
    {
        lock (_turn)
        {
            bool haveBothAsked = _use == Use.Asking;
            if (HasEnded || (haveBothAsked && IsMine))
                return false;
            if (haveBothAsked)
                (_isQueued, IsAskedInstead) = (_insists, !_insists);
            _use = Use.Answering;
        }

        Watchdog.BeginConversation(isAsking: false);
        return true;
    }

    private void EndConversation()
    {
        Watchdog.EndConversation();
        _transfer?.End();
        (_transfer, IsUsed, LastUsed) = (null, true, Worker.Now);
        lock (_turn)
        {
            _use = Use.Free;
            if (_isQueued)
                TrySendQuestion();
        }

        // The two have opened their memory for an exchange that follows at once.
        if (_isRetired && _theirs.Type != MessageType.Map)
            Retire();
    }

    /// <summary>Continues the caller of <see cref="AskAsync"/>, if one waits.</summary>
    private void ContinueAsker()
    {
        lock (_turn)
        {
            if (!_hasAsker)
                return;
            _hasAsker = false;
        }

        Worker.WaitUntilDispatched();
        _answer!.Resume();
    }

    /// <summary>Sends the question, unless the connection is in use. The caller holds the turn, so nothing else is sent.</summary>
    private bool TrySendQuestion()
    {
        if (!TryUse(Use.Asking))
            return false;
        _isQueued = false;
        Watchdog.Start(_responseTimeout);
        Duplex.Post(_question);
        return true;
    }

    private bool TryUse(Use use)
    {
        lock (_turn)
        {
            if (!IsFree)
                return false;
            _use = use;
            return true;
        }
    }

    private void Say(in MessageHeader message)
    {
        Span<byte> bytes = stackalloc byte[MessageHeader.Size];
        message.Write(bytes);
        Duplex.Post(bytes);
    }

    private TransportException Broken(bool isSilent) => new((Watchdog.HasExpired, isSilent) switch
    {
        (false, true) => new(FailureKind.Closed, $"{Duplex.Remote} closed the connection"),
        (false, false) => new(FailureKind.Broken, $"{Duplex.Remote} closed the connection in the middle of an exchange"),
        _ when !IsMine && !IsUsed && IsFree => new(FailureKind.TimedOut, "a client connected but sent no complete request"),
        (true, true) => new(FailureKind.TimedOut, $"{Duplex.Remote} did not answer within {Watchdog.Allowed.TotalSeconds:0.###} s"),
        (true, false) => new(FailureKind.TimedOut, $"{Duplex.Remote} was too slow within {Watchdog.Allowed.TotalSeconds:0.###} s"),
    });
}
