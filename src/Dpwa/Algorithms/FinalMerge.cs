using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// The final merge: all workers end with the mean of all workers' last parameters. They form a spanning tree of the connections that work
/// (<see cref="MergeTree"/>). Each worker averages with the means of its children, until the root has the mean of all. Then each fetches
/// that from its parent. If the tree changes meanwhile, the workers above the change begin again.
/// </summary>
/// <remarks>The trainer has published its last parameters before the merge, and takes over the shared state after it.</remarks>
internal sealed class FinalMerge
{
    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(10), RetryPause = TimeSpan.FromMilliseconds(50);

    private readonly Worker _worker;
    private readonly MergeTree _tree;
    private readonly MergeDeadlines _deadlines;
    private readonly MergePolling _polling;
    private readonly MergeMean _mean;
    private readonly TimeSpan _wait;

    /// <summary>The children whose means are in this worker's, with the workers of each.</summary>
    private readonly Dictionary<MergePeer, IReadOnlySet<ulong>> _averaged = [];
    private MergeStage _stage;
    private bool _relays, _hasLeft;
    private volatile bool _isActive;

    /// <param name="worker">This worker.</param>
    /// <param name="number">The number after that of its last merge.</param>
    /// <param name="wait">How long it waits for workers that are still training.</param>
    /// <param name="relays">true to accept exchanges meanwhile.</param>
    public FinalMerge(Worker worker, ulong number, TimeSpan wait, bool relays)
    {
        (_worker, Number, _wait, _relays) = (worker, number, wait, relays);
        (_tree, _deadlines, _mean) = (new(worker.Name, worker.Peers.Names), new(worker, wait), new(worker));
        _polling = new(worker, _tree, _deadlines, () => Number);
    }

    /// <summary>The number of the merge, by which its workers recognize each other.</summary>
    public ulong Number { get; private set; }

    /// <summary>true until this worker has its result; otherwise, false.</summary>
    public bool IsActive => _isActive;

    /// <summary>Whether this worker still averages with peers that train, so that they do not forget what it has learned.</summary>
    public bool IsRelaying => _relays && !_hasLeft;

    /// <summary>Whether no other worker saves this one's result: it is the first of those that have merged, or it was cut off.</summary>
    public bool IsFirst { get; private set; }

    /// <summary>The name of the first worker of this worker's tree.</summary>
    public string Root => _tree.State.Root;

    /// <summary>Whether others had merged before this worker came, so that one of them saves their mean.</summary>
    public bool HasComeLate { get; private set; }

    /// <summary>The peer whose wait for workers that train was much shorter than this worker's; null if there is none.</summary>
    public string? WaitShortenedBy { get; private set; }

    /// <summary>The number of other workers that the mean includes.</summary>
    public int Merged => _mean.Members.Included.Count(id => id != _worker.Id);

    /// <summary>The workers that it does not include.</summary>
    public IEnumerable<string> Missing => _worker.PeerIds().Append(_worker.Id).Except(_mean.Members.Included).Select(_worker.NameOf);

    /// <summary>The workers that the mean leaves out as outliers.</summary>
    public IEnumerable<string> Outliers => _mean.Outliers.Select(_worker.NameOf);

    private bool MustEnd => _hasLeft || _worker.IsClosing || _worker.Now >= _deadlines.End;

    /// <summary>Whether another worker has ended this merge. No peer can take that from the first worker in the mean.</summary>
    private bool HasHeardOfEnd =>
        !_tree.IsFirstInMean
        && _tree.Peers.Any(peer => peer.State is { Stage: MergeStage.Over } theirs && theirs.Mean.IsSameAs(_mean.Members));

    /// <summary>Begins the merge.</summary>
    /// <param name="hasModel">false if this worker has nothing to merge, so that the others go on without it.</param>
    public void Begin(bool hasModel)
    {
        _isActive = hasModel && !_worker.IsClosing;
        if (_isActive)
            _ = RunAsync();
        else
            Leave();
    }

    /// <summary>Ends the merge of a worker that shuts down. Peers go on without it.</summary>
    public void Leave()
    {
        lock (_worker.Gate)
            _hasLeft = true;
        _isActive = false;
    }

    /// <summary>Notes that a peer fetches a part of this worker's mean.</summary>
    public void Served()
    {
        _deadlines.Progressed();
        lock (_worker.Gate)
        {
            if (_stage == MergeStage.Averaging)
                _tree.Contributed();
        }
    }

    /// <summary>Answers a peer's request with this worker's state, unless the two are not in the same merge.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        MergeState? state;
        MessageHeader answer = _worker.Message(MessageType.MergeState, link.Peer);
        lock (_worker.Gate)
        {
            state = StateFor(_tree.PeerOf(link.Peer, _worker.NameOf(link.Peer)), link.Theirs);
            answer = answer with { AgeMicroseconds = (ulong)_deadlines.SinceProgress.TotalMicroseconds };
        }

        if (state is not null)
            return link.AnswerAsync(answer with { Flags = (uint)state.Stage, Sequence = state.Sequence }, state.Encode());
        link.Refuse(RefusalReason.NotReady);
        return default;
    }

    /// <summary>Notes a peer's request, and returns the state for it; null if the two are not in the same merge.</summary>
    private MergeState? StateFor(MergePeer peer, in MessageHeader request)
    {
        // This worker may be training again.
        if ((_hasLeft || peer.IsExcluded) && request.Sequence == Number)
            return MergeState.Of(_worker.Name) with { Stage = MergeStage.Over };
        if (!_worker.IsFinal || _stage == MergeStage.None || peer.IsExcluded)
            return null;

        // A restarted worker counts its merges from 1 again. A worker that already has its mean joins the peer's merge later.
        if (request.Sequence > Number && _stage < MergeStage.Merged)
            Number = request.Sequence;
        if (request.Sequence != Number)
            return null;

        // The peer waits for this worker, so this worker must not wait longer for others than the peer does.
        if (_deadlines.WaitAtMost(TimeSpan.FromMilliseconds(request.Flags)) > _wait / 2 && _stage == MergeStage.Waiting)
            WaitShortenedBy = peer.Name;
        _polling.Requested(peer, request.Revision);
        return _tree.State;
    }

    private async Task RunAsync()
    {
        try
        {
            await WaitForTrainersAsync().ConfigureAwait(false);
            await AverageAsync().ConfigureAwait(false);
            await SpreadAsync().ConfigureAwait(false);
        }
        catch (Exception e)
        {
            // The trainer waits for the end.
            _worker.Unexpected(e);
            Leave();
        }

        _isActive = false;
        _worker.Changed?.Invoke();
    }

    /// <summary>Waits until all workers have ended their training or are missing, and then ends this worker's exchanges.</summary>
    private async ValueTask WaitForTrainersAsync()
    {
        await EndExchangesAsync(() => _worker.Exchange.IsUnderWay).ConfigureAwait(false);
        Enter(MergeStage.Waiting);
        await UntilAsync(() => _tree.Parent is { } parent ? parent.State!.Stage > MergeStage.Waiting : _tree.State.IsComplete)
            .ConfigureAwait(false);
        lock (_worker.Gate)
            (_relays, WaitShortenedBy) = (false, _worker.Now < _deadlines.TrainersUntil ? null : WaitShortenedBy);
        await EndExchangesAsync(() => _worker.Method!.IsAnswering).ConfigureAwait(false);
    }

    /// <summary>Averages with the means of the children, until this worker is the root and has all, or a peer has the final mean.</summary>
    private async ValueTask AverageAsync()
    {
        if (_worker.IsClosing)
            return;
        _mean.Begin();
        Enter(MergeStage.Averaging);
        while (_stage == MergeStage.Averaging && !MustEnd)
            await Decide(NextStep)().ConfigureAwait(false);
        _mean.End();
        foreach (MergePeer peer in Decide(() => _tree.Overdue.Where(peer => !_mean.Members.All.Contains(peer.Id)).ToArray()))
            _worker.Log.Visible.MergeGivesUp(peer.Name);
    }

    /// <summary>Stays until all workers have the final mean, because they may need this one's if another worker fails.</summary>
    private async ValueTask SpreadAsync()
    {
        lock (_worker.Gate)
            _deadlines.WaitAtMost(TimeSpan.Zero);
        while (!MustEnd && !Decide(() => HasHeardOfEnd || _tree is { Parent: null, State.IsComplete: true }))
        {
            // After failures, two parts of the tree may have a final mean each.
            if (Decide(() => BestFinalMean(_tree.Neighbors)) is { } source)
                await AdoptAsync(source).ConfigureAwait(false);
            else
                await TickAsync().ConfigureAwait(false);
        }

        IsFirst = Decide(() => !HasHeardOfEnd && (_tree.Parent is null || _stage < MergeStage.Merged));
        Enter(MergeStage.Over);
        TimeSpan end = _worker.Now + _worker.Options.Timeout;
        await UntilAsync(() => _worker.Now >= end || _tree.Children.All(child => child.HasSeenEnd)).ConfigureAwait(false);
    }

    private Func<ValueTask> NextStep()
    {
        // A root may also find a final mean whose tree has lost it.
        if (BestFinalMean(_tree.Parent is null ? _tree.Peers : _tree.Neighbors) is { } final)
            return () => AdoptAsync(final);
        if (_averaged.Any(child => !_tree.Children.Contains(child.Key) || !child.Key.State!.Subtree.SetEquals(child.Value)))
            return RestartAsync;
        if (Source.Of(_tree.Children.FirstOrDefault(CanAverageWith)) is { } ready)
            return () => AverageWithAsync(ready);
        return _tree is { Parent: null, State: { IsComplete: true, IsReady: true } } ? FinishAsync : TickAsync;
    }

    private bool CanAverageWith(MergePeer child) =>
        child is { Failures: 0, State.IsReady: true } && !child.State.Mean.Overlaps(_mean.Members) && !_tree.ClaimsSibling(child);

    /// <summary>Returns the peer whose final mean should replace this worker's mean, or null.</summary>
    private Source? BestFinalMean(IEnumerable<MergePeer> peers) => Source.Of(peers
        .Where(peer => peer.State is { HasFinalMean: true } && !_tree.IsApart(peer))
        .Where(peer => _stage < MergeStage.Merged || IsBetter(peer.State!.Mean, winsTie: peer == _tree.Parent))
        .MaxBy(peer => peer.State!.Mean.Included.Count));

    private bool IsBetter(MergeMembers theirs, bool winsTie) =>
        !theirs.IsSameAs(_mean.Members) && theirs.Included.Count + (winsTie ? 1 : 0) > _mean.Members.Included.Count;

    private async ValueTask AverageWithAsync(Source child)
    {
        if (await TakeAsync(child, isAgreed: false).ConfigureAwait(false) is not null)
            _averaged[child.Peer] = child.State.Mean.All;
    }

    /// <summary>Begins again with this worker's own model, because the mean includes workers that are no longer below it.</summary>
    private ValueTask RestartAsync()
    {
        if (_mean.TryRestart())
            _averaged.Clear();
        return TickAsync();
    }

    /// <summary>Makes the root's mean the final one. If other workers have merged before, their mean joins it first.</summary>
    private async ValueTask FinishAsync()
    {
        if (Decide(() => Source.Of(_tree.Peers.Where(HasMergedEarlier).MaxBy(peer => peer.State!.Mean.Included.Count))) is { } earlier)
        {
            if (await TakeAsync(earlier, isAgreed: false).ConfigureAwait(false) is not { } outcome)
                return;
            HasComeLate = outcome != CommitOutcome.Rejected;
        }

        Enter(MergeStage.Merged);
    }

    /// <summary>A restarted worker is in both means. The earlier one then replaces this one, unless that would lose more workers.</summary>
    private bool HasMergedEarlier(MergePeer peer) =>
        peer.State is { HasFinalMean: true, Mean: var theirs }
        && (!theirs.Overlaps(_mean.Members) || theirs.Included.Except(_mean.Members.All).Count() >= _mean.Members.Included.Count);

    private async ValueTask AdoptAsync(Source source)
    {
        if (await TakeAsync(source, isAgreed: true).ConfigureAwait(false) is not { } outcome)
            return;
        if (outcome == CommitOutcome.Rejected)
            _polling.Exclude(source.Peer);
        else
            Enter(MergeStage.Merged);
    }

    /// <summary>Fetches a peer's mean and commits it. Returns null if it has not arrived.</summary>
    private async ValueTask<CommitOutcome?> TakeAsync(Source source, bool isAgreed)
    {
        (MergePeer peer, MergeState state, ulong incarnation) = source;
        if (Decide(() => peer.Failures > 0) || _worker.Record(peer.Id) is not { } record)
        {
            await TickAsync().ConfigureAwait(false);
            return null;
        }

        Response response = await FetchAsync(peer, record, state.Sequence).ConfigureAwait(false);
        using IncomingPayload? theirs = response.Body;

        // A restarted peer numbers its snapshots from 1 again.
        if (theirs is null || response.Header.Incarnation != incarnation)
        {
            await FetchFailedAsync(peer).ConfigureAwait(false);
            return null;
        }

        using IDisposable work = _deadlines.Work();
        CommitOutcome outcome = _mean.Commit(theirs, response.Header, state.Mean, isAgreed);
        return outcome == CommitOutcome.Stale ? null : outcome;
    }

    /// <summary>Downloads a snapshot, and keeps in touch with the other peers meanwhile.</summary>
    private async ValueTask<Response> FetchAsync(MergePeer peer, PeerRecord record, ulong sequence)
    {
        var download = new Download(_worker, record, "for the final merge")
        {
            Sequence = sequence,
            IsWanted = () => !MustEnd,
            Progressed = _deadlines.Progressed,
        };

        // One fragment may take long. But a peer that has failed before must show its progress.
        using IDisposable? work = peer.HasFailedFetch ? null : _deadlines.Work();
        _polling.Source = peer;
        Task<Response> running = download.RunAsync().AsTask();
        while (!running.IsCompleted)
            await TickAsync().ConfigureAwait(false);
        _polling.Source = null;
        return await running.ConfigureAwait(false);
    }

    private async ValueTask FetchFailedAsync(MergePeer peer)
    {
        peer.HasFailedFetch = true;
        if (Decide(() => _deadlines.Stall > _deadlines.StallUnit))
            GiveUp(peer);
        TimeSpan retryAt = _worker.Now + RetryPause;
        await UntilAsync(() => _worker.Now >= retryAt).ConfigureAwait(false);
    }

    /// <summary>A running exchange must first end on both sides, but a slow peer must not keep the trainer waiting.</summary>
    private async ValueTask EndExchangesAsync(Func<bool> isRunning)
    {
        using IDisposable work = _deadlines.Work();
        await UntilAsync(() => !isRunning() || _worker.Now >= _deadlines.TrainersUntil).ConfigureAwait(false);
        if (Decide(isRunning))
            _worker.Connections.AbortBusy();
        await UntilAsync(() => !isRunning()).ConfigureAwait(false);
    }

    private async ValueTask UntilAsync(Func<bool> holds)
    {
        while (!MustEnd && !Decide(holds))
            await TickAsync().ConfigureAwait(false);
    }

    /// <summary>Tells and asks the peers, and waits a moment.</summary>
    private ValueTask TickAsync()
    {
        if (Decide(FindStalling) is { } stalling)
            GiveUp(stalling);
        if (_stage != MergeStage.None)
            _polling.Poll();
        return _worker.PauseAsync(Tick);
    }

    private MergePeer? FindStalling()
    {
        double stall = _deadlines.Stall / _deadlines.StallUnit;
        if (stall <= 1 || _polling.Source is not null || _stage is MergeStage.None or MergeStage.Over)
            return null;
        _tree.StopAwaiting();
        return _tree.FindStalling(stall);
    }

    private void GiveUp(MergePeer peer)
    {
        _worker.Log.Visible.MergeGivesUp(peer.Name);
        lock (_worker.Gate)
            _tree.Avoid(peer);
        _polling.Exclude(peer);
    }

    private void Enter(MergeStage stage)
    {
        lock (_worker.Gate)
        {
            _stage = stage;
            UpdateTree();
        }
    }

    /// <summary>Evaluates something under the gate, with the tree as the last answers have left it.</summary>
    private T Decide<T>(Func<T> decision)
    {
        lock (_worker.Gate)
        {
            UpdateTree();
            return decision();
        }
    }

    private void UpdateTree()
    {
        MergeState before = _tree.State;
        _tree.Update(_stage, _mean.Sequence, _mean.Members);
        MergeState after = _tree.State;
        if (after.Revision == before.Revision)
            return;

        // Another path to the same root does not help if that is the one that stalls.
        if (after.Root != before.Root || !after.IsSameAs(before with { Path = after.Path }))
            _deadlines.Changed();
    }

    /// <summary>A peer's mean, as it was when this worker chose it. The next answer may change the peer's state at any time.</summary>
    private sealed record Source(MergePeer Peer, MergeState State, ulong Incarnation)
    {
        public static Source? Of(MergePeer? peer) => peer is null ? null : new(peer, peer.State!, peer.Incarnation);
    }
}
