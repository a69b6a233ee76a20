using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Membership;

/// <summary>Gossips the <see cref="RunRecord"/>, and rejects peers that belong to a different run.</summary>
/// <remarks>
/// In each tick, the record is sent to a few connected peers, which reply with theirs. Important changes are sent to all of
/// them immediately. A heartbeat is not a request, so it never collides with an exchange.
/// </remarks>
internal sealed class Heartbeats
{
    /// <summary>The number of ticks per timeout, and the number of connections that get a heartbeat in each tick.</summary>
    private const int TicksPerTimeout = 5, Fanout = 2;

    /// <summary>
    /// In a larger cluster without a plan, nothing depends on the record before the end, so it is not gossiped until then.
    /// </summary>
    private const int ManyWorkers = 32;

    /// <summary>The pause after sending an important change, per entry of the record, so that a burst of changes is batched.</summary>
    private static readonly TimeSpan PausePerEntry = TimeSpan.FromMilliseconds(1);

    /// <summary>The share of a link of known speed that passing on the changes of other workers may take.</summary>
    private const double MaxShareOfLink = 0.02;

    private readonly Lock _lock = new();
    private readonly RpcEndpoint _endpoint;
    private readonly HeartbeatTargets _targets;
    private readonly Alarm _alarm;
    private readonly int _rank;
    private readonly string _host;
    private RunRecord _record;
    private RecordView? _view;
    private RunId _id;
    private RunTerms _terms;
    private TimeSpan _createdAt;
    private PeerList? _expected;
    private bool _isStarted, _isClosed, _awaitsSilent;
    private (MethodVote Vote, bool IsFixed) _method;

    /// <summary>Requests to the next heartbeat: to send the record to all peers at once, and to dial them without a back-off.</summary>
    private bool _hasUrgentChange, _mustRedial;

    /// <summary>The speed of this worker's link at the end of a run; 0 if it is not known. See <see cref="Pace"/>.</summary>
    private double _bytesPerSecond;

    /// <summary>While paced: whether this worker's own entry has changed, and when the changes of others are passed on.</summary>
    private (bool HasOwnChange, TimeSpan? ForwardsAt) _paced;

    /// <summary>The last heartbeat of the previous run, for peers that are still waiting for that run to end.</summary>
    private (RunId Run, byte[] Message)? _previousRun;

    /// <param name="endpoint">This worker.</param>
    /// <param name="rank">Its rank.</param>
    /// <param name="number">The number of the run in this process, from 1.</param>
    /// <param name="isReturning">true if the worker has been restarted.</param>
    /// <param name="host">The name of its machine.</param>
    public Heartbeats(RpcEndpoint endpoint, int rank, byte number, bool isReturning, string host)
    {
        _host = string.Concat(host.Where(char.IsAscii).Take(RecordFormat.MaxHost));
        _endpoint = endpoint;
        _rank = rank;
        _alarm = new(endpoint);
        _targets = new(endpoint, Announce);
        _record = NewRecord();
        _id = NewId(number) with { Standing = isReturning ? RunStanding.Returning : RunStanding.Drawn };
    }

    /// <summary>Occurs on any thread when the record has changed.</summary>
    public event Action? Changed;

    /// <summary>The record as it is now.</summary>
    public RecordView View
    {
        get
        {
            lock (_lock)
                return _view ??= _record.ToView(_awaitsSilent);
        }
    }

    public RunId Id
    {
        get
        {
            lock (_lock)
                return _id;
        }
    }

    /// <summary>The time since the first worker of the run was started, without the time between a checkpoint and its resume.</summary>
    public TimeSpan Age
    {
        get
        {
            lock (_lock)
                return _endpoint.Now - _record.BeganAt;
        }
    }

    /// <summary>The <see cref="Age"/> that belongs to a checkpoint.</summary>
    public TimeSpan AgeAtLastStep { get; private set; }

    /// <summary>The number of live workers, including this one. Without heartbeats, all configured ones count.</summary>
    public int LiveWorkers => Volatile.Read(ref _isStarted) ? View.Live.Length + 1 : _endpoint.Peers.WorkerCount;

    /// <summary>The number of workers that are known to train, including this one. Without heartbeats, all configured ones count.</summary>
    public int Trainers => Volatile.Read(ref _isStarted) ? View.Trainers : _endpoint.Peers.WorkerCount;

    /// <summary>Whether peers need not wait for a tick to count this worker in <see cref="Trainers"/>.</summary>
    public bool AnnouncesFirstStep { get; set; }

    /// <summary>The time from one tick to the next.</summary>
    public TimeSpan Interval => _endpoint.Options.Timeout / TicksPerTimeout;

    /// <inheritdoc cref="IRelays.EndedBy"/>
    public string? EndedByAtRelay => _endpoint.Dialer.Relays?.EndedBy;

    /// <summary>The fingerprint of the model's layout; 0 until that is known.</summary>
    public ulong Fingerprint { get; set; }

    /// <summary>Returns true if this machine's launcher has started a worker that has neither joined nor exited yet.</summary>
    public Func<string, bool> IsStarting { get; init; } = static _ => false;

    /// <summary>The stamp of this worker's messages, without its step.</summary>
    public RunStamp Stamp
    {
        get
        {
            lock (_lock)
                return new(_id, _terms, Fingerprint, _method.Vote);
        }
    }

    /// <summary>Starts to gossip, unless the cluster is large.</summary>
    public void StartIfSmall()
    {
        if (_endpoint.Peers.WorkerCount <= ManyWorkers)
            Start();
    }

    /// <summary>Sets whether the <see cref="View"/> counts silent peers as live, so that an outage does not split the run.</summary>
    public void AwaitSilent(bool awaits)
    {
        lock (_lock)
        {
            _awaitsSilent = awaits;
            _view = null;
        }
    }

    /// <summary>
    /// Keeps the record from filling a slow link at the end of this run, when every worker changes its entry several times. This worker's
    /// own changes then go out alone and at once, also to the main worker, and those of others are batched.
    /// </summary>
    public void Pace(double bytesPerSecond)
    {
        lock (_lock)
            _bytesPerSecond = bytesPerSecond;
        if (View.Live.MinBy(peer => peer.Rank) is { } main && main.Rank < _rank && _targets.Open().All(link => link.Peer != main.Id)
            && _endpoint.Peers.Record(main.Id) is { IsUnreachable: false } peer)
            _endpoint.RunInBackground(() => _endpoint.Connections.TryOpenAsync(peer).AsTask());
    }

    /// <inheritdoc cref="RunRecord.MayBeInOutage"/>
    public bool MayBeInOutage(ulong peer)
    {
        lock (_lock)
            return _record.MayBeInOutage(peer);
    }

    /// <summary>Counts a vote for the run's method, until this worker has fixed its own.</summary>
    public void Count(MethodVote vote, bool isFinal = false)
    {
        lock (_lock)
            _method = isFinal || (!_method.IsFixed && vote.Value > _method.Vote.Value) ? (vote, isFinal) : _method;
    }

    /// <summary>Sets the terms of the program's plan.</summary>
    public void Declare(in RunTerms terms, long ownSamples)
    {
        lock (_lock)
            _terms = terms;
        Publish(self => self with { OwnSamples = ownSamples });
    }

    /// <summary>Adds the time before this worker was created to the <see cref="Age"/>, unless a peer has already told it.</summary>
    public void Backdate(TimeSpan time)
    {
        lock (_lock)
            BeginBy(_createdAt -= time);
    }

    /// <summary>Returns the part of the record that belongs in a checkpoint.</summary>
    public RecordMessage Counts()
    {
        IEnumerable<WorkerEntry> trained = ViewWithCounts().All.Where(entry => entry.Steps > 0).Take(RecordFormat.MaxEntries);
        return new([.. trained.Select(entry => (CountsOf(entry), 0))], null, null) { Age = AgeAtLastStep };
    }

    /// <summary>Takes the number of a later run of the program, which a checkpoint has resumed.</summary>
    public void SkipTo(byte number)
    {
        lock (_lock)
            _id = _id with { Number = number };
    }

    /// <summary>Continues the run of a checkpoint, also in place of an older one.</summary>
    public void Resume(uint id, TimeSpan age)
    {
        Backdate(age - AgeAtLastStep);
        AgeAtLastStep = age;
        lock (_lock)
            _id = id == 0 ? _id : _id with { Value = id, Standing = RunStanding.Restored };
    }

    /// <summary>Adds what the description of a run knows about its workers and its checkpoints.</summary>
    public void Restore(RecordMessage saved) => Edit(record =>
    {
        foreach ((WorkerEntry entry, _) in saved.Entries)
            record.Restore(entry);
        record.Merge(saved.Writer);
    });

    /// <inheritdoc cref="RunRecord.Recount"/>
    public void Recount(int rank, long steps, long samples) => Edit(record => record.Recount(rank, steps, samples));

    /// <inheritdoc cref="RunRecord.AwaitRestored"/>
    public void AwaitRestored() => Edit(record => record.AwaitRestored());

    /// <inheritdoc cref="RunRecord.ForgetRestored"/>
    public void ForgetRestored() => Edit(record => record.ForgetRestored(_endpoint.IsConnected));

    /// <summary>Counts a step of this worker.</summary>
    public void CountStep(long samples, TimeSpan duration)
    {
        bool isFirst;
        lock (_lock)
        {
            isFirst = _record.CountStep(samples, duration) == 1 && _isStarted;
            AgeAtLastStep = Age;
        }

        if (isFirst && AnnouncesFirstStep)
            Publish(static self => self with { Heartbeat = self.Heartbeat + 1 });
    }

    /// <summary>
    /// Returns the record with this worker's current step counts. <see cref="View"/> includes them only after the next
    /// tick.
    /// </summary>
    public RecordView ViewWithCounts()
    {
        lock (_lock)
            return _view = _record.ToView(_awaitsSilent);
    }

    /// <summary>Changes this worker's entry, and tells the peers if it differs.</summary>
    public void Publish(Func<WorkerEntry, WorkerEntry> change) => Update(record =>
    {
        WorkerEntry before = record.Self, after = change(before);
        if (after == before || _isClosed)
            return false;
        _mustRedial |= before.Stage == RunStage.Training && after.Stage != RunStage.Training;
        record.Publish(after);
        _id = after.Accepted != 0 ? _id with { Standing = RunStanding.Ended } : _id;
        return true;
    });

    public void Publish(StopRequest stop) => Update(record => record.Merge(stop));

    public void Publish(SavedResult saved) => Update(record => record.Merge(saved));

    public void Publish(WriterState state) => Update(record => record.Merge(state with { Revision = record.Writer?.Revision + 1 ?? 0 }));

    /// <summary>Leaves the run permanently, and returns the encoded record for the goodbye message.</summary>
    public byte[] Close()
    {
        lock (_lock)
        {
            _isClosed = true;
            return Leave();
        }
    }

    /// <summary>Leaves a run that has ended, and begins the next one of this process.</summary>
    public void BeginNextRun()
    {
        byte[] last;
        lock (_lock)
        {
            if (_isClosed)
                return;
            last = _endpoint.Encode(new RawMessage(MessageType.HeartbeatReply, Leave()), to: 0);
            _previousRun = (_id, last);
            _id = NewId(_id.NextNumber);
            _terms = default;
            _record = NewRecord();
            _view = null;
            _bytesPerSecond = 0;
            ExpectPeers();
        }

        foreach (Link link in _targets.Open())
            link.SendHeartbeat(last, expectsReply: false);
    }

    /// <summary>
    /// Returns the reason to reject the sender of a link's last message, or null if it belongs to this run. In that case, the run IDs
    /// are merged.
    /// </summary>
    public RefusalReason? Admit(Link link)
    {
        Envelope message = link.Message.Envelope;
        var theirs = RunStamp.Of(link);
        lock (_lock)
        {
            RunId? id = _id.Meet(theirs.Run, _record.Knows(message.Sender, message.Incarnation));
            RefusalReason? refusal = id is null ? RefusalReason.OtherRun : Stamp.ConflictWith(theirs);
            if (refusal is null)
            {
                _id = id!.Value;
                if (_isStarted && _record.TryMarkRestarted(message.Sender, message.Incarnation))
                    _view = null;
            }

            // Wait for a peer that is still in the previous trial of a sweep. Otherwise, it would never catch up with this
            // worker.
            if (theirs.Run.Value != 0 && theirs.Run.NextNumber == _id.Number && message.Type != MessageType.Goodbye)
                _record.MarkComing(message.Sender);
            if (refusal is RefusalReason.OtherModel or RefusalReason.OtherTerms)
            {
                _record.Exclude(message.Sender);
                _view = null;
            }

            return refusal;
        }
    }

    /// <summary>
    /// Merges the record in the heartbeat or goodbye that has just arrived on a link, and replies if the peer expects it.
    /// </summary>
    /// <exception cref="TransportException">The record is invalid.</exception>
    public void Received(Link link)
    {
        RefusalReason? refusal;
        RunRecord record;

        // The training thread may start the next run at any time, and this message must not be merged into that run's
        // record.
        lock (_lock)
        {
            refusal = Admit(link);
            record = _record;
        }

        if (refusal is null && !link.Message.Fields.Rest.IsEmpty)
        {
            RecordMessage theirs = RecordFormat.TryDecode(link.Message.Fields.Rest)
                ?? throw new TransportException(new(FailureKind.Protocol, $"{link.PeerName} sent an invalid heartbeat"));
            Start();
            lock (_lock)
            {
                _hasUrgentChange |= record.Merge(theirs);
                if (record == _record)
                    BeginBy(_endpoint.Now - theirs.Age);
                _view = null;
            }
        }

        if (record.Saved is not null)
            Publish(self => self with { KnownSaves = _record.Saved?.Saves.Length ?? 0 });
        if (refusal is not null)
            Report(link, refusal.Value);
        if (link.Message.Type == MessageType.Heartbeat)
        {
            byte[] reply = refusal is null ? Encode(MessageType.HeartbeatReply) : ReplyToOtherRun(RunStamp.Of(link));
            link.SendHeartbeat(reply, expectsReply: false);
        }

        if (Volatile.Read(ref _hasUrgentChange))
            _alarm.Ring();
        Changed?.Invoke();
    }

    /// <summary>Waits until the record is no longer the given one, or for a tick. Shutting down ends the wait too.</summary>
    public async Task WhenChangedAsync(RecordView seen)
    {
        var alarm = new Alarm(_endpoint);
        Changed += alarm.Ring;
        await alarm.WaitAsync(ReferenceEquals(View, seen) && !_endpoint.IsClosing ? Interval : TimeSpan.Zero).ConfigureAwait(false);
        Changed -= alarm.Ring;
    }

    /// <summary>Wakes the heartbeat loop and all who wait for the record, because the worker shuts down.</summary>
    public void Wake() => (_alarm.Ring + Changed)();

    private WorkerEntry CountsOf(WorkerEntry entry) => new(entry.Name, entry.Rank)
    {
        Ranks = entry.Ranks,
        Host = entry.Host,
        Steps = entry.Steps,
        Samples = entry.Samples,
        TrainingTime = entry.TrainingTime,
        OwnSamples = entry.OwnSamples,
        BytesSent = entry.BytesSent,

        // Each resume counts a reset, but a process without a step has nothing more to lose, nor has one that is in this model.
        Resets = entry.Resets - ((entry.Id == _endpoint.Id && !_record.HasStepped) || IsMerged(entry) ? 1 : 0),
    };

    private bool IsMerged(WorkerEntry entry) => View.Self is { HoldsModel: true, Announced.Shares: var shares }
        && shares.TryGetValue(entry.Id, out FinalShare share) && share.Contribution == Contribution.Merged;

    private void BeginBy(TimeSpan time) => _record.BeganAt = time < _record.BeganAt ? time : _record.BeganAt;

    private byte[] Leave()
    {
        _record.Publish(_record.Self with { Stage = RunStage.Left });
        _view = null;
        return _isStarted ? RecordFormat.Encode(_record.ToMessage()) : [];
    }

    private void Start()
    {
        lock (_lock)
        {
            if (_isStarted)
                return;
            _isStarted = true;
            ExpectPeers();
        }

        _endpoint.RunInBackground(RunAsync);
    }

    private async Task RunAsync()
    {
        for (TimeSpan nextTick = _endpoint.Now + Interval; !_endpoint.IsClosing;)
        {
            TimeSpan due = _paced.ForwardsAt < nextTick ? _paced.ForwardsAt.Value : nextTick;
            await _alarm.WaitAsync(due - _endpoint.Now).ConfigureAwait(false);
            bool isTick = _endpoint.Now >= nextTick;
            if (isTick)
                nextTick = _endpoint.Now + Interval;
            if (!_endpoint.IsClosing && Beat(isTick) is var sent and > 0)
                await _endpoint.PauseAsync(sent * PausePerEntry).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Sends the heartbeats that are due. Returns the number of entries if they carried an important change; otherwise, 0.
    /// </summary>
    private int Beat(bool isTick)
    {
        Link[] links = _targets.Open();
        WorkerEntry[] starting = StartingPeers();
        byte[] message;
        byte[]? ownChange;
        int entries;
        HashSet<ulong> heard;
        long tick;
        bool isUrgent, mustRedial;
        lock (_lock)
        {
            bool wasStalled = _record.Self.IsStalled;
            if (isTick)
                _record.Tick();
            _hasUrgentChange |= _record.Self.IsStalled != wasStalled;
            ExpectNewPeers();
            foreach (WorkerEntry peer in starting)
                _record.MarkComing(peer.Id);
            foreach (Link link in links.Where(link => link.IsTransferring))
                _record.HeardDirectly(link.Peer, link.Record?.Incarnation ?? 0);
            _record.Judge(EvidenceOf, IsUnanswered());
            RecordMessage record = _record.ToMessage();
            _view = null;
            isUrgent = TakeUrgentChange(record, links.Length);
            ownChange = _paced.HasOwnChange ? Encode(MessageType.HeartbeatReply, record with { Entries = [record.Entries[0]] }) : null;
            _paced.HasOwnChange = false;
            mustRedial = _mustRedial;
            _mustRedial = false;
            message = links.Length > 0 && (isUrgent || isTick) ? Encode(MessageType.Heartbeat, record) : [];
            tick = _record.Ticks;
            heard = _record.RecentlyHeard();
            entries = record.Entries.Count;
        }

        int fanout = _bytesPerSecond > 0 ? 1 : Fanout;
        Link[] due = isUrgent ? links : isTick ? _targets.Next(links, fanout, quietSince: _endpoint.Now - Interval / 2) : [];
        foreach (Link link in due)
            link.SendHeartbeat(message, expectsReply: true);
        foreach (Link link in ownChange is null ? [] : links.Except(due))
            link.SendHeartbeat(ownChange!, expectsReply: false);
        if (mustRedial)
            _targets.RetryAll();
        _targets.Dial(tick, heard, needsAny: links.Length < Fanout);
        Changed?.Invoke();
        return isUrgent ? entries : 0;
    }

    /// <summary>The end of a run waits for these peers. They would otherwise repeat a short training, or miss the next one.</summary>
    private WorkerEntry[] StartingPeers() => View is { Self.Stage: RunStage.Finished } record
        ? [.. record.All.Where(peer => peer.Heartbeat == 0 && IsStarting(peer.Name))]
        : [];

    /// <summary>Returns true if the record has changes that are now due for all connections.</summary>
    private bool TakeUrgentChange(RecordMessage record, int links)
    {
        if (_hasUrgentChange && _bytesPerSecond > 0 && _paced.ForwardsAt is null)
        {
            double seconds = RecordFormat.Encode(record).Length * links / _bytesPerSecond;
            _paced.ForwardsAt = _endpoint.Now + TimeSpan.FromSeconds(seconds / MaxShareOfLink);
        }

        if (!_hasUrgentChange || _endpoint.Now < _paced.ForwardsAt)
            return false;
        _hasUrgentChange = false;
        _paced.ForwardsAt = null;
        return true;
    }

    private Evidence EvidenceOf(WorkerEntry entry)
    {
        PeerRecord? peer = _endpoint.Peers.Record(entry.Id);
        IRelays? relays = _endpoint.Dialer.Relays;
        TimeSpan now = _endpoint.Now;

        // A peer also closes connections that it no longer needs, so an earlier end means nothing.
        TimeSpan recently = now - (FailureDetector.Dead + FailureDetector.Usual) * Interval;
        bool isDirect = peer is { WasMetDirectly: true } && peer.Incarnation >= entry.Incarnation;
        return new(
            HasHungUp: peer is null || peer.HungUpAt > recently || relays?.EndedBy is not null,
            OpenTicks: isDirect ? long.MaxValue : (long?)((now - relays?.ReachableSince) / Interval));
    }

    /// <summary>A relay counts only after the time that its workers need to meet.</summary>
    private bool IsUnanswered() =>
        _endpoint.Dialer.Relays is { HasMetWorker: false } relays
        && !(_endpoint.Now - relays.ReachableSince > FailureDetector.Dead * Interval);

    /// <summary>Sends the record on a connection that has just been opened.</summary>
    private void Announce(Link link) => link.SendHeartbeat(Encode(MessageType.Heartbeat), expectsReply: true);

    private byte[] ReplyToOtherRun(in RunStamp theirs)
    {
        lock (_lock)
        {
            if (_previousRun is var (run, last) && run.Meet(theirs.Run, isKnown: false) is not null)
                return last;
        }

        // The stamp is enough for the peer to see why it was rejected.
        return _endpoint.Encode(new RawMessage(MessageType.HeartbeatReply), to: 0);
    }

    /// <summary>Encodes the record under the lock, so that it is of the same run as the stamp.</summary>
    private byte[] Encode(MessageType type, RecordMessage? record = null)
    {
        lock (_lock)
            return _endpoint.Encode(new RawMessage(type, RecordFormat.Encode((record ?? _record.ToMessage()) with { Age = Age })), to: 0);
    }

    /// <summary>Logs a rejected peer. A peer with a different model is reported elsewhere, with the tensor that differs.</summary>
    private void Report(Link link, RefusalReason refusal)
    {
        Failure failure = MessageChecks.OfRefusal(link, refusal);
        if (refusal != RefusalReason.OtherModel && !failure.IsNormal)
            _endpoint.Log.Visible.Once("other run", failure.Text)?.PeerIsInOtherRun(failure.Sentence);
    }

    private void Edit(Action<RunRecord> change)
    {
        lock (_lock)
        {
            change(_record);
            _view = null;
        }
    }

    private void Update(Func<RunRecord, bool> change)
    {
        lock (_lock)
        {
            if (!change(_record))
                return;
            _hasUrgentChange = true;
            _view = null;
            _paced.HasOwnChange |= _bytesPerSecond > 0;
            ExpectNewPeers();
        }

        Start();
        _alarm.Ring();
        Changed?.Invoke();
    }

    /// <summary>Assumes that newly discovered peers are alive. Otherwise, a short run could end without waiting for them.</summary>
    private void ExpectNewPeers()
    {
        if (_isStarted && _endpoint.Peers.List != _expected)
            ExpectPeers();
    }

    private void ExpectPeers()
    {
        _expected = _endpoint.Peers.List;
        foreach ((int rank, string name) in _expected.Names.Take(RecordFormat.MaxEntries).Index())
            _record.Expect(name, rank);
        _view = null;
    }

    private RunRecord NewRecord() => new(
        new(_endpoint.Name, _rank) { Incarnation = _endpoint.Incarnation, Ranks = _endpoint.Options.Ranks, Host = _host },
        () => _endpoint.Upload.Bytes,
        _endpoint.Options.Policies.StallDetection)
    {
        BeganAt = _createdAt = _endpoint.Now,
        OutageTicks = (long)Math.Ceiling(_endpoint.Options.OutageTimeout / Interval),
    };

    private RunId NewId(byte number) => new(_endpoint.Nonce(number) | 1, number, RunStanding.Drawn);
}
