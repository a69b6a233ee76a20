using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Protocol;
using Dpwa.Security;

namespace Dpwa.Exchange;

/// <summary>
/// A connection to a peer, on which either side may ask. One conversation follows the other: a question, an answer, and what the
/// two agree on. If both ask at the same moment, the question of the side that has opened the connection counts.
/// </summary>
/// <remarks>
/// One flow, <see cref="ServeAsync"/>, hears all messages. If this worker asks,
/// <list type="number">
/// <item><see cref="AskAsync"/> sends the question and waits;</item>
/// <item><see cref="ServeAsync"/> hears the answer, continues the caller of <see cref="AskAsync"/>, and waits itself;</item>
/// <item>the caller moves the models (<see cref="Conversation"/>) and calls <see cref="Release"/>;</item>
/// <item><see cref="ServeAsync"/> hears the next message.</item>
/// </list>
/// </remarks>
internal sealed class Link : IDisposable
{
    private const int Free = 0, Asking = 1, Answering = 2, Ended = 3;

    /// <summary>The fewest bytes that must move within a timeout.</summary>
    private const int LeastBytes = 64 * 1024;

    private readonly IDuplex _duplex;
    private readonly ITimer _timer;
    private readonly WorkerContext _worker;
    // Only for a connection on which this worker asks.
    private Handover? _answer, _release;
    private readonly byte[] _heard = new byte[MessageHeader.Size];
    private Conversation? _conversation;
    private MessageHeader _theirs;
    private MessageHeader _question;
    private TimeSpan _patienceForAnswer;
    private TimeSpan _patience;
    private TimeSpan _end;
    private readonly Lock _turn = new();
    private volatile int _use;
    private int _moved;
    private bool _isHandedOver;
    private bool _insists;
    private bool _isWaiting;
    private bool _hasTimedOut;

    /// <param name="duplex">The connection.</param>
    /// <param name="worker">This worker.</param>
    /// <param name="peer">The id of the peer that this worker has connected to; 0 if the peer has opened the connection, until it
    /// says who it is.</param>
    public Link(IDuplex duplex, WorkerContext worker, ulong peer = 0)
    {
        (_duplex, _worker, Peer, IsMine) = (duplex, worker, peer, peer != 0);
        Place = new(this);
        (_patience, _end) = (PatienceOf(isAsking: IsMine), TimeSpan.MaxValue);
        _timer = worker.Host.Time.CreateTimer(static link => ((Link)link!).TimeOut(), this, _patience, Timeout.InfiniteTimeSpan);
    }

    public ulong Peer { get; set; }

    public string Remote => _duplex.Remote;

    /// <summary>The name and address of the peer, for messages.</summary>
    public string PeerName => _worker.Describe(Peer);

    /// <summary>Whether this worker has opened the connection.</summary>
    public bool IsMine { get; }

    /// <summary>The peer's last message.</summary>
    public ref readonly MessageHeader Theirs => ref _theirs;

    /// <summary>Moves payloads, until the conversation has ended.</summary>
    public Conversation Conversation => _conversation ??= Conversation.Begin(this);

    /// <summary>The place among the connections that others have opened.</summary>
    public LinkedListNode<Link> Place { get; }

    public TimeSpan LastUsed { get; set; }

    /// <summary>The memory with the peer's snapshots, if the two read each other's instead of sending them; otherwise, null.</summary>
    public IPeerMemory? Memory { get; set; }

    /// <summary>Why the two do not read each other's memory; null if they do, or have not talked about it.</summary>
    public string? WhyNoMemory { get; set; }

    /// <summary>Whether a conversation has ended on it. The network may have forgotten such a connection meanwhile.</summary>
    public bool IsUsed { get; private set; }

    /// <summary>
    /// Whether the peer has asked for an exchange while this worker was asking it for one, so that the peer's takes place instead.
    /// </summary>
    public bool IsAskedInstead { get; private set; }

    /// <summary>Whether the connection has ended in a conversation that this worker had begun. It then knows why that has failed.</summary>
    public bool IsFailureKnown { get; private set; }

    /// <summary>Whether no conversation is under way.</summary>
    public bool IsFree => _use == Free;

    public bool HasEnded => _use == Ended;

    /// <summary>
    /// Asks the peer, and returns when the answer is here. From then on, the caller has the connection until it calls
    /// <see cref="Release"/>. Returns false if the peer is asking this worker, or the connection has ended.
    /// </summary>
    /// <param name="question">The question.</param>
    /// <param name="patience">How long to wait for the answer.</param>
    /// <param name="insists">true to ask after the peer, if the peer is asking this worker.</param>
    /// <exception cref="TransportException">The connection has ended before the answer.</exception>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<bool> AskAsync(MessageHeader question, TimeSpan patience, bool insists)
    {
        (_question, _patienceForAnswer, _insists) = (question, patience, insists);

        // The next message may come in hours. The thread that has ended a conversation must not wait for it.
        _release ??= new(host: _worker.Host);

        // As soon as this waits, it calls SendQuestion.
        _answer ??= new(SendQuestion);
        await _answer.WaitAsync().ConfigureAwait(false);
        return _isHandedOver;
    }

    /// <summary>Ends a conversation that this worker has begun.</summary>
    public void Release()
    {
        Rest();
        (_isHandedOver, IsFailureKnown) = (false, _hasTimedOut);
        TryUse(Asking, Free);
        _release!.Resume();
    }

    /// <summary>Answers the peer's question with a message, and its body if it has one.</summary>
    public async ValueTask AnswerAsync(Message answer)
    {
        using IPayload? body = answer.Body;
        Answer(answer.Header);
        if (body is { Length: > 0 })
            await Conversation.MoveAsync(body, take: null).ConfigureAwait(false);
    }

    /// <summary>Answers the peer's question.</summary>
    public void Answer(in MessageHeader answer)
    {
        (answer with { Request = _theirs.Request }).Write(Conversation.Said);
        Expect(_patience);
        _duplex.Post(Conversation.Said);
        if (!IsAskedInstead)
            return;

        // Now that it is known whether this worker takes part in the peer's exchange, it need not look for another one.
        IsAskedInstead = false;
        ContinueAsker();
    }

    /// <summary>Says that this worker shuts down, and ends the connection. Returns false if it is in use.</summary>
    public bool TrySayGoodbye(in MessageHeader goodbye)
    {
        if (!TryUse(Free, Ended))
            return HasEnded;
        goodbye.Write(Conversation.Said);
        _duplex.Post(Conversation.Said);
        _duplex.Abort();
        return true;
    }

    /// <summary>Ends the connection, unless it is in use.</summary>
    public void EndIfFree()
    {
        if (TryUse(Free, Ended))
            _duplex.Abort();
    }

    /// <summary>Serves the connection until it ends.</summary>
    /// <param name="answer">Answers a question of the peer.</param>
    /// <returns>Why it has ended; nothing if the peer has closed it between two conversations.</returns>
    public async ValueTask<Failure> ServeAsync(Func<Link, ValueTask> answer)
    {
        Failure failure = default;
        try
        {
            while (await HearAsync().ConfigureAwait(false))
            {
                Check(_theirs);
                if (_theirs.Type == MessageType.Goodbye)
                    throw new TransportException(new(FailureKind.Leaving, $"{_duplex.Remote} has shut down"));
                if (_theirs.Type.IsQuestion())
                    await HeardQuestionAsync(answer).ConfigureAwait(false);
                else
                    await HeardAnswerAsync().ConfigureAwait(false);
            }
        }
        catch (TransportException e)
        {
            failure = e.Failure;
        }
        catch (Exception e)
        {
            // It must end this connection, or the peer would wait.
            failure = _worker.Unexpected(e);
        }

        lock (_turn)
            (IsFailureKnown, _use) = (IsFailureKnown || _use == Asking, Ended);
        if (_answer is { IsAwaited: true })
            ContinueAsker(new(failure.Text is null ? new(FailureKind.Closed, $"{_duplex.Remote} closed the connection") : failure));
        return failure;
    }

    /// <summary>Rejects what no worker says.</summary>
    private void Check(in MessageHeader theirs)
    {
        if (theirs.BodyLength > 0 && (theirs.Type == MessageType.Refusal || theirs.Type.IsQuestion()))
            throw new TransportException(
                new(FailureKind.Protocol, $"{_duplex.Remote} sent a body of {theirs.BodyLength:N0} bytes where none belongs"));
        if (!(double.IsFinite(theirs.Clock) && theirs.Clock >= 0))
            throw new TransportException(
                new(FailureKind.BadState, $"{_duplex.Remote} has the clock {theirs.Clock}, which is not a finite number ≥ 0"));
        if (!(double.IsFinite(theirs.Weight) && theirs.Weight > 0))
            throw new TransportException(
                new(FailureKind.BadState, $"{_duplex.Remote} has the weight {theirs.Weight}, which is not a finite number > 0"));
    }

    /// <summary>Sends some of the first and receives some of the second.</summary>
    /// <exception cref="TransportException">The connection has ended.</exception>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Moved> MoveSomeAsync(ReadOnlyMemory<byte> send, Memory<byte> receive)
    {
        Moved moved = await _duplex.MoveAsync(send, receive).ConfigureAwait(false);
        if (moved == default)
            throw Broken();
        _moved += moved.Sent + moved.Received;
        if (_moved >= LeastBytes)
            Expect(_patience);
        return moved;
    }

    /// <summary>Stops the peer's time while this worker does something that takes long.</summary>
    public void StopTime() => Expect(Timeout.InfiniteTimeSpan);

    /// <summary>Gives the peer the time for the next 64 KiB.</summary>
    public void StartTime() => Expect(_patience);

    /// <summary>Notes that a model has been sent.</summary>
    public void HasSent(long bytes) => _worker.Sent(Peer, bytes);

    /// <summary>Reports that perhaps only the peer has applied what has crossed.</summary>
    public void IsOneSided(in Failure failure) => _worker.OneSided(Peer, failure.Text);

    /// <summary>Ends the connection. May be called on any thread.</summary>
    public void Abort() => _duplex.Abort();

    public void Dispose()
    {
        _timer.Dispose();
        _duplex.Dispose();
        Memory?.Dispose();
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask HeardQuestionAsync(Func<Link, ValueTask> answer)
    {
        lock (_turn)
        {
            // If both have asked, only the question of the side that has opened the connection counts.
            bool haveBothAsked = _use == Asking;
            if (HasEnded || (haveBothAsked && IsMine))
                return;
            // An exchange takes place only once. Any other question is asked afterwards.
            if (haveBothAsked)
                (_isHandedOver, _isWaiting, IsAskedInstead) = (false, _insists, !_insists);
            _use = Answering;
        }

        Begin(isAsking: false);
        await answer(this).ConfigureAwait(false);
        Rest();
        lock (_turn)
        {
            TryUse(Answering, Free);
            if (_isWaiting)
                TrySendQuestion();
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask HeardAnswerAsync()
    {
        if (_use != Asking)
            throw new TransportException(new(FailureKind.Protocol, $"{_duplex.Remote} sent an unexpected message"));

        // The exchange that waits for the answer continues here, and has the connection.
        Begin(isAsking: true);
        _isHandedOver = true;
        ContinueAsker();

        // It usually has been released by now. But if the answer came before the thread that has asked could leave, the exchange goes on
        // there.
        await _release!.WaitAsync().ConfigureAwait(false);
    }

    private void ContinueAsker(TransportException? failure = null)
    {
        _worker.LetTrainerLeave();
        _answer!.TryResume(failure);
    }

    /// <summary>
    /// Sends the question, as soon as the caller waits for the answer; otherwise, the answer could come too early.
    /// </summary>
    private void SendQuestion()
    {
        lock (_turn)
        {
            _isWaiting = _insists && !HasEnded;
            if (TrySendQuestion() || _isWaiting)
                return;
        }

        _answer!.TryResume();
    }

    /// <summary>Sends the question, unless the connection is in use. Nothing else may be sent meanwhile.</summary>
    private bool TrySendQuestion()
    {
        lock (_turn)
        {
            if (!TryUse(Free, Asking))
                return false;
            (_isWaiting, _patience) = (false, _patienceForAnswer);
            Expect(_patience);
            _question.Write(Conversation.Said);
            _duplex.Post(Conversation.Said);
            return true;
        }
    }

    private bool TryUse(int from, int to)
    {
        lock (_turn)
        {
            if (_use != from)
                return false;
            _use = to;
            return true;
        }
    }

    /// <summary>Waits for the peer's next message, for hours if nobody asks. Returns false if the connection has ended.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> HearAsync()
    {
        for (int have = 0; have < MessageHeader.Size;)
        {
            await _duplex.WhenReadableAsync().ConfigureAwait(false);
            int count = (await _duplex.MoveAsync(default, _heard.AsMemory(have)).ConfigureAwait(false)).Received;
            if (count == 0 && (have > 0 || _hasTimedOut || _use == Asking))
                throw Broken(isSilent: have == 0);
            if (count == 0)
                return false;
            if (have == 0 && count < MessageHeader.Size)
                Expect(_patience);
            have += count;
        }

        return MessageHeader.TryRead(_heard, out _theirs) switch
        {
            HeaderFault.None => IsAuthentic(),
            HeaderFault.Checksum => throw new TransportException(
                new(FailureKind.Checksum, $"{_duplex.Remote} sent a header that was damaged in transit")),
            HeaderFault.OtherVersion => throw new TransportException(new(
                FailureKind.Protocol,
                $"{_duplex.Remote} uses version {_heard[4]} of the protocol, but this worker version {MessageHeader.CurrentVersion}")),
            _ => throw new TransportException(new(FailureKind.Protocol, $"{_duplex.Remote} uses another protocol")),
        };
    }

    /// <summary>Limits the time of a conversation: a peer that sends 64 KiB now and then must not hold this worker for hours.</summary>
    private void Begin(bool isAsking)
    {
        _patience = PatienceOf(isAsking);
        _end = _worker.Now + _worker.Deadline + _patience - _worker.Options.Timeout;
        Expect(_patience);
    }

    /// <summary>The side that asks gives up first, and so knows why.</summary>
    private TimeSpan PatienceOf(bool isAsking) => _worker.Options.Timeout * (isAsking ? 1 : 2);

    /// <summary>Checks that the peer accepts this worker, and sends in the name that it has proved.</summary>
    private bool IsAuthentic()
    {
        if (_theirs is { Type: MessageType.Refusal, Reason: RefusalReason.NotAuthenticated })
            throw new TransportException(IdentityFailures.Told(_duplex.Remote, (IdentityFault)_theirs.Flags));
        if (_duplex.Identity is not { } name || _theirs.Sender == MessageHeader.IdOf(name))
            return true;
        _duplex.Post(IdentityFailures.Message(IdentityFault.OtherSender));
        throw new TransportException(IdentityFailures.Found(_duplex.Remote, IdentityFault.OtherSender, name));
    }

    /// <summary>After a conversation, the peer may be silent for hours.</summary>
    private void Rest()
    {
        _end = TimeSpan.MaxValue;
        (IsUsed, LastUsed) = (true, _worker.Now);
        _conversation?.End();
        _conversation = null;
        Expect(Timeout.InfiniteTimeSpan);
    }

    /// <summary>Ends the connection unless 64 KiB have moved after this time.</summary>
    private void Expect(TimeSpan time)
    {
        _moved = 0;
        TimeSpan left = _end == TimeSpan.MaxValue ? time : _end - _worker.Now;
        _timer.Change(left < time ? left > TimeSpan.Zero ? left : TimeSpan.Zero : time, Timeout.InfiniteTimeSpan);
    }

    private void TimeOut()
    {
        _hasTimedOut = true;
        _duplex.Abort();
    }

    private TimeSpan Allowed => _worker.Now >= _end ? _worker.Deadline : _patience;

    private TransportException Broken(bool isSilent = false) => new(
        !_hasTimedOut && isSilent ? new(FailureKind.Closed, $"{_duplex.Remote} closed the connection")
        : !_hasTimedOut ? new(FailureKind.Broken, $"{_duplex.Remote} closed the connection in the middle of an exchange")
        : !IsMine && !IsUsed && _use == Free ? new(FailureKind.TimedOut, "a client connected but sent no complete request")
        : new(
            FailureKind.TimedOut,
            $"{_duplex.Remote} {(isSilent ? "did not answer" : "was too slow")} within {Allowed.TotalSeconds:0.###} s"));
}
