using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Run.Replicas;

namespace Dpwa.Run.StateTransfer;

/// <summary>Pins the snapshots that peers download in fragments, so that all are of one version, even after a reconnection.</summary>
internal sealed class PinnedSnapshots(WorkerContext context)
{
    /// <summary>The number of versions that can be pinned. Each is a copy of the model.</summary>
    private const int MaxVersions = 2;

    /// <summary>The number of clients that can have a pin. A client can use any name, so the list needs a limit.</summary>
    private const int MaxPeers = 64;

    private readonly Lock _lock = new();
    private readonly List<Kept> _kept = [];

    /// <summary>Leases a snapshot that is kept. Returns null if there is none with this number.</summary>
    public Snapshot? Lease(ulong sequence)
    {
        lock (_lock)
            return sequence == 0 ? null : Find(sequence)?.Snapshot.Lease();
    }

    /// <summary>Returns true if a peer, or any, has asked for a fragment within the time that one may take, and wants more.</summary>
    public bool IsDownloading(ulong? peer = null)
    {
        lock (_lock)
            return _kept.Exists(kept => kept.Peer == (peer ?? kept.Peer) && !IsOlder(kept, context.Deadline));
    }

    /// <summary>Keeps a snapshot for a peer's next request. Returns false if others are fetching too many versions.</summary>
    public bool TryKeep(ulong peer, Snapshot snapshot)
    {
        lock (_lock)
        {
            // Evict stalled downloads and unknown clients first, so that they cannot block peers.
            if (IsFull(peer, snapshot))
                Release(kept => IsOlder(kept, 2 * context.Options.Timeout) || (IsPeer(peer) && !IsPeer(kept.Peer)));
            if (IsFull(peer, snapshot))
                return false;
            Release(peer);
            _kept.Add(new(peer, snapshot.Lease(), context.Now));
            return true;
        }
    }

    /// <summary>Releases the snapshot of a peer that needs it no more.</summary>
    public void Release(ulong peer) => Release(kept => kept.Peer == peer);

    /// <summary>Releases abandoned snapshots after two deadlines: one for a fragment, and one for the peer's retries.</summary>
    /// <param name="heartbeats">Tells which peers may return from an outage. Their snapshots are kept.</param>
    public void ReleaseExpired(Heartbeats heartbeats)
    {
        if (_kept.Count == 0)
            return;
        lock (_lock)
        {
            for (int i = 0; i < _kept.Count; i++)
            {
                if (IsOlder(_kept[i], context.Deadline) && heartbeats.Liveness.MayBeInOutage(_kept[i].Peer))
                    _kept[i] = _kept[i] with { AskedAt = context.Now - context.Deadline };
            }
        }

        Release(kept => IsOlder(kept, 2 * context.Deadline));
    }

    public void Release(Predicate<Kept> isOver)
    {
        lock (_lock)
        {
            foreach (Kept kept in _kept.FindAll(isOver))
            {
                _kept.Remove(kept);
                kept.Snapshot.Dispose();
            }
        }
    }

    private Kept? Find(ulong sequence) => _kept.Find(kept => kept.Snapshot.Sequence == sequence);

    private bool IsOlder(Kept kept, TimeSpan age) => kept.AskedAt < context.Now - age;

    private bool IsPeer(ulong peer) => context.Peers.Find(peer) is not null;

    private bool IsFull(ulong peer, Snapshot snapshot)
    {
        // At the end, all peers want the final model at once, and would share the uplink until they time out. So they get it
        // one at a time, and each then becomes a source for the others.
        if (context.HasFinished && IsPeer(peer) && IsKeptForAnotherPeer(peer, snapshot))
            return true;
        Snapshot[] wanted = [snapshot, .. _kept.Where(kept => kept.Peer != peer).Select(kept => kept.Snapshot)];
        return wanted.Length > MaxPeers || wanted.Distinct().Count() > MaxVersions;
    }

    private bool IsKeptForAnotherPeer(ulong peer, Snapshot snapshot) =>
        _kept.Exists(kept => kept.Peer != peer && kept.Snapshot == snapshot && IsPeer(kept.Peer));

    internal sealed record Kept(ulong Peer, Snapshot Snapshot, TimeSpan AskedAt);
}
