using Dpwa.Configuration;

namespace Dpwa.Membership;

/// <summary>The transport's observations of a peer that has timed out.</summary>
/// <param name="HasHungUp">Whether its machine has closed its connections, around its last sign of life or later.</param>
/// <param name="OpenTicks">For how many ticks there has been a route that does not depend on other workers; null if there is none.</param>
internal readonly record struct Evidence(bool HasHungUp, long? OpenTicks);

/// <summary>
/// The membership table of a run: an entry for each worker, the explicit stop, and the saved result. It is a state-based CRDT, so tables
/// can be merged in any order. It has no lock and does no I/O.
/// </summary>
/// <remarks>
/// A large cluster keeps only the <see cref="MembershipFormat.MaxEntries"/> entries that matter most for the final merge. All
/// workers order the entries in the same way, so they keep the same ones and agree on the saver.
/// </remarks>
/// <param name="self">This worker's first entry.</param>
/// <param name="bytesSent">Returns the bytes that this worker has sent since its start.</param>
/// <param name="detectsStalls">false never to report that this worker's loop has stalled.</param>
internal sealed class MembershipTable(WorkerEntry self, Func<long>? bytesSent = null, bool detectsStalls = true)
{
    private readonly FailureDetector _detector = new();
    private readonly StallDetector _stall = new();
    private readonly Dictionary<ulong, WorkerEntry> _peers = [];

    /// <summary>The missing peers without a route, as of the last <see cref="Judge"/>.</summary>
    private readonly HashSet<ulong> _withoutRoute = [];

    /// <summary>Whether no address of the token has led anywhere at the last <see cref="Judge"/>.</summary>
    private bool _isUnanswered;

    /// <summary>This worker's counts from before its last restart.</summary>
    private StepCounts _before;

    /// <summary>The counts of this process.</summary>
    private StepCounts _own;
    private readonly long _sentInOtherRuns = bytesSent?.Invoke() ?? 0;
    private long _sentBefore;
    private WorkerEntry _self = self with { Heartbeat = 1 };

    public WorkerEntry Self => _self with
    {
        Steps = _before.Steps + _own.Steps,
        Samples = _before.Samples + _own.Samples,
        Time = _before.Time + _own.Time,
        FirstStepAge = _before.FirstStepAge ?? _own.FirstStepAge,
        Upload = _before.Upload + _own.Upload,
        Processors = Processors,
    };

    /// <summary>This worker's processors. The next heartbeat tells the peers.</summary>
    public Processors Processors { get; set; }

    public bool HasStepped => _own.Steps > 0;

    public long Ticks => _detector.Ticks;

    /// <summary>The number of ticks for which a suspect peer may only be unreachable.</summary>
    public long OutageTicks { get; init; }

    public StopRequest? Stop { get; private set; }

    public SavedResult? Saved { get; private set; }

    public MainState? MainState { get; private set; }

    /// <summary>
    /// Assumes that a peer is alive for one failure timeout, so that this worker does not end the run before hearing from
    /// it.
    /// </summary>
    public void Expect(string name, int rank)
    {
        var entry = new WorkerEntry(name, rank);
        if (entry.Id == _self.Id || _peers.Count >= MembershipFormat.MaxEntries - 1)
            return;
        if (_peers.TryAdd(entry.Id, entry))
            _detector.Heard(entry.Id);
    }

    /// <summary>Takes the counts of a worker from a checkpoint.</summary>
    public void Restore(WorkerEntry saved)
    {
        if (saved.Id == _self.Id)
            CarryOver(saved);
        else if (_peers.GetValueOrDefault(saved.Id) is not { HasJoined: true })
            _peers[saved.Id] = Restarted(saved) with { Heartbeat = 0 };
    }

    /// <summary>
    /// Takes the steps of a rank from a ledger, if the membership table has lost them together with all processes that knew them.
    /// </summary>
    public void Recount(int rank, long steps, long samples)
    {
        if (rank == _self.Rank)
        {
            long earlier = Math.Max(_before.Samples, samples - _own.Samples);
            CarryOver(new WorkerEntry(_self.Name, rank)
            {
                Steps = steps - _own.Steps,
                Samples = earlier,
                Time = _before.Time,
                Upload = _before.Upload,
                FirstStepAge = _before.FirstStepAge,
            });
            return;
        }

        WorkerEntry known = _peers.Values.FirstOrDefault(peer => peer.Rank == rank) ?? new(WorkerNames.NameOf(rank), rank);
        if (steps <= known.Steps || known.Id == _self.Id)
            return;

        // A peer that was lost while this worker was offline has trained on after its last heartbeat to arrive here.
        if (!known.HasJoined)
            Restore(known with { Steps = steps, Samples = samples });
        else if (!_detector.IsAlive(known.Id))
            _peers[known.Id] = known with { Steps = steps, Samples = Math.Max(known.Samples, samples) };
    }

    /// <summary>Counts the workers of a checkpoint as just heard, so that the end of the run waits for them as in an outage.</summary>
    public void AwaitRestored()
    {
        foreach (WorkerEntry peer in _peers.Values.Where(peer => peer.IsRestored).ToArray())
        {
            _peers[peer.Id] = peer with { Heartbeat = 1 };
            _detector.Heard(peer.Id);
        }
    }

    /// <summary>Stops expecting the workers of a run that the relay has kept, unless a new process has connected.</summary>
    public void ForgetRestored(Func<ulong, bool> isConnected)
    {
        foreach (WorkerEntry peer in _peers.Values.Where(peer => peer.IsRestored && !isConnected(peer.Id)))
            Exclude(peer.Id);
    }

    public void Tick()
    {
        _detector.Tick();
        _stall.Tick(_peers.Values.Select(peer => peer.Steps).DefaultIfEmpty().Average());
        Publish(_self);
    }

    /// <summary>Decides why peers have timed out. Silence counts only while there is a route to the peer.</summary>
    /// <param name="evidenceOf">Returns what is known about a peer.</param>
    /// <param name="isUnanswered">true if the worker has a token, and no address of it leads anywhere.</param>
    public void Judge(Func<WorkerEntry, Evidence> evidenceOf, bool isUnanswered)
    {
        _isUnanswered = isUnanswered && OutageTicks > 0;
        _withoutRoute.Clear();
        foreach (WorkerEntry peer in _peers.Values.Where(IsMissing))
        {
            (bool hasHungUp, long? open) = evidenceOf(peer);
            long missing = _detector.TicksMissing(peer.Id)!.Value;

            // A peer that has exited during a long silence may have finished the run first.
            if (hasHungUp)
                _detector.Settle(peer.Id, missing < 2 * FailureDetector.Dead ? FailureCause.Exited : FailureCause.Lost);
            else if (Math.Min(open ?? 0, missing) >= OutageTicks)
                _detector.Settle(peer.Id, FailureCause.Lost);
            else if (open is null)
                _withoutRoute.Add(peer.Id);
        }
    }

    /// <summary>Returns true if a peer has been quiet for longer than usual, but may still return; otherwise, false.</summary>
    public bool MayBeInOutage(ulong id)
    {
        if (OutageTicks <= 0 || _peers.GetValueOrDefault(id) is not { } peer)
            return false;
        return StatusOf(peer) switch
        {
            MemberStatus.Alive => _detector.SilenceOf(id) > FailureDetector.Usual,
            MemberStatus.Suspect => true,
            _ => false,
        };
    }

    /// <summary>Replaces this worker's entry.</summary>
    public void Publish(WorkerEntry entry) => _self = entry with
    {
        Heartbeat = _self.Heartbeat + 1,
        BytesSent = _sentBefore + (bytesSent?.Invoke() ?? 0) - _sentInOtherRuns,
        IsStalled = detectsStalls && _stall.IsStalled,
    };

    /// <summary>Counts a step of this process, and returns their number. The next heartbeat tells the peers.</summary>
    /// <param name="samples">The samples of the step.</param>
    /// <param name="time">Its duration.</param>
    /// <param name="age">The age of the run now. It grows if a peer turns out to have started earlier.</param>
    public long CountStep(long samples, TimeSpent time, TimeSpan age)
    {
        TimeSpent allSteps = _own.Time + time;
        _own = new StepCounts(_own.Steps + 1, _own.Samples + samples, allSteps, FirstStepAge: age - allSteps.Total, _own.Upload);
        _stall.Stepped();
        return _own.Steps;
    }

    /// <summary>Counts a round of sparse gossip. The next heartbeat tells the peers.</summary>
    public UploadCounts CountUpload(UploadCounts round)
    {
        _own = _own with { Upload = _own.Upload + round };
        return _own.Upload;
    }

    /// <summary>Counts a running transfer as a sign of life, because it blocks the heartbeats on its connection.</summary>
    public void HeardDirectly(ulong peer, ulong incarnation)
    {
        if (Knows(peer, incarnation))
            _detector.Heard(peer);
    }

    /// <summary>Returns true if the membership table knows only an earlier process of a peer; otherwise, false.</summary>
    public bool HasRestarted(ulong peer, ulong incarnation) => _peers.GetValueOrDefault(peer)?.Incarnation < incarnation;

    /// <summary>Marks a peer that <see cref="HasRestarted"/> as training, before its first heartbeat arrives.</summary>
    public void MarkRestarted(ulong peer)
    {
        _peers[peer] = Restarted(_peers[peer]);
        _detector.Heard(peer);
    }

    /// <summary>Records a sign of life of an expected peer that has not reached this run yet.</summary>
    public void MarkComing(ulong peer)
    {
        if (_peers.GetValueOrDefault(peer) is { HasJoined: false })
            _detector.Heard(peer);
    }

    /// <summary>Stops waiting for a peer that trains another model or experiment, or has other terms.</summary>
    public void Exclude(ulong peer) => _detector.Forget(peer);

    /// <summary>Returns true if the membership table has an entry for this incarnation of a peer; otherwise, false.</summary>
    public bool Knows(ulong peer, ulong incarnation) => _peers.GetValueOrDefault(peer)?.Incarnation == incarnation;

    /// <summary>Returns the peers whose heartbeats arrive through others, so that they need no connection, unless they merge.</summary>
    public HashSet<ulong> RecentlyHeard() =>
    [
        .. _peers.Values
            .Where(peer => peer.HasJoined && (peer.Stage != RunStage.Saver || peer.HoldsModel))
            .Select(peer => peer.Id)
            .Where(peer => _detector.SilenceOf(peer) <= FailureDetector.Usual),
    ];

    /// <summary>
    /// Merges a peer's membership table. Returns true if it contains a change that should be forwarded immediately; otherwise, false.
    /// </summary>
    public bool Merge(MembershipMessage theirs)
    {
        bool isUrgent = Merge(theirs.Stop) | Merge(theirs.Saved) | Merge(theirs.MainState);
        foreach ((WorkerEntry entry, int silence) in theirs.Entries)
            isUrgent |= entry.Id == _self.Id ? ContinueAfter(entry) : Merge(entry, silence);
        Trim();
        return isUrgent;
    }

    /// <summary>
    /// Merges a stop request. All workers resolve a conflict in the same way. Returns true if the membership table changed.
    /// </summary>
    public bool Merge(StopRequest? stop)
    {
        if (stop is null)
            return false;
        if (Stop is not null && !stop.Precedes(Stop))
            return false;
        Stop = stop;
        return true;
    }

    /// <summary>Merges a saved result, unless a better model is known to be saved. Returns true if the membership table changed.</summary>
    public bool Merge(SavedResult? saved)
    {
        if (saved is null)
            return false;
        SavedResult? before = Saved;
        Saved = before?.Join(saved) ?? saved;
        return !ReferenceEquals(Saved, before);
    }

    /// <summary>Merges the main process's state. Returns true if the membership table changed.</summary>
    public bool Merge(MainState? state)
    {
        if (state?.Supersedes(MainState) is not true)
            return false;
        MainState = state;
        return true;
    }

    /// <summary>Returns the membership table for a heartbeat. It includes the dead, whose counts the summary needs.</summary>
    public MembershipMessage ToMessage() => new(
        [(Self, 0), .. _peers.Values.Where(peer => peer.HasJoined).Select(peer => (peer, SilenceToTell(peer.Id)))], Stop, Saved)
    {
        MainState = MainState,
    };

    public MembershipSnapshot ToSnapshot()
    {
        WorkerEntry[] peers = [.. _peers.Values.Select(WithStatus)];
        return new MembershipSnapshot(Self, peers)
        {
            WithoutRoute = WithoutRoute(peers),
            Stop = Stop,
            Saved = Saved,
            MainState = MainState,
        };
    }

    private WorkerEntry WithStatus(WorkerEntry peer)
    {
        MemberStatus status = StatusOf(peer);
        return status == peer.Status ? peer : peer with { Status = status };
    }

    private MemberStatus StatusOf(WorkerEntry peer)
    {
        if (peer.Stage == RunStage.Left)
            return MemberStatus.Left;
        if (_detector.IsAlive(peer.Id))
            return peer.HasJoined ? MemberStatus.Alive : MemberStatus.Expected;
        if (!peer.HasJoined)
            return MemberStatus.Absent;
        if (_detector.TicksMissing(peer.Id) is not { } ticksMissing)
            return _detector.CauseOf(peer.Id) == FailureCause.Lost ? MemberStatus.Lost : MemberStatus.Exited;

        // Without a route to the peer, Judge never declares it lost, so the suspicion needs a limit here.
        bool isOverdue = _withoutRoute.Contains(peer.Id) && ticksMissing >= OutageTicks;
        return isOverdue ? MemberStatus.Unreachable : MemberStatus.Suspect;
    }

    /// <summary>Returns true if a peer has timed out, and the cause is still unknown; otherwise, false.</summary>
    private bool IsMissing(WorkerEntry peer) => StatusOf(peer) is MemberStatus.Suspect or MemberStatus.Unreachable;

    private WorkerEntry[] WithoutRoute(WorkerEntry[] peers)
    {
        // A worker that has met nobody, and cannot ask, does not know whether it is alone in the run.
        if (_isUnanswered && !peers.Any(peer => peer.HasJoined))
            return peers;
        if (_withoutRoute.Count == 0)
            return [];
        return Array.FindAll(peers, peer => _withoutRoute.Contains(peer.Id) && IsMissing(peer));
    }

    private static WorkerEntry Restarted(WorkerEntry old) =>
        old with { Stage = RunStage.Training, Announced = null, Accepted = 0, HoldsModel = false, HasStoppedWaiting = false };

    /// <summary>
    /// Returns the ticks since a peer's last sign of life. For a dead peer, the same number also encodes the cause.
    /// </summary>
    private int SilenceToTell(ulong peer) => _detector.SilenceOf(peer) + (int)_detector.CauseOf(peer);

    private bool Merge(WorkerEntry entry, int silence)
    {
        // Only workers with a route to a peer can judge it, and the others take their word.
        WorkerEntry? known = _peers.GetValueOrDefault(entry.Id);
        if (silence > FailureDetector.Dead && entry.Heartbeat >= known?.Heartbeat)
            _detector.Settle(entry.Id, (FailureCause)(silence - FailureDetector.Dead));
        if (entry.Heartbeat <= (known?.Heartbeat ?? 0))
            return false;
        if (_isUnanswered && !_peers.Values.Any(peer => peer.HasJoined))
            ExpectAgain();
        _peers[entry.Id] = entry;

        if (known is null)
        {
            // An evicted entry can return by gossip. It must keep its age, or a dead worker would appear alive forever.
            _detector.Heard(entry.Id, ticksAgo: silence + 1);
            return entry.Stage != RunStage.Training && _peers.Count < MembershipFormat.MaxEntries;
        }

        if (silence < FailureDetector.Dead)
            _detector.Heard(entry.Id);
        return UrgentFieldsOf(known) != UrgentFieldsOf(entry);

        static (RunStage, uint, int, bool, bool, bool) UrgentFieldsOf(WorkerEntry one) =>
            (one.Stage, one.Accepted, one.KnownSaves, one.HoldsModel, one.HasStoppedWaiting, one.IsStalled);
    }

    /// <summary>Gives the other peers time to connect, because the first route to any of them has just opened.</summary>
    private void ExpectAgain()
    {
        foreach (WorkerEntry peer in _peers.Values.Where(peer => !peer.IsRestored))
            _detector.Heard(peer.Id);
    }

    /// <summary>After a restart, continues from the heartbeat number and the counts of the previous process.</summary>
    private bool ContinueAfter(WorkerEntry old)
    {
        if (old.Incarnation == _self.Incarnation)
            return false;
        CarryOver(old);
        bool isLargeJump = _self.Heartbeat < old.Heartbeat - FailureDetector.Timeout;
        if (old.Heartbeat >= _self.Heartbeat)
            _self = _self with { Heartbeat = old.Heartbeat + 1 };

        // Two live processes with the same name keep outbidding each other, so only a large jump is forwarded immediately.
        return isLargeJump;
    }

    private void CarryOver(WorkerEntry old)
    {
        if (old.Steps <= _before.Steps)
            return;

        // An entry that is not older than this process may already include its counts, which must not be added twice.
        if (old.Incarnation >= _self.Incarnation && _before != default)
            return;
        _before = new StepCounts(old.Steps, old.Samples, old.Time, old.FirstStepAge, old.Upload);
        _sentBefore = Math.Max(_sentBefore, old.BytesSent);
        _self = _self with { Resets = Math.Max(_self.Resets, old.Resets + 1) };
    }

    private void Trim()
    {
        int excess = _peers.Count - (MembershipFormat.MaxEntries - 1);
        if (excess <= 0)
            return;
        foreach (WorkerEntry dropped in _peers.Values.OrderBy(Importance).Take(excess).ToArray())
        {
            _peers.Remove(dropped.Id);
            _detector.Forget(dropped.Id);
        }
    }

    /// <summary>The saver matters most, then the workers that are furthest behind, then those that are next in line.</summary>
    private (bool IsSaver, bool IsLive, bool WasHeard, int EarlierStage, int LowerRank, ulong Id) Importance(WorkerEntry peer) =>
        (peer.Stage == RunStage.Saver || peer.Announced is not null, WithStatus(peer).IsLive, peer.HasJoined,
            -(int)peer.Stage, -peer.Rank, peer.Id);

    private readonly record struct StepCounts(long Steps, long Samples, TimeSpent Time, TimeSpan? FirstStepAge, UploadCounts Upload);
}
