using Dpwa.Monitoring;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Detects the peers whose requests stall, or take so much of this worker's time that others are refused. Together they get one slot, in
/// which they keep nobody waiting. The measure is a leaky bucket: each request adds a multiple of its duration, which drains with time.
/// </summary>
/// <remarks>
/// Such peers are not refused outright, because a liar may have used an honest name. For the same reason, a name has a bucket for each
/// <see cref="Route"/>: a liar's new connections say nothing about those that the real peer uses.
/// </remarks>
internal sealed class SlowAskers(RpcEndpoint worker)
{
    /// <summary>A peer may use a quarter of a busy worker's time, and waste a tenth of any worker's.</summary>
    private const int ContendedFactor = 4, FailedFactor = 10;

    /// <summary>The levels of a bucket, in timeouts: from which its peer is slow, and at which it is full.</summary>
    private const int SlowLevel = 4, MaxLevel = 40;

    /// <summary>The time at which each bucket will be empty. All strangers share that of the id 0.</summary>
    private readonly Dictionary<(ulong Peer, Route Route), TimeSpan> _emptyAt = [];

    /// <summary>For each peer, the first of its open connections on which a request was completed.</summary>
    private readonly Dictionary<ulong, Link> _established = [];
    private TimeSpan _contendedUntil;

    private enum Route
    {
        OpenedByThisWorker,
        Established,
        Other,
    }

    /// <summary>Returns true if the peer that asks on a link is slow; otherwise, false. The caller holds the gate.</summary>
    public bool Contains(Link link) => _emptyAt.GetValueOrDefault(KeyOf(link)) > worker.Now + SlowLevel * worker.Options.Timeout;

    /// <summary>Notes that an offer was refused because of another exchange. The caller holds the gate.</summary>
    public void Contended()
    {
        if (worker.Peers.Count > 1)
            _contendedUntil = worker.Now + worker.Options.Timeout;
    }

    /// <summary>Notes the end of a request that this worker has accepted. The caller does not hold the gate.</summary>
    /// <param name="link">The connection.</param>
    /// <param name="duration">The time that counts against the peer.</param>
    /// <param name="hasFailed">Whether the peer has broken off, timed out or sent bad data.</param>
    public void Answered(Link link, TimeSpan duration, bool hasFailed)
    {
        if (!worker.Options.Policies.StallProtection)
            return;
        bool wasSlow, isSlow;
        lock (worker.Gate)
        {
            wasSlow = Contains(link);
            if (hasFailed || wasSlow || worker.Now < _contendedUntil)
                Fill(KeyOf(link), duration * (hasFailed ? FailedFactor : ContendedFactor));
            isSlow = Contains(link);
            if (!hasFailed && !isSlow)
                Establish(link);
        }

        // One stall is what a network cut looks like, and a slow link is no fault.
        string peer = link.Record is null ? "a client" : worker.NameOf(link.Peer);
        if (wasSlow && hasFailed)
            worker.Log.Visible.Sometimes("stalls", peer)?.PeerStalls(peer);
        else if (isSlow && !wasSlow)
            worker.Log.Sometimes("slow asker", peer)?.PeerAsksSlowly(peer);
    }

    private (ulong, Route) KeyOf(Link link) =>
        link.Record is not { } peer ? (0, Route.Other)
        : link.IsMine ? (peer.Id, Route.OpenedByThisWorker)
        : (peer.Id, _established.GetValueOrDefault(peer.Id) == link ? Route.Established : Route.Other);

    private void Establish(Link link)
    {
        if (link is not { IsMine: false, Record: { } peer } || _established.GetValueOrDefault(peer.Id) is { HasEnded: false })
            return;
        foreach ((ulong other, Link established) in _established)
        {
            if (established.HasEnded)
                _established.Remove(other);
        }

        _established[peer.Id] = link;
    }

    private void Fill((ulong, Route) key, TimeSpan amount)
    {
        TimeSpan now = worker.Now;
        foreach (((ulong, Route) other, TimeSpan emptyAt) in _emptyAt)
        {
            if (emptyAt <= now)
                _emptyAt.Remove(other);
        }

        TimeSpan filled = _emptyAt.GetValueOrDefault(key, now) + amount, full = now + MaxLevel * worker.Options.Timeout;
        _emptyAt[key] = filled < full ? filled : full;
    }
}
