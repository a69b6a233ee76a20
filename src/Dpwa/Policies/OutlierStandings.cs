namespace Dpwa.Policies;

/// <summary>The result of the earlier verdicts on a peer's model. <see cref="OutlierStandings"/> lists the transitions.</summary>
internal enum PeerStanding
{
    /// <summary>Nothing speaks against the peer.</summary>
    Trusted,

    /// <summary>Its model was rejected, and has not returned to a usual distance since.</summary>
    Rejected,

    /// <summary>It was rejected so often that the next model is accepted, unless that has a huge norm.</summary>
    Expired,

    /// <summary>Its rejection has expired, and its distance has become the usual one.</summary>
    Tolerated,

    /// <summary>It was rejected and has returned to a usual distance. It may diverge again, so a stricter limit applies.</summary>
    Recovered,
}

/// <summary>The result of the earlier verdicts on this worker's own model.</summary>
internal enum OwnStanding
{
    /// <summary>The model has not been the outlier since the last exchange at a usual distance.</summary>
    Normal,

    /// <summary>The model was far from a peer's, and had the larger norm.</summary>
    Outlier,

    /// <summary>It was the outlier in so many exchanges that its distance now counts as normal.</summary>
    Tolerated,
}

/// <summary>The state machine of the <see cref="OutlierFilter"/>, which reads the standings and reports each verdict here.</summary>
/// <remarks>
/// <code>
/// Event                        Standing of the peer
/// its model is rejected        Trusted, Recovered → Rejected     Tolerated → Expired
/// MaxRejections are counted    Rejected → Expired
/// its model is tolerated       Expired → Tolerated
/// its distance is usual        Rejected, Expired → Recovered     Tolerated → Trusted
/// </code>
/// This worker's own standing goes from Normal through Outlier to Tolerated, and any usual distance makes it Normal again.
/// </remarks>
internal sealed class OutlierStandings
{
    /// <summary>The peers that have ever been rejected. All others are trusted.</summary>
    private readonly Dictionary<ulong, Entry> _peers = [];
    private int _exchangesAsOutlier;

    public OwnStanding Own => _exchangesAsOutlier switch
    {
        0 => OwnStanding.Normal,
        <= OutlierFilter.MaxRejections => OwnStanding.Outlier,
        _ => OwnStanding.Tolerated,
    };

    public PeerStanding Of(ulong peer) => _peers.TryGetValue(peer, out Entry? entry) ? entry.Standing : PeerStanding.Trusted;

    /// <summary>Records that a peer's model was rejected.</summary>
    /// <param name="peer">The ID of the peer.</param>
    /// <param name="countsTowardsExpiry">false if the model must not become acceptable by being offered again and again.</param>
    public void Reject(ulong peer, bool countsTowardsExpiry)
    {
        if (!_peers.TryGetValue(peer, out Entry? entry))
        {
            entry = new();
            _peers.Add(peer, entry);
        }

        if (countsTowardsExpiry)
            entry.Rejections++;
        entry.Standing = entry.Rejections < OutlierFilter.MaxRejections ? PeerStanding.Rejected : PeerStanding.Expired;
    }

    /// <summary>Records that a peer's model was accepted because its rejection has expired.</summary>
    public void Tolerate(ulong peer) => _peers[peer].Standing = PeerStanding.Tolerated;

    /// <summary>Records an exchange in which this worker's own model was the outlier.</summary>
    public void CountOwnOutlier() => _exchangesAsOutlier++;

    /// <summary>Records a usual distance to a peer, which ends the verdicts on its model and on this worker's.</summary>
    public void ReturnToNormal(ulong peer)
    {
        if (_peers.TryGetValue(peer, out Entry? entry))
            entry.ReturnToNormal();
        _exchangesAsOutlier = 0;
    }

    /// <summary>Ends the verdicts on all models.</summary>
    public void ReturnAllToNormal()
    {
        foreach ((_, Entry entry) in _peers)
            entry.ReturnToNormal();
        _exchangesAsOutlier = 0;
    }

    private sealed class Entry
    {
        public PeerStanding Standing { get; set; }

        /// <summary>The rejections that have been counted since the peer's last usual distance.</summary>
        public int Rejections { get; set; }

        public void ReturnToNormal()
        {
            Rejections = 0;
            Standing = Standing switch
            {
                PeerStanding.Rejected or PeerStanding.Expired => PeerStanding.Recovered,
                PeerStanding.Tolerated => PeerStanding.Trusted,
                _ => Standing,
            };
        }
    }
}
