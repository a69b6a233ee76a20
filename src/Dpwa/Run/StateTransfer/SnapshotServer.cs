using Dpwa.Execution;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.StateTransfer;

/// <summary>Answers fetches: sends the newest snapshot, or the one that a request names, whole or as a fragment.</summary>
/// <param name="context">This worker.</param>
/// <param name="replica">The shared state.</param>
/// <param name="clock">Its history.</param>
/// <param name="hashes">Its hashes.</param>
internal sealed class SnapshotServer(WorkerContext context, Replica replica, ReplicaClock clock, PieceHashes hashes)
{
    private readonly Lock _lock = new();

    /// <summary>The numbers of the snapshots that are being sent, one for each receiver.</summary>
    private readonly List<ulong> _serving = [];

    /// <summary>The number of versions that are sent at a time. Slow receivers must not hold the memory that exchanges need.</summary>
    public int MaxVersions { get; set; } = 2;

    public PinnedSnapshots Pinned { get; } = new(context);

    /// <summary>The lease of the final weights, if they differ from the newest snapshot; otherwise, null.</summary>
    public Snapshot? Returned
    {
        get;
        set
        {
            lock (_lock)
            {
                field?.Dispose();
                field = value;
            }
        }
    }

    public async ValueTask AnswerAsync(ICall call, FetchRequest request)
    {
        using Snapshot? snapshot = TryBegin(call.Message.Sender, request, out RefusalReason reason);
        if (snapshot is null)
        {
            call.Refuse(reason);
            return;
        }

        try
        {
            // This worker keeps training during a long copy. Without a common lineage, the peer would then have to copy the
            // model again.
            if (request is { Purpose: FetchPurpose.Copy, Sequence: 0 } && call.Record is not null && clock.Version.Lineage == 0)
                clock.JoinLineage(lineage: 0, call.Message.Incarnation);
            ByteRange range = request.RangeIn(replica.Layout)!.Value;
            bool isAnchor = snapshot.IsAnchor;
            ModelInfo info = isAnchor ? clock.Info with { Sequence = snapshot.Sequence } : clock.InfoOf(snapshot, context.Now);
            if (info.Version.Lineage == 0)
                info = info with { Version = info.Version with { Lineage = clock.Version.Lineage } };
            var message = new SnapshotMessage(info, isAnchor ? clock.AnchorLedger() : snapshot.Ledger);
            if (request.WantsHashes)
            {
                await call.AnswerAsync(message, hashes.Encode(snapshot, range)).ConfigureAwait(false);
                return;
            }

            call.Answer(message, range.Length);
            await call.Transfer.CopyAsync(snapshot, incoming: null, range, snapshot.Sequence).ConfigureAwait(false);
        }
        finally
        {
            lock (_lock)
                _serving.Remove(snapshot.Sequence);
        }
    }

    private Snapshot? TryBegin(ulong peer, in FetchRequest request, out RefusalReason reason)
    {
        using Snapshot? newest = replica.LeaseNewest(), pinned = Pinned.Lease(request.Sequence);
        lock (_lock)
        {
            Snapshot? wanted = request.Sequence == 0 || request.Sequence == newest?.Sequence ? newest
                : request.Sequence == Returned?.Sequence ? Returned
                : pinned;
            bool isSeries = request.Fragment != default;

            // An anchor is sent with the current version, which no longer describes one that has been replaced.
            reason = wanted is null || (wanted.IsAnchor && wanted != newest) ? RefusalReason.NotReady
                : request.RangeIn(replica.Layout) is null ? RefusalReason.Unsupported
                : !MayServe(peer, wanted.Sequence) || (isSeries && !Pinned.TryKeep(peer, wanted)) ? RefusalReason.Busy
                : RefusalReason.None;
            if (reason != RefusalReason.None)
                return null;
            _serving.Add(wanted!.Sequence);
            return wanted.Lease();
        }
    }

    /// <summary>
    /// Returns true if another download may start. Unknown clients get only half of the slots, so that they cannot block
    /// peers.
    /// </summary>
    private bool MayServe(ulong sender, ulong snapshot) =>
        _serving.Count < context.Options.MaxServes / (context.Peers.Find(sender) is null ? 2.0 : 1)
        && (_serving.Count < MaxVersions || _serving.Contains(snapshot) || _serving.Distinct().Count() < MaxVersions);
}
