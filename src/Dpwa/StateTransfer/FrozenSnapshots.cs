using Dpwa.Model;
using Dpwa.Rpc;

namespace Dpwa.StateTransfer;

/// <summary>
/// Pins the snapshots that peers download in fragments, so that all fragments are of one version, even after a
/// reconnection. It has no lock: its owner serializes the calls.
/// </summary>
internal sealed class FrozenSnapshots(RpcEndpoint endpoint)
{
    /// <summary>The maximum number of pinned versions. As training continues, each one soon costs a full copy of the model.</summary>
    private const int MaxVersions = 2;

    /// <summary>The maximum number of clients. It must be limited, because a client can fetch under any name.</summary>
    private const int MaxPeers = 64;

    private readonly List<(ulong Peer, Snapshot Snapshot, TimeSpan AskedAt)> _kept = [];

    /// <summary>Returns a snapshot that is kept, or null.</summary>
    public Snapshot? Find(ulong sequence) => _kept.Find(kept => kept.Snapshot.Sequence == sequence).Snapshot;

    /// <summary>
    /// Returns true if a peer has asked for a fragment within the time that one may take, and wants more; otherwise, false.
    /// </summary>
    public bool HasAskedRecently(ulong peer) =>
        _kept.Exists(kept => kept.Peer == peer && kept.AskedAt >= endpoint.Now - endpoint.Deadline);

    /// <summary>Keeps a snapshot for a peer's next request. Returns false if others are fetching too many versions.</summary>
    public bool TryKeep(ulong peer, Snapshot snapshot)
    {
        // Evict stalled downloads and unknown clients first, so that they cannot block peers.
        if (IsFull(peer, snapshot))
        {
            Release(peer: null, askedBefore: endpoint.Now - 2 * endpoint.Options.Timeout);
            foreach (ulong stranger in _kept.Select(kept => kept.Peer).Where(other => IsMember(peer) && !IsMember(other)).ToArray())
                Release(stranger);
        }

        if (IsFull(peer, snapshot))
            return false;
        snapshot.Lease();
        Release(peer);
        _kept.Add((peer, snapshot, endpoint.Now));
        return true;
    }

    /// <summary>Releases the snapshot of a peer that needs it no more.</summary>
    public void Release(ulong peer) => Release(peer, TimeSpan.MinValue);

    /// <summary>Releases abandoned snapshots after two deadlines: one for a fragment, and one for the peer's retries.</summary>
    public void ReleaseExpired()
    {
        if (_kept.Count > 0)
            Release(peer: null, askedBefore: endpoint.Now - 2 * endpoint.Deadline);
    }

    public void ReleaseAll() => Release(peer: null, TimeSpan.MaxValue);

    private bool IsMember(ulong peer) => endpoint.Peers.Find(peer) is not null;

    private bool IsFull(ulong peer, Snapshot snapshot)
    {
        Snapshot[] wanted = [snapshot, .. _kept.Where(kept => kept.Peer != peer).Select(kept => kept.Snapshot)];
        return wanted.Length > MaxPeers || wanted.Distinct().Count() > MaxVersions;
    }

    private void Release(ulong? peer, TimeSpan askedBefore)
    {
        for (int i = _kept.Count - 1; i >= 0; i--)
        {
            if (_kept[i].Peer != peer && _kept[i].AskedAt >= askedBefore)
                continue;
            _kept[i].Snapshot.Dispose();
            _kept.RemoveAt(i);
        }
    }
}
