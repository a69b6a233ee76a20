using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Replication;

namespace Dpwa.StateTransfer;

/// <summary>Pins the snapshots that peers download in fragments, so that all are of one version, even after a reconnection.</summary>
/// <remarks>
/// A large model is downloaded in many requests, while this worker trains on and reuses the memory of old snapshots. A
/// <i>pin</i> is a lease that prevents this reuse between two requests. The <see cref="SnapshotServer"/> renews a
/// client's pin with each fragment. Each client has at most one, which lasts until it is released or expires. Any
/// thread may call this class.
/// </remarks>
internal sealed class PinnedSnapshots(WorkerContext context)
{
    /// <summary>The number of versions that can be pinned. Each is a copy of the model.</summary>
    private const int MaxVersions = 2;

    /// <summary>The number of clients that can have a pin. A client can use any name, so the list needs a limit.</summary>
    private const int MaxPeers = 64;

    private readonly Lock _lock = new();
    private readonly List<Pin> _pins = [];

    /// <summary>The bytes per second at which peers download the model with the purpose <see cref="FetchPurpose.Copy"/>.</summary>
    public double CopyRate
    {
        get
        {
            double rate = 0;
            lock (_lock)
            {
                foreach (Pin pin in _pins)
                    rate += IsIdleFor(pin, context.Options.Timeout) ? 0 : pin.CopyRate;
            }

            return rate;
        }
    }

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
            return _pins.Exists(pin => (peer is null || pin.Peer == peer) && !IsIdleFor(pin, context.Deadline));
    }

    /// <summary>Returns the bytes of a snapshot that a peer has asked for before its last request; 0 if it downloads none.</summary>
    public long OffsetOf(ulong peer, Snapshot? snapshot)
    {
        lock (_lock)
            return _pins.Find(pin => pin.Peer == peer && pin.Snapshot == snapshot)?.Request.Fragment.Start ?? 0;
    }

    /// <summary>Keeps a snapshot for a peer's next request. Returns false if others are fetching too many versions.</summary>
    public bool TryKeep(ulong peer, Snapshot snapshot, FetchRequest request)
    {
        lock (_lock)
        {
            // Evict stalled downloads and unknown clients first, so that they cannot block peers.
            if (IsFull(peer, snapshot))
                Release(pin => IsIdleFor(pin, 2 * context.Options.Timeout) || (IsPeer(peer) && !IsPeer(pin.Peer)));
            if (IsFull(peer, snapshot))
                return false;

            double copyRate = _pins.Find(pin => pin.Peer == peer) is { } last ? CopyRateOf(last) : 0;
            Release(peer);
            _pins.Add(new Pin(peer, snapshot.Lease(), context.Now, request, copyRate));
            return true;
        }
    }

    /// <summary>Releases the snapshot of a peer that needs it no more.</summary>
    public void Release(ulong peer) => Release(pin => pin.Peer == peer);

    /// <summary>Releases abandoned snapshots after two deadlines: one for a fragment, and one for the peer's retries.</summary>
    /// <param name="heartbeats">Tells which peers may return from an outage. Their snapshots are kept.</param>
    public void ReleaseExpired(Heartbeats heartbeats)
    {
        if (_pins.Count == 0)
            return;
        lock (_lock)
        {
            for (int i = 0; i < _pins.Count; i++)
            {
                // During an outage, the pin stops aging at one deadline, which leaves the peer the second one for its retries.
                if (IsIdleFor(_pins[i], context.Deadline) && heartbeats.Liveness.MayBeInOutage(_pins[i].Peer))
                    _pins[i] = _pins[i] with { AskedAt = context.Now - context.Deadline };
            }
        }

        Release(pin => IsIdleFor(pin, 2 * context.Deadline));
    }

    /// <summary>Releases all pins that meet a condition.</summary>
    public void Release(Predicate<Pin> shouldRelease)
    {
        lock (_lock)
        {
            foreach (Pin pin in _pins.FindAll(shouldRelease))
            {
                _pins.Remove(pin);
                pin.Snapshot.Dispose();
            }
        }
    }

    private Pin? Find(ulong sequence) => _pins.Find(pin => pin.Snapshot.Sequence == sequence);

    /// <summary>A client asks for the next fragment when it has the last one, so the time between them gives the rate.</summary>
    private double CopyRateOf(Pin last)
    {
        if (last.Request is not { Purpose: FetchPurpose.Copy, WantsHashes: false } || context.Now <= last.AskedAt)
            return last.CopyRate;
        return last.Request.Fragment.Length / (context.Now - last.AskedAt).TotalSeconds;
    }

    private bool IsIdleFor(Pin pin, TimeSpan age) => pin.AskedAt < context.Now - age;

    private bool IsPeer(ulong peer) => context.Peers.Find(peer) is not null;

    /// <summary>Returns true if there is no room for a new pin. The client's present pin does not count.</summary>
    private bool IsFull(ulong peer, Snapshot snapshot)
    {
        // At the end, all peers want the final model at once, and would share the uplink until they time out. So they get it
        // one at a time, and each then becomes a source for the others.
        if (context.HasFinished && IsPeer(peer) && IsPinnedForAnotherPeer(peer, snapshot))
            return true;

        Snapshot[] wanted = [snapshot, .. _pins.Where(pin => pin.Peer != peer).Select(pin => pin.Snapshot)];
        return wanted.Length > MaxPeers || wanted.Distinct().Count() > MaxVersions;
    }

    private bool IsPinnedForAnotherPeer(ulong peer, Snapshot snapshot) =>
        _pins.Exists(pin => pin.Peer != peer && pin.Snapshot == snapshot && IsPeer(pin.Peer));

    /// <summary>The lease of a snapshot for one client, with its last request, and the rate of the one before.</summary>
    internal sealed record Pin(ulong Peer, Snapshot Snapshot, TimeSpan AskedAt, FetchRequest Request, double CopyRate);
}
