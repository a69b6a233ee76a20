namespace Dpwa.Transport.Rpc;

/// <summary>
/// Limits the number of connections. An accepted connection is pending until its first request. Pending ones have a limit of their own,
/// so that a flood of them never closes a connection on which models are exchanged. It has no lock: <see cref="Connections"/>
/// serializes the calls.
/// </summary>
internal sealed class ConnectionLimits(RpcEndpoint endpoint)
{
    /// <summary>The number of peers above which a randomly chosen peer is rarely chosen again soon.</summary>
    private const int ManyPeers = 50;

    private readonly PendingEviction _eviction = new(endpoint);

    // Accepted connections, each list in LRU order: those without a request yet, those of tools and unknown workers, and
    // those of peers.
    private readonly LinkedList<Link> _pending = [];
    private readonly LinkedList<Link> _guests = [];
    private readonly LinkedList<Link> _peers = [];

    // In the order in which this worker has opened them.
    private readonly LinkedList<Link> _outgoing = [];

    // Evicted connections, until they have ended.
    private readonly LinkedList<Link> _evicted = [];

    public Link[] All => [.. _outgoing, .. _peers, .. _guests, .. _pending, .. _evicted];

    /// <summary>Whether this worker rarely meets the same peer again, because it draws from a large cluster.</summary>
    public bool RarelyMeetsAgain => endpoint.Peers.Count > ManyPeers && endpoint.Options.Rule is null;

    /// <summary>The few connections that this worker has opened and kept, the newest first.</summary>
    public IEnumerable<Link> Kept => _outgoing.Reverse();

    /// <summary>The number of outgoing connections that stay open for later calls.</summary>
    private int MaxKept
    {
        get
        {
            if (endpoint.Pool.ConnectsAhead)
                return IConnectionPool.MaxConnecting;
            return RarelyMeetsAgain ? 1 : 8;
        }
    }

    /// <summary>Adds a connection that this worker has opened.</summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Opened(Link link)
    {
        MoveTo(link, _outgoing);

        // If even the oldest connection is still unused, it has just been opened for a call, and must stay.
        Link oldest = _outgoing.First!.Value;
        if (_outgoing.Count <= MaxKept || !oldest.IsUsed)
            return null;
        return Evict(oldest);
    }

    /// <summary>Adds a new connection. At the limit, a pending one is evicted, perhaps the new one.</summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Accepted(Link link)
    {
        MoveTo(link, _pending);
        if (_pending.Count <= endpoint.Options.MaxConnections)
            return null;
        return Evict(_eviction.Choose(_pending));
    }

    /// <summary>
    /// Records a request. At the limit, the least recently used idle connection is evicted. A peer's connection is evicted
    /// last, and only for another peer. If none is idle, the new connection is evicted.
    /// </summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Used(Link link)
    {
        if (link.IsOutgoing || link.ListNode.List == _evicted)
            return null;
        bool isPeer = endpoint.Peers.Find(link.Peer) is not null;
        bool isNew = link.ListNode.List == _pending;
        MoveTo(link, isPeer ? _peers : _guests);
        if (!isNew || _guests.Count + _peers.Count <= endpoint.Options.MaxConnections)
            return null;

        Link? idle = OldestIdle(_guests);
        if (isPeer)
            idle ??= OldestIdle(_peers);
        return Evict(idle ?? link);
    }

    public void Remove(Link link) => link.ListNode.List?.Remove(link.ListNode);

    private static Link? OldestIdle(LinkedList<Link> links) => links.FirstOrDefault(link => link.IsIdle);

    private Link Evict(Link link)
    {
        MoveTo(link, _evicted);
        return link;
    }

    private void MoveTo(Link link, LinkedList<Link> list)
    {
        Remove(link);
        list.AddLast(link.ListNode);
        link.LastUsed = endpoint.Now;
    }
}
