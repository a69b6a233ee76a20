using Dpwa.Model;
using Dpwa.Rpc;

namespace Dpwa.StateTransfer;

/// <summary>
/// Keeps the snapshot that a peer fetches in fragments, so that all of them are of one version, also after a cut. It has no lock: its owner
/// serializes the calls.
/// </summary>
internal sealed class FrozenSnapshots(RpcEndpoint endpoint)
{
    /// <summary>Each version soon costs a copy of the model, because the training goes on.</summary>
    private const int MaxVersions = 2;

    /// <summary>Anyone may fetch, under any name.</summary>
    private const int MaxPeers = 64;

    private readonly List<(ulong Peer, Snapshot Snapshot, TimeSpan AskedAt)> _kept = [];

    /// <summary>Returns a snapshot that is kept, or null.</summary>
    public Snapshot? Find(ulong sequence) => _kept.Find(kept => kept.Snapshot.Sequence == sequence).Snapshot;

    /// <summary>Returns true if a peer has asked for a fragment within two timeouts, and wants more; otherwise, false.</summary>
    public bool HasAskedRecently(ulong peer) =>
        _kept.Exists(kept => kept.Peer == peer && kept.AskedAt >= endpoint.Now - 2 * endpoint.Options.Timeout);

    /// <summary>Keeps a snapshot for a peer's next request. Returns false if others are fetching too many versions.</summary>
    public bool TryKeep(ulong peer, Snapshot snapshot)
    {
        // Neither a peer that has fallen silent nor a stranger may keep members from their models.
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

    /// <summary>Releases what nobody will ask for: a fragment may take a deadline, and the peer retries for as long again.</summary>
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
