using Dpwa.Execution;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>Answers fetches: sends the newest snapshot, or the one that a request names, whole or as a fragment.</summary>
/// <remarks>
/// Workers and relays both serve their models with this class, and several requests may be answered concurrently. A
/// snapshot is leased while it is being sent, so that its memory is not reused. Each leased version occupies as much
/// memory as the model. The server therefore limits both the receivers and the versions, and refuses further requests
/// as busy. Between the fragments of one download, <see cref="PinnedSnapshots"/> holds the lease.
/// </remarks>
/// <param name="context">This worker.</param>
/// <param name="replica">The shared state.</param>
/// <param name="ledgers">Its history.</param>
/// <param name="hashes">Its hashes.</param>
internal sealed class SnapshotServer(WorkerContext context, Replica replica, ReplicaLedgers ledgers, PieceHashes hashes)
{
    private readonly Lock _lock = new();

    /// <summary>The numbers of the snapshots that are being sent, one for each receiver.</summary>
    private readonly List<ulong> _sequencesBeingSent = [];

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
        using Snapshot? snapshot = TryBeginServing(call.Message.Sender, request, out RefusalReason reason);
        if (snapshot is null)
        {
            call.Refuse(reason);
            return;
        }

        try
        {
            ByteRange range = request.RangeIn(replica.Layout)!.Value;
            SnapshotMessage message = Describe(snapshot);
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
                _sequencesBeingSent.Remove(snapshot.Sequence);
        }
    }

    /// <summary>Describes a snapshot. An anchor changes in place, so it gets the worker's current version and ledger.</summary>
    private SnapshotMessage Describe(Snapshot snapshot)
    {
        if (snapshot.IsAnchor)
            return new SnapshotMessage(ledgers.Info with { Sequence = snapshot.Sequence }, ledgers.AnchorLedger());
        return new SnapshotMessage(ledgers.InfoOf(snapshot, context.Now), snapshot.Ledger);
    }

    /// <summary>Leases the requested snapshot, and counts it as being sent. Returns null and a reason if it cannot be sent.</summary>
    private Snapshot? TryBeginServing(ulong peer, in FetchRequest request, out RefusalReason reason)
    {
        using Snapshot? newest = replica.LeaseNewest();
        using Snapshot? pinned = Pinned.Lease(request.Sequence);
        lock (_lock)
        {
            Snapshot? wanted = Find(request.Sequence, newest, pinned);
            reason = wanted is null ? RefusalReason.NotReady : Admit(peer, request, wanted);
            if (reason != RefusalReason.None)
                return null;
            _sequencesBeingSent.Add(wanted!.Sequence);
            return wanted.Lease();
        }
    }

    /// <summary>Returns the snapshot with a number, where 0 stands for the newest; null if it is not available.</summary>
    private Snapshot? Find(ulong sequence, Snapshot? newest, Snapshot? pinned)
    {
        if (sequence == 0 || sequence == newest?.Sequence)
            return newest;
        Snapshot? older = sequence == Returned?.Sequence ? Returned : pinned;

        // An anchor is sent with the current version, which no longer describes one that has been replaced.
        return older is { IsAnchor: true } ? null : older;
    }

    /// <summary>Returns the reason to refuse a request, if any. For a fragment, it pins the snapshot, because more will follow.</summary>
    private RefusalReason Admit(ulong peer, in FetchRequest request, Snapshot wanted)
    {
        if (request.RangeIn(replica.Layout) is null)
            return RefusalReason.Unsupported;
        if (!MayServe(peer, wanted.Sequence))
            return RefusalReason.Busy;
        if (request.Fragment == default)
            return RefusalReason.None;
        bool isPinned = Pinned.TryKeep(peer, wanted, request);
        return isPinned ? RefusalReason.None : RefusalReason.Busy;
    }

    /// <summary>
    /// Returns true if another download may start. Unknown clients get only half of the slots, so that they cannot block
    /// peers.
    /// </summary>
    private bool MayServe(ulong sender, ulong snapshot)
    {
        double slots = context.Options.MaxServes;
        if (context.Peers.Find(sender) is null)
            slots /= 2;
        if (_sequencesBeingSent.Count >= slots)
            return false;
        if (_sequencesBeingSent.Count < MaxVersions || _sequencesBeingSent.Contains(snapshot))
            return true;
        return _sequencesBeingSent.Distinct().Count() < MaxVersions;
    }
}
