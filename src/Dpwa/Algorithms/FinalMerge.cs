using System.Numerics;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// The final merge: all workers end with the mean of all workers' last parameters. Ordered by their names, they form
/// blocks of 1, 2, 4 … workers. The first worker of a block fetches the mean of the next block of the same size, until
/// the first of all has the mean of all workers. Then each worker fetches that mean from the worker that fetched its
/// own. So a worker fetches at most ⌈log2 N⌉ times. If a worker is missing, the next one of its block replaces it.
/// </summary>
/// <remarks>
/// Before that, the workers go up and down the same blocks without fetching, to learn that all have ended their training. The trainer has
/// published its last parameters before the merge, and takes over the shared state after it.
/// </remarks>
internal sealed class FinalMerge(Worker worker)
{
    private const int MaxFailures = 3;

    /// <summary>The pause between two requests to a worker that is in the merge and will be ready soon.</summary>
    private static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10);

    /// <summary>The time after this worker's start during which its peers may still be starting.</summary>
    private static readonly TimeSpan TimeToStart = TimeSpan.FromSeconds(5);

    /// <summary>The same in a later training of the process: a peer may still save or evaluate the last model.</summary>
    private static readonly TimeSpan TimeBetweenTrainings = TimeSpan.FromMinutes(1);

    /// <summary>The pause between two requests to a worker that is still training, or cannot be reached.</summary>
    private static readonly TimeSpan LongPause = TimeSpan.FromMilliseconds(50);

    /// <summary>The time after which the log says for whom this worker waits.</summary>
    private static readonly TimeSpan UnexplainedWait = TimeSpan.FromSeconds(1);

    private Member[] _order = [];
    private int _place;
    private MergeMembers _mean = MergeMembers.Of(worker.Id);
    private TimeSpan _began;
    private TimeSpan _trainersUntil;

    /// <summary>The end of the merge if no long transfer makes progress, and its end in any case.</summary>
    private TimeSpan _end, _latestEnd;

    /// <summary>The last time at which a fragment has crossed between any two workers, as far as this one knows.</summary>
    private TimeSpan? _progressedAt;
    private bool _relays;
    private volatile bool _isActive;

    /// <summary>The number of the merge, by which its workers recognize each other.</summary>
    public ulong Number { get; private set; }

    /// <summary>true until this worker has its result; otherwise, false.</summary>
    public bool IsActive => _isActive;

    /// <summary>Whether this worker still averages with peers that train, so that they do not forget what it has learned.</summary>
    public bool IsRelaying => _relays && Stage < MergeStage.Leading;

    /// <summary>Whether this worker has computed the mean of all, because it is the first of those that have come.</summary>
    public bool IsFirst { get; private set; }

    /// <summary>Whether others had merged before this worker came, so that one of them saves their mean.</summary>
    public bool HasComeLate { get; private set; }

    /// <summary>The stage that this worker has reached.</summary>
    private MergeStage Stage { get; set; }

    /// <summary>The sequence number of the snapshot with its current mean.</summary>
    private ulong Sequence { get; set; }

    /// <summary>The number of other workers that the mean includes.</summary>
    public int Merged => _mean.Included.Count(id => id != worker.Id);

    /// <summary>The workers that it does not include.</summary>
    public IEnumerable<string> Missing =>
        worker.PeerIds().Append(worker.Id).Where(id => !_mean.Included.Contains(id)).Select(worker.NameOf);

    /// <summary>The workers that the mean leaves out as outliers.</summary>
    public IEnumerable<string> Outliers => _mean.Outliers.Select(worker.NameOf);

    private bool IsOver
    {
        get
        {
            lock (worker.Gate)
                return worker.Now >= _latestEnd || (worker.Now >= _end && !(worker.Now < _progressedAt + 2 * worker.Deadline));
        }
    }

    /// <summary>Begins the merge.</summary>
    /// <param name="number">The number after that of this worker's last merge.</param>
    /// <param name="wait">How long this worker waits for workers that are still training.</param>
    /// <param name="hasModel">false if it has nothing to merge, so that the others go on without it.</param>
    /// <param name="relays">true to accept exchanges while it waits for them.</param>
    public void Begin(ulong number, TimeSpan wait, bool hasModel, bool relays)
    {
        // The shorter name comes first, so that w2 is before w10.
        IEnumerable<Member> members = worker.PeerIds().Append(worker.Id).Select(id => new Member(id, worker.NameOf(id)));
        _order = [.. members.OrderBy(member => member.Name.Length).ThenBy(member => member.Name, StringComparer.Ordinal)];
        _place = Array.FindIndex(_order, m => m.Id == worker.Id);
        (Number, _relays) = (number, relays);

        // Up and down the blocks, with one transfer after the other in each direction.
        int transfers = 2 * BitOperations.Log2((uint)(2 * _order.Length - 1));
        _began = worker.Now;
        (_trainersUntil, _end) = (_began + wait, _began + wait + transfers * worker.Deadline);
        _latestEnd = _end + transfers * Watchdog.SlowestTransfer(worker.Layout!.Range(withOptimizerState: false).Length, worker.Options);
        _isActive = hasModel && !worker.IsClosing;
        if (_isActive)
            _ = RunAsync();
        else
            Leave();
    }

    /// <summary>Ends the merge of a worker that shuts down. Peers go on without it.</summary>
    public void Leave()
    {
        lock (worker.Gate)
            (Stage, Sequence, _mean, _latestEnd) = (MergeStage.Over, 0, MergeMembers.Of(worker.Id), TimeSpan.Zero);
        _isActive = false;
    }

    /// <summary>Notes that a fragment of a model has crossed at a time.</summary>
    public void Progressed(TimeSpan time)
    {
        lock (worker.Gate)
            _progressedAt = _progressedAt > time ? _progressedAt : time;
    }

    /// <summary>Handles the request of a peer in its merge.</summary>
    /// <returns>true if this worker is in the same merge; false if it is training.</returns>
    public bool TryJoin(in MessageHeader request)
    {
        // It has left this merge, and may be training again.
        if (Stage == MergeStage.Over && Sequence == 0 && request.Sequence == Number)
            return true;
        if (!worker.IsFinal || Stage == MergeStage.None)
            return false;

        // A restarted worker counts its merges from 1 again. A worker that already has its mean joins the peer's merge
        // later.
        if (request.Sequence > Number && Stage < MergeStage.Merged)
            Number = request.Sequence;
        if (request.Sequence != Number)
            return false;

        // The peer waits for this worker, so this worker must not wait longer for others than the peer does.
        TimeSpan theirs = worker.Now + TimeSpan.FromMilliseconds(request.Flags);
        if (theirs < _trainersUntil)
            _trainersUntil = theirs;
        return true;
    }

    /// <summary>Says which stage this worker has reached, which snapshot has its mean, and the ids of the workers in that.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        MessageHeader answer = worker.Message(MessageType.MergeState, link.Peer);
        MergeMembers mean;
        lock (worker.Gate)
        {
            ulong age = worker.Now - _progressedAt is { } time ? (ulong)time.TotalMicroseconds + 1 : 0;
            (answer, mean) = (answer with { Flags = (uint)Stage, Sequence = Sequence, AgeMicroseconds = age }, _mean);
        }

        return link.AnswerAsync(answer, mean.Encode());
    }

    private async Task RunAsync()
    {
        try
        {
            await MergeAsync().ConfigureAwait(false);
        }
        catch (Exception e)
        {
            // The trainer waits for the end.
            worker.Unexpected(e);
            Leave();
        }

        worker.Changed?.Invoke();
    }

    private async ValueTask MergeAsync()
    {
        await EndExchangesAsync(() => worker.Exchange.IsAsking).ConfigureAwait(false);
        await GreetAsync().ConfigureAwait(false);
        await GatherAsync().ConfigureAwait(false);
        lock (worker.Gate)
            _relays = false;
        await EndExchangesAsync(() => !worker.Exchange.IsIdle).ConfigureAwait(false);
        if (worker.IsClosing)
            return;

        // From now on, only the merge changes the state.
        worker.Replica!.BeginMerge();

        // This worker leads its block until a worker before it fetches the block's mean.
        lock (worker.Gate)
            (Stage, Sequence) = (MergeStage.Leading, worker.Newest!.Sequence);
        int size = 1;
        while (size < _order.Length && !await MergeWithNeighborAsync(size).ConfigureAwait(false))
            size *= 2;

        // It has the mean of all workers. It stays until all others have it too, because they may need it if another
        // worker fails.
        (Stage, _trainersUntil, IsFirst) = (MergeStage.Merged, worker.Now, size >= _order.Length);
        for (int half = size / 2; half > 0; half /= 2)
        {
            if (IsBefore(half))
                await FetchNeighborMeanAsync(half, MergeStage.Settled).ConfigureAwait(false);
        }

        Stage = MergeStage.Settled;
        if (size < _order.Length)
            await FetchNeighborMeanAsync(size, MergeStage.Over).ConfigureAwait(false);
        Stage = MergeStage.Over;
        _isActive = false;
    }

    /// <summary>
    /// Connects to the peers that have said goodbye: one may have been restarted, and has learned something that must not be lost. And to
    /// those that will ask this worker, which would take it for dead if they cannot connect to it.
    /// </summary>
    private async ValueTask GreetAsync()
    {
        PeerRecord[] peers;
        lock (worker.Gate)
            peers = IsOver ? [] : [.. worker.Peers.Left.Union(LaterNeighbors().Where(peer => worker.Connections.Find(peer) is null))];
        foreach (PeerRecord[] some in peers.Chunk(Connections.MaxConnecting))
        {
            foreach (PeerRecord peer in some)
                _ = worker.Exchange.ConnectAsync(peer);
            await WhileAsync(() => worker.Exchange.IsAsking).ConfigureAwait(false);
            if (IsOver || worker.Now >= _trainersUntil)
                return;
        }
    }

    /// <summary>Returns the first workers of the neighbor blocks that this one meets after the first, if nobody is missing.</summary>
    private IEnumerable<PeerRecord> LaterNeighbors()
    {
        for (int size = 2; size < _order.Length && _place % size == 0; size *= 2)
        {
            if ((_place ^ size) < _order.Length && worker.Peers.Record(_order[_place ^ size].Id) is { } peer)
                yield return peer;
        }
    }

    /// <summary>A running exchange must first end on both sides, but a slow peer must not keep the trainer waiting.</summary>
    private async ValueTask EndExchangesAsync(Func<bool> isRunning)
    {
        await WhileAsync(() => isRunning() && worker.Now < _trainersUntil).ConfigureAwait(false);
        if (isRunning())
            worker.Connections.AbortBusy();
        await WhileAsync(isRunning).ConfigureAwait(false);
    }

    private async ValueTask WhileAsync(Func<bool> holds)
    {
        while (holds() && !IsOver)
            await worker.PauseAsync(ShortPause).ConfigureAwait(false);
    }

    /// <summary>Waits until all workers have ended their training, or are missing.</summary>
    private async ValueTask GatherAsync()
    {
        for (int size = 1; size < _order.Length && !IsOver; size *= 2)
        {
            Stage = IsBefore(size) ? MergeStage.Gathering : MergeStage.Gathered;
            MergeStage awaited = IsBefore(size) ? MergeStage.Gathered : MergeStage.Leading;
            if (await FetchNeighborMeanAsync(size, awaited).ConfigureAwait(false) && !IsBefore(size))
                return;
        }
    }

    /// <summary>Merges this worker's block with the neighbor block of the same size.</summary>
    /// <returns>true if the neighbor leads and has provided the mean of all workers; false if this worker leads both
    /// blocks.</returns>
    private async ValueTask<bool> MergeWithNeighborAsync(int size)
    {
        if (IsBefore(size))
        {
            await FetchNeighborMeanAsync(size, MergeStage.Ready).ConfigureAwait(false);
            return false;
        }

        Stage = MergeStage.Ready;
        bool isLed = await FetchNeighborMeanAsync(size, MergeStage.Merged).ConfigureAwait(false);
        Stage = MergeStage.Leading;
        return isLed;
    }

    /// <summary>Whether this worker's block of a size comes before its neighbor.</summary>
    private bool IsBefore(int size) => (_place & size) == 0;

    /// <summary>
    /// Waits until the first worker of the neighbor block has reached a stage, and fetches its mean if that stage has one. If that
    /// worker is missing, the next one replaces it.
    /// </summary>
    /// <returns>true if there was such a worker; false if the whole block is missing.</returns>
    private async ValueTask<bool> FetchNeighborMeanAsync(int size, MergeStage stage)
    {
        int first = (_place & -size) ^ size;
        for (int place = first; place < Math.Min(first + size, _order.Length); place++)
        {
            Member peer = _order[place];
            while (!peer.IsMissing && !IsOver)
            {
                Response response = await AskAsync(peer).ConfigureAwait(false);
                bool isAway = response.Failure.Kind is FailureKind.NotReady or FailureKind.Leaving;
                if (!response.IsSuccess && !peer.HasCome && !peer.IsMissing)
                    TellWait(peer, response.Failure);
                if (response.IsSuccess && peer is { Stage: MergeStage.Over, Sequence: 0 })
                {
                    // It has nothing to merge.
                    peer.IsMissing = true;
                    break;
                }

                if (response.IsSuccess && peer.Stage >= stage)
                {
                    HasComeLate |= stage == MergeStage.Gathered && peer.Stage >= MergeStage.Merged;
                    if (stage < MergeStage.Ready || await TakeAsync(peer).ConfigureAwait(false))
                        return true;
                }
                else if (response.IsSuccess)
                {
                    peer.Failures = 0;
                }
                else if (isAway && peer.HasCome && stage >= MergeStage.Settled)
                {
                    // It has left the merge, as workers do once all of them have the mean.
                    return true;
                }
                else if (isAway)
                {
                    peer.IsMissing = peer.HasCome || response.Failure.Kind == FailureKind.Leaving || worker.Now >= _trainersUntil;
                }

                if (!peer.IsMissing)
                    await worker.PauseAsync(isAway || peer.Failures >= MaxFailures ? LongPause : ShortPause).ConfigureAwait(false);
            }
        }

        return false;
    }

    /// <summary>Asks a peer which stage of the merge it has reached.</summary>
    private async ValueTask<Response> AskAsync(Member peer)
    {
        if (worker.Record(peer.Id) is not { Left: false } record)
            return new(new(FailureKind.Leaving, "the peer has shut down"));
        TimeSpan left = _trainersUntil > worker.Now ? _trainersUntil - worker.Now : TimeSpan.Zero;
        MessageHeader request = worker.Message(MessageType.MergeRequest, peer.Id) with
        {
            Sequence = Number,
            Flags = (uint)left.TotalMilliseconds,
        };
        TimeSpan asked = worker.Now;
        Response response = await worker.Client.AskAsync(record, request).ConfigureAwait(false);
        if (!response.IsSuccess)
        {
            Failed(peer, response.Failure);
            return response;
        }

        peer.Answered(response, worker.Now);
        if (response.Header.AgeMicroseconds is > 0 and < long.MaxValue / 100)
            Progressed(asked - TimeSpan.FromMicroseconds((long)response.Header.AgeMicroseconds));
        return response;
    }

    /// <summary>
    /// Fetches a peer's mean if it includes new workers. If some workers are in both means, which happens only after a
    /// failure, the mean of more workers replaces the other.
    /// </summary>
    /// <returns>true if this succeeded or was not needed; otherwise, false.</returns>
    private async ValueTask<bool> TakeAsync(Member peer)
    {
        bool overlaps = peer.Mean.Overlaps(_mean);
        if (overlaps && peer.Mean.Count <= _mean.Count)
            return true;
        if (worker.Record(peer.Id) is not { Left: false } record)
            return false;
        var download = new Download(worker, record, "for the final merge")
        {
            Sequence = peer.Sequence,
            IsWanted = () => !IsOver,
            Progressed = () => Progressed(worker.Now),
        };
        Response response = await download.RunAsync().ConfigureAwait(false);
        if (!response.IsSuccess)
        {
            // A peer that is not ready has published its next mean meanwhile.
            Failed(peer, response.Failure);
            return false;
        }

        peer.Failures = 0;

        // Readers may hold every snapshot. Try again until one is free.
        using IncomingPayload theirs = response.Body!;
        while (!TryCommit(theirs, response.Header, peer.Mean) && !IsOver)
            await worker.PauseAsync(ShortPause).ConfigureAwait(false);
        return true;
    }

    /// <summary>Merges a peer's mean into this worker's, unless one is an outlier. Returns false if that is not possible now.</summary>
    private bool TryCommit(IncomingPayload payload, in MessageHeader theirs, MergeMembers mean)
    {
        if (worker.Newest is not { } own)
            return false;
        ModelVersion before = own.Version;
        bool overlaps = mean.Overlaps(_mean);

        // A worker that came too late to exchange takes over the mean of the others.
        ExchangeAction action = overlaps ? ExchangeAction.Adopt : Takeover.DecideInMerge(before, theirs.Version, worker.Options);
        double share = (double)mean.Included.Count / (mean.Included.Count + _mean.Included.Count);
        var plan = new ExchangePlan(ExchangeAction.Merge, payload.Range)
        {
            Factor = action == ExchangeAction.Average ? share : action == ExchangeAction.Adopt ? 1 : 0,
        };

        // A jump speaks only against this worker's own model, not against a mean with others or a model that has replaced it. All workers
        // must end alike, so a mean on which several have agreed is not judged again by each one's own history.
        Encounter encounter = worker.EncounterWith(theirs, [.. mean.Included]);
        encounter = encounter with
        {
            HasJumped = encounter.HasJumped && _mean.Included.Count == 1 && _mean.Included.Contains(worker.Id),
            IsAgreed = overlaps && mean.Included.Count > 1,
            Majority = mean.Included.Count - _mean.Included.Count,
        };
        CommitResult result = worker.Replica!.Commit(plan, payload, theirs, own, encounter);
        if (result.Outcome == CommitOutcome.Unwritable || worker.Newest is not { } merged)
            return false;
        lock (worker.Gate)
            (_mean, Sequence) = (_mean.With(mean, result.Outcome), merged.Sequence);
        Report(result, overlaps ? ExchangeAction.Merge : action, before, theirs, mean);
        return true;
    }

    private void Report(in CommitResult result, ExchangeAction action, in ModelVersion own, in MessageHeader theirs, MergeMembers mean)
    {
        string names = string.Join(", ", mean.Included.Select(worker.NameOf).Order(StringComparer.Ordinal));
        if (result.IsApplied && own.Loads != theirs.Version.Loads)
            worker.Log.Visible.Once("merged load")?.MergeMixesLoaded(own.IsLoadedAfter(theirs.Version) ? worker.Name : names);
        if (result.Outcome == CommitOutcome.Rejected)
            worker.Log.Visible.MergeRejects(names, DecisionLog.Times(result.TimesUsual));
        else if (result.Outcome == CommitOutcome.AppliedToOutlier)
            worker.Log.Visible.MergeReplacesOutlier(worker.Name, names, DecisionLog.Times(result.TimesUsual));
        else if (action == ExchangeAction.Donate && theirs.Clock >= Takeover.FewSteps)
            worker.Log.Visible.WorkDiscarded(names, theirs.Version.Work, worker.Name, own.Work);
        else if (action != ExchangeAction.Merge)
            worker.Decisions.Met(action, own, theirs);
    }

    /// <summary>Says once for whom the trainer waits, and for how long at most.</summary>
    private void TellWait(Member peer, in Failure failure)
    {
        TimeSpan left = _trainersUntil - worker.Now;
        if (peer.IsNamed || left <= TimeSpan.Zero || worker.Now < _began + UnexplainedWait || failure.Kind == FailureKind.Leaving)
            return;
        peer.IsNamed = true;
        string why = failure.Kind is FailureKind.NotReady or FailureKind.Busy ? "is still training" : "cannot be reached";
        worker.Log.Visible.MergeWaits(peer.Name, why, Math.Ceiling(left.TotalSeconds));
    }

    /// <summary>
    /// Whether a peer that does not answer may still come. In a run of seconds, one worker may finish before another has started. And
    /// a worker to which nobody can connect opens a connection itself, once it has noticed that the old one is dead and has drawn this
    /// worker as its peer. If it stays silent for longer than that takes, it is dead.
    /// </summary>
    private bool MayStillCome(Member peer)
    {
        TimeSpan timeout = worker.Options.Timeout;
        return worker.Now < _trainersUntil && worker.Record(peer.Id) switch
        {
            { Incarnation: > 0, HasAccepted: true } => false,
            { Incarnation: > 0 } met => worker.Now < SilentSince(met) + TimeToStart + timeout + TimeToDraw(met),
            _ => worker.Now < (worker.Lineage.Number == 0 ? TimeToStart : TimeBetweenTrainings) || worker.Now < _began + 2 * timeout,
        };

        TimeSpan SilentSince(PeerRecord met) => met.HeardAt > _began ? met.HeardAt : _began;
        TimeSpan TimeToDraw(PeerRecord met) => 3 * _order.Length * met.Estimate.Step.GetValueOrDefault();
    }

    private void Failed(Member peer, in Failure failure)
    {
        bool isNormal = failure.Kind is FailureKind.NotReady or FailureKind.Busy;
        if (!isNormal && ++peer.Failures >= MaxFailures)
            peer.IsMissing = !MayStillCome(peer) && !MayComeBack(peer);
    }

    /// <summary>
    /// Whether a peer that was in the merge may only be cut off for a moment. One that nobody can connect to must notice that itself.
    /// </summary>
    private bool MayComeBack(Member peer) =>
        worker.Record(peer.Id) is { } record
        && worker.Now < peer.AnsweredAt + Download.Patience(worker, record) + (record.HasAccepted ? 0 : 4) * worker.Options.Timeout;

    private sealed class Member(ulong id, string name)
    {
        public ulong Id => id;

        public string Name => name;

        /// <summary>Whether the log has said that this worker waits for it.</summary>
        public bool IsNamed { get; set; }

        public bool HasCome => AnsweredAt is not null;

        /// <summary>The time of its last answer in this merge.</summary>
        public TimeSpan? AnsweredAt { get; private set; }

        /// <summary>Whether the worker has shut down, is unreachable or did not finish in time.</summary>
        public bool IsMissing { get; set; }

        /// <summary>The number of failures since the worker last made progress.</summary>
        public int Failures { get; set; }

        /// <summary>The stage in its last answer.</summary>
        public MergeStage Stage { get; private set; }

        /// <summary>The sequence number of its snapshot in its last answer.</summary>
        public ulong Sequence { get; private set; }

        /// <summary>The workers that the snapshot includes.</summary>
        public MergeMembers Mean { get; private set; } = MergeMembers.Of(id);

        public void Answered(in Response response, TimeSpan now)
        {
            using IPayload ids = response.Body!;
            (AnsweredAt, Stage, Sequence) = (now, (MergeStage)response.Header.Flags, response.Header.Sequence);
            Mean = MergeMembers.Decode(ids.AsSpan());
        }
    }
}
