using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Keeps the states of the peers in a final merge up to date, and finds out which peers are missing. A worker asks its neighbors in the
/// tree. If the tree stops growing, it also searches for the workers outside of it, because perhaps only this worker can reach one.
/// </summary>
/// <param name="worker">This worker.</param>
/// <param name="tree">The tree, whose peers it updates.</param>
/// <param name="deadlines">The time limits.</param>
/// <param name="number">Returns the number of the merge.</param>
internal sealed class MergePolling(Worker worker, MergeTree tree, MergeDeadlines deadlines, Func<ulong> number)
{
    private const int MaxFailures = 3, MaxNamed = 3;

    /// <summary>The pause between two requests to a peer without news.</summary>
    private static readonly TimeSpan Heartbeat = TimeSpan.FromMilliseconds(100);

    /// <summary>The time without a new member after which the search begins, and its pace while this worker waits in any case.</summary>
    private static readonly TimeSpan SearchPause = TimeSpan.FromMilliseconds(250);

    /// <summary>The time after which the log says for whom this worker waits.</summary>
    private static readonly TimeSpan UnexplainedWait = TimeSpan.FromSeconds(1);

    private TimeSpan _searchAt = worker.Now + SearchPause;
    private int _members = 1, _named;
    private bool _isSearching;

    /// <summary>The peer whose model is being fetched. The download decides when that one is missing.</summary>
    public MergePeer? Source { get; set; }

    /// <summary>Sends the requests that are due. The caller does not hold the gate.</summary>
    public void Poll()
    {
        MergePeer[] due;
        lock (worker.Gate)
        {
            IEnumerable<MergePeer> watched = tree.Awaited.Where(peer => peer.IsPreferred || peer.State is not null).Concat(tree.Neighbors);
            IEnumerable<MergePeer> changed = tree.Peers.Where(peer => peer is { HasNews: true, IsBeingAsked: false });
            IEnumerable<MergePeer> doubted = tree.Peers.Where(peer => peer is { HasFailedFetch: true, State: not null });
            due = [.. changed.Union(watched.Concat(doubted).Where(IsDue)).Union(Search())];
            foreach (MergePeer peer in due)
                (peer.IsBeingAsked, peer.HasNews) = (true, false);

            // The wait for a peer that does not answer ends by itself, so it is no stall.
            if (tree.Awaited.Concat(tree.Neighbors).Any(peer => !peer.WasMissing && (peer.State is null || peer.Failures > 0)))
                deadlines.Progressed();
        }

        foreach (MergePeer peer in due)
            _ = AskAsync(peer);
    }

    /// <summary>Notes a request of a peer, which gets this worker's present state. The caller holds the gate.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="revision">The revision of the peer's own state.</param>
    public void Requested(MergePeer peer, ulong revision)
    {
        if (peer.IsMissing)
            tree.PeerChanged();
        peer.Returns();
        peer.HasNews |= peer.State?.Revision != revision && tree.State.Stage != MergeStage.Over;
        (peer.Told, peer.HasSeenEnd) = (tree.State.Revision, tree.State.Stage == MergeStage.Over);
    }

    /// <summary>Goes on without a peer for the rest of the merge.</summary>
    public void Exclude(MergePeer peer)
    {
        lock (worker.Gate)
        {
            peer.Exclude();
            tree.PeerChanged();
        }
    }

    private bool IsDue(MergePeer peer) =>
        peer is { IsBeingAsked: false, IsMissing: false }
        && (!(worker.Now < peer.AskedAt + Heartbeat) || (peer is { State: not null, Failures: 0 } && peer.Told != tree.State.Revision));

    /// <summary>Returns the next workers outside of the tree to ask: the longest unasked, and first those with a connection.</summary>
    private IEnumerable<MergePeer> Search()
    {
        if (!_isSearching && tree.State.Members.Count > _members)
            (_members, _searchAt) = (tree.State.Members.Count, worker.Now + SearchPause);
        if (worker.Now < _searchAt)
            return [];

        // While a peer is known to train, the search is in no hurry.
        bool isSlow = worker.Now < deadlines.TrainersUntil && tree.Awaited.Any(peer => peer.IsTraining);
        (_isSearching, _searchAt) = (true, worker.Now + (isSlow ? SearchPause : TimeSpan.Zero));
        int room = Connections.MaxConnecting - tree.Awaited.Count(peer => peer is { IsBeingAsked: true, IsPreferred: false });
        return tree.Awaited
            .Where(peer => peer is { IsPreferred: false, State: null } && IsDue(peer))
            .OrderBy(peer => peer.AskedAt)
            .ThenByDescending(peer => worker.Connections.IsConnected(peer.Id))
            .Take(isSlow ? Math.Min(room, 1) : room);
    }

    private async Task AskAsync(MergePeer peer)
    {
        TimeSpan asked = worker.Now;
        Response response;
        try
        {
            response = worker.Record(peer.Id) is { } record
                ? await worker.Client.AskAsync(record, Request(peer)).ConfigureAwait(false)
                : new(new(FailureKind.Leaving, "the peer was removed"));
        }
        catch (Exception e)
        {
            response = new(worker.Unexpected(e));
        }

        using IncomingPayload? body = response.Body;
        MergeState? state = body is null ? null : MergeState.TryDecode(response.Header, body.AsSpan());
        lock (worker.Gate)
        {
            (peer.IsBeingAsked, peer.AskedAt) = (false, worker.Now);
            if (peer.IsExcluded)
                return;
            if (state is not null && !tree.HasTooManyUnknown(state))
                Answered(peer, state, response.Header, asked);
            else
                NotAnswered(peer, response.IsSuccess ? new(FailureKind.Protocol, "the state is invalid") : response.Failure);
        }

        TellWait(peer);
    }

    private MessageHeader Request(MergePeer peer)
    {
        lock (worker.Gate)
        {
            peer.Told = tree.State.Revision;
            return worker.Message(MessageType.MergeRequest, peer.Id) with
            {
                Sequence = number(),
                Flags = (uint)Math.Max(0, Math.Ceiling((deadlines.TrainersUntil - worker.Now).TotalMilliseconds)),
                Revision = peer.Told,
            };
        }
    }

    private void Answered(MergePeer peer, MergeState state, in MessageHeader header, TimeSpan asked)
    {
        if (header.AgeMicroseconds < asked.TotalMicroseconds)
            deadlines.Progressed(asked - TimeSpan.FromMicroseconds((long)header.AgeMicroseconds));
        if (peer.State?.IsSameAs(state) is not true)
            tree.PeerChanged();
        peer.Returns();
        (peer.State, peer.Incarnation, peer.AnsweredAt, peer.Failures) = (state, header.Incarnation, worker.Now, 0);

        // It has nothing to merge, or has given up on this worker.
        if (state is { Stage: MergeStage.Over, Sequence: 0 })
            Exclude(peer);
    }

    private void NotAnswered(MergePeer peer, in Failure failure)
    {
        peer.IsTraining = failure.Kind is FailureKind.NotReady or FailureKind.Busy;
        peer.Failures += peer.IsTraining ? 0 : 1;

        // A peer that trains again has left the merge.
        if (peer.IsTraining ? peer.AnsweredAt is not null || worker.Now >= deadlines.TrainersUntil : IsGone(peer, failure))
        {
            peer.GoesMissing();
            tree.PeerChanged();
        }
    }

    private bool IsGone(MergePeer peer, in Failure failure)
    {
        if (worker.Peers.Record(peer.Id) is not { Left: false } record || failure.Kind == FailureKind.Leaving)
            return true;

        // An address that has never worked needs no second try.
        bool keepsFailing = peer.Failures >= MaxFailures || record is { HasAccepted: false, IsUnreachable: true };
        return keepsFailing && peer != Source && !deadlines.MayStillCome(record)
            && !deadlines.MayComeBack(record, peer.AnsweredAt, failure);
    }

    /// <summary>Says once for whom the trainer waits, and for how long at most.</summary>
    private void TellWait(MergePeer peer)
    {
        TimeSpan left;
        lock (worker.Gate)
        {
            left = deadlines.TrainersUntil - worker.Now;

            // Workers behind routers never reach each other.
            bool isExpected = peer.IsTraining || worker.Discovery is null || worker.Peers.Record(peer.Id) is { Incarnation: > 0 };
            bool isAwaited = peer is { AnsweredAt: null, IsMissing: false } && isExpected && tree.Awaited.Contains(peer);
            if (!isAwaited || peer.IsNamed || _named == MaxNamed || left <= TimeSpan.Zero || worker.Now < deadlines.Began + UnexplainedWait)
                return;
            (peer.IsNamed, _named) = (true, _named + 1);
        }

        string why = peer.IsTraining ? "is still training" : "cannot be reached";
        worker.Log.Visible.MergeWaits(peer.Name, why, Math.Ceiling(left.TotalSeconds));
    }
}
