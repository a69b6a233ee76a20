using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Training;

/// <summary>The reason why this worker must give up, and the peer that it differs from.</summary>
internal sealed record Rejection(PeerRecord Peer, Failure Reason);

/// <summary>
/// Decides which of two workers that refuse each other must give up, whether they differ in their model, plan, method or
/// experiment. Otherwise, both would train and save a model of their own.
/// </summary>
/// <remarks>
/// The later worker gives up, or the higher rank at a common start. It does so only in its first minute, and a worker that is
/// still entering rejects nobody, so a misconfigured newcomer never ends a training. Any thread may call <see cref="Heard"/> and
/// read <see cref="Phase"/>. The other members belong to the training thread.
/// </remarks>
internal sealed class RejectionWatch(WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaLedgers ledgers)
{
    private readonly Lock _lock = new();

    /// <summary>The peers that this worker has heard in its first minute. A peer that has exited since still counts.</summary>
    private readonly Dictionary<ulong, Meeting> _meetings = [];

    /// <summary>The training thread's copy of the meetings, which is reused so that a step allocates nothing.</summary>
    private readonly List<Meeting> _judged = [];

    private volatile EntryPhase _phase;
    private TimeSpan _commonStartEndsAt;
    private TimeSpan _firstMinuteEndsAt;

    /// <summary>A peer that has gone on to a later training of the program without this worker.</summary>
    private (PeerRecord Peer, RunId Run)? _inLaterTraining;

    private Rejection? _rejection;

    /// <summary>Whether a peer that precedes this worker defines the run.</summary>
    private enum Authority
    {
        Defines,

        /// <summary>A still earlier worker agrees with this one, so it is the peer that must give up.</summary>
        Overruled,

        /// <summary>That depends on a still earlier worker, which has not entered the run yet.</summary>
        Undecided,
    }

    /// <summary>
    /// The phase that the peers see. The first minute ends only between two steps, because a peer that saw it end during a long step
    /// would give up, and this worker might then do so too.
    /// </summary>
    public EntryPhase Phase
    {
        get
        {
            EntryPhase phase = _phase;
            if (phase != EntryPhase.FirstMinute)
                return phase;
            if (context.HasFinished)
                return EntryPhase.Established;
            return context.Now < _commonStartEndsAt ? EntryPhase.CommonStart : phase;
        }
    }

    /// <summary>Makes this worker a newcomer again, because it has declared a plan.</summary>
    public void Begin()
    {
        _rejection = null;
        lock (_lock)
        {
            _phase = EntryPhase.Entering;
            _meetings.Clear();
        }
    }

    /// <summary>Notes the header of a peer's message.</summary>
    public void Heard(PeerRecord peer, in SenderHeader theirs)
    {
        if (Phase == EntryPhase.Established)
            return;
        RunId own = heartbeats.Id;
        if (own.HasOtherNumberThan(theirs.Run))
        {
            if (!IsTooLate(own, peer, theirs.Run))
                return;
            lock (_lock)
                _inLaterTraining = (peer, theirs.Run);
            return;
        }

        // A peer whose run has ended may be left over from an earlier experiment.
        if (theirs.Run.Precedence == RunPrecedence.Ended && own.Precedence != RunPrecedence.Returning)
            return;

        // Without a plan, only a peer's experiment can reject this worker. A large simulation must not store a million headers.
        bool hasPlan = heartbeats.Header.Terms.Data != DataKind.None;
        if (heartbeats.Experiments.Own is not { } experiment || (!hasPlan && theirs.Experiment == experiment.Hash))
            return;
        Remember(peer, theirs);
    }

    /// <summary>Returns why this worker must give up; null if it need not. A rejection is final until <see cref="Begin"/>.</summary>
    public Rejection? Find()
    {
        if (_rejection is not null || _phase == EntryPhase.Established)
            return _rejection;
        bool isLastTime = _phase == EntryPhase.FirstMinute && context.Now >= _firstMinuteEndsAt;
        _rejection = JudgeAll(isLastTime);
        if (isLastTime && _rejection is null)
            _phase = EntryPhase.Established;
        return _rejection;
    }

    /// <summary>Begins the first minute, unless it has begun. Call it before each step for which <see cref="Find"/> returns null.</summary>
    public void Enter()
    {
        if (_phase != EntryPhase.Entering)
            return;
        _commonStartEndsAt = ledgers.Step == 0 ? context.Now + Arrival.SameStart : context.Now;
        _firstMinuteEndsAt = context.Now + PeerRecord.TimeToStart;
        _phase = EntryPhase.FirstMinute;
        heartbeats.Experiments.HasEntered = true;

        // Any message tells a peer of the new phase. Without one, it could finish a short run before the next heartbeat.
        foreach (Meeting meeting in _judged.Where(one => ConflictWith(one).Exists))
            context.RunInBackground(() => new Ping().SendAsync(transport, meeting.Peer).AsTask());
    }

    private Rejection? JudgeAll(bool isLastTime)
    {
        (PeerRecord Peer, RunId Run)? inLaterTraining;
        lock (_lock)
        {
            inLaterTraining = _inLaterTraining;
            _inLaterTraining = null;
            _judged.Clear();
            _judged.AddRange(_meetings.Values);
        }

        // This is judged again, because the program may have loaded a checkpoint since the message.
        RunId own = heartbeats.Id;
        if (inLaterTraining is { } later && own.HasOtherNumberThan(later.Run) && IsTooLate(own, later.Peer, later.Run))
            return new Rejection(later.Peer, TooLate(own, later.Peer, later.Run));

        foreach (Meeting meeting in _judged)
        {
            if (Judge(meeting, isLastTime) is { } rejection)
                return rejection;
        }

        return null;
    }

    private void Remember(PeerRecord peer, in SenderHeader theirs)
    {
        bool isAhead = Reconciler.HasStartedEarlier(ProgressKey.OfSteps(theirs.Step), ProgressKey.OfSteps(ledgers.Step));
        lock (_lock)
        {
            // Only the lead at the first meeting counts, because the peer trains on while this worker enters.
            bool wasAhead = isAhead && theirs.Phase >= EntryPhase.FirstMinute;
            if (_meetings.TryGetValue(peer.Id, out Meeting known) && known.Incarnation == peer.Incarnation)
                wasAhead = known.WasAhead;
            _meetings[peer.Id] = new Meeting(peer, peer.Incarnation, theirs, wasAhead);
        }
    }

    private Rejection? Judge(in Meeting meeting, bool isLastTime)
    {
        if (meeting.Header.Phase == EntryPhase.Entering)
            return null;
        var own = new Arrival(context.Incarnation, heartbeats.Rank, context.Name);
        Arrival theirs = ArrivalOf(meeting);

        // The peer's lead counts only before the first step. After it, the peer judges too, and both must use the same order.
        bool hasComeLate = _phase == EntryPhase.Entering && meeting.WasAhead;
        bool isRunUnderWay = hasComeLate || meeting.Header.Phase == EntryPhase.Established;
        if (!isRunUnderWay && own.Precedes(theirs))
            return null;
        Failure conflict = ConflictWith(meeting);
        if (!conflict.Exists)
            return null;

        bool isCommonStart = !isRunUnderWay && own.IsTogetherWith(theirs);
        Authority authority = AuthorityOf(meeting, mayWait: isCommonStart && !isLastTime);
        if (authority == Authority.Overruled)
        {
            lock (_lock)
                _meetings.Remove(meeting.Peer.Id);
        }

        return authority == Authority.Defines ? new Rejection(meeting.Peer, conflict) : null;
    }

    /// <summary>Returns why this worker and a peer cannot train together; <c>default</c> if they can.</summary>
    private Failure ConflictWith(in Meeting meeting)
    {
        SenderHeader own = heartbeats.Header;
        if (own.Run.HasOtherNumberThan(meeting.Header.Run))
            return default;

        // A program without a plan gets these refusals as the result of its step, and decides by itself what to do.
        if (own.Terms.Data != DataKind.None && AreHeadersInConflict(own, meeting.Header))
            return ExplainHeaders(own, meeting.Header, context.Describe(meeting.Peer.Id));

        if (heartbeats.Experiments.ConflictWith(meeting.Peer.Id, meeting.Header) is not { } differences)
            return default;
        string refusal = ExperimentRefusal.Explain(context.Describe(meeting.Peer.Id), differences, own.Run.Number, context.Options);
        string ifPeerIsWrong = $"{context.NameOf(meeting.Peer.Id)} trains on, so stop it if it is the one that is wrong";
        return new Failure(FailureKind.OtherRun, $"{refusal}. {ifPeerIsWrong}");
    }

    private static bool AreHeadersInConflict(in SenderHeader one, in SenderHeader other) =>
        one.ConflictWith(other) is not null || one.Run.HasOtherCheckpointThan(other.Run) || one.HasOtherMethodThan(other);

    private static Failure ExplainHeaders(in SenderHeader own, in SenderHeader theirs, string peer)
    {
        if (own.ConflictWith(theirs) == RefusalReason.OtherModel)
            return new Failure(FailureKind.OtherModel, $"{peer} runs another model");
        if (own.HasOtherMethodThan(theirs))
            return MethodMismatch.Explain(peer, theirs.MethodName!, own.MethodName!);
        return own.Explain(theirs, peer);
    }

    /// <summary>If w2 differs from w1 and w3, only w2 must give up. So w3 looks for a worker that precedes w2.</summary>
    private Authority AuthorityOf(Meeting opponent, bool mayWait)
    {
        Arrival arrival = ArrivalOf(opponent);
        Authority authority = Authority.Defines;
        foreach (WorkerEntry third in heartbeats.View.Live.Where(one => one.Id != opponent.Peer.Id))
        {
            // A worker that is only expected has no time of its start yet.
            bool precedes = third.HasJoined ? Arrival.Of(third).Precedes(arrival) : third.Rank < arrival.Rank;
            if (!precedes)
                continue;

            Authority answer = AuthorityAgainst(third, opponent);
            if (answer == Authority.Overruled)
                return answer;
            if (answer == Authority.Undecided && mayWait)
                authority = answer;
        }

        return authority;
    }

    private Authority AuthorityAgainst(WorkerEntry third, in Meeting opponent)
    {
        // The entry of a worker that this one has not met has come through peers that agree with both.
        int index = _judged.FindIndex(one => one.Peer.Id == third.Id);
        if (index < 0)
            return third.HasJoined && third.HasStepped ? Authority.Overruled : Authority.Undecided;

        SenderHeader header = _judged[index].Header;
        bool isBeingCompared = heartbeats.Experiments.RefusalOf(third.Id, header) == RefusalReason.Busy;
        if (header.Phase == EntryPhase.Entering || isBeingCompared)
            return Authority.Undecided;

        // The third worker may accept both, for example if it is written in another language and cannot compare their rates.
        bool rejectsOpponent = AreHeadersInConflict(header, opponent.Header)
            || heartbeats.Experiments.AreInConflict(third.Id, header, opponent.Peer.Id, opponent.Header);
        return rejectsOpponent ? Authority.Overruled : Authority.Defines;
    }

    private Arrival ArrivalOf(in Meeting meeting) => new(meeting.Incarnation, meeting.Header.Rank, context.NameOf(meeting.Peer.Id));

    /// <summary>In a program that trains several times, returns true if the peer has gone on without this worker.</summary>
    private bool IsTooLate(RunId own, PeerRecord peer, RunId theirs)
    {
        if (!own.Precedes(theirs) || own.Precedence == RunPrecedence.Ended)
            return false;

        // A worker that starts afresh has nothing to do with a program that has ended.
        if (own.Precedence == RunPrecedence.Drawn && theirs.Precedence == RunPrecedence.Ended)
            return false;

        // A peer that took part in this worker's run has only finished it first.
        return heartbeats.View.Find(peer.Id) is not { HasJoined: true };
    }

    private Failure TooLate(RunId own, PeerRecord peer, RunId theirs) => new(
        FailureKind.OtherRun,
        $"{context.Describe(peer.Id)} is in training {theirs.Number} of its program, but this process has only reached training "
        + $"{own.Number}, so it lacks the results in between. To join, skip the finished trainings and resume the present one from its "
        + "checkpoint. To avoid this, run each training as a command of its own");

    /// <param name="Peer">The peer.</param>
    /// <param name="Incarnation">Its process.</param>
    /// <param name="Header">The header of its last message.</param>
    /// <param name="WasAhead">Whether its training was under way when this worker came.</param>
    private readonly record struct Meeting(PeerRecord Peer, ulong Incarnation, SenderHeader Header, bool WasAhead);
}
