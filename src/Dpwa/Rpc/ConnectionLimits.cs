namespace Dpwa.Rpc;

/// <summary>
/// Limits the number of connections. One that a client has opened counts as a stranger until its first question. Strangers have a limit of
/// their own, so that a flood of them never closes a connection on which models are exchanged. The caller of each method holds
/// <see cref="RpcEndpoint.Gate"/>.
/// </summary>
internal sealed class ConnectionLimits(RpcEndpoint worker)
{
    private const int ManyPeers = 50;

    /// <summary>The time that a new connection has for its first question before it may be closed for another one.</summary>
    private static readonly TimeSpan TimeToSpeak = TimeSpan.FromMilliseconds(100);

    // Each in the order of the last use.
    private readonly LinkedList<Link> _strangers = [], _guests = [], _members = [];

    // In the order in which this worker has opened them.
    private readonly LinkedList<Link> _mine = [];

    // Those that have lost their place, until they have ended.
    private readonly LinkedList<Link> _ending = [];

    public Link[] All => [.. _mine, .. _members, .. _guests, .. _strangers, .. _ending];

    /// <summary>Whether this worker rarely meets the same peer again, because it draws from a large cluster.</summary>
    public bool RarelyMeetsAgain => worker.Peers.Count > ManyPeers && worker.Options is { Topology: Topology.Random, Rule: null };

    /// <summary>The few connections that this worker has opened and kept, the newest first.</summary>
    public IEnumerable<Link> Kept => _mine.Reverse();

    private int MaxKept => worker.ConnectsAhead ? Connections.MaxConnecting : RarelyMeetsAgain ? 1 : 8;

    /// <summary>Adds a connection that this worker has opened.</summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Opened(Link link)
    {
        Place(link, _mine);

        // One that has just been opened is about to be used.
        Link oldest = _mine.First!.Value;
        return _mine.Count > MaxKept && oldest.IsUsed ? Evict(oldest) : null;
    }

    /// <summary>
    /// Adds a new connection. At the limit, the one that has been silent longest must go, if it had time for a question; otherwise the new
    /// one, so that a client that connects quickly cannot keep all others from asking.
    /// </summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Accepted(Link stranger)
    {
        Link? oldest = _strangers.Count < worker.Options.MaxConnections ? null : _strangers.First!.Value;
        Place(stranger, _strangers);
        return oldest is null ? null : Evict(worker.Now - oldest.LastUsed < TimeToSpeak ? stranger : oldest);
    }

    /// <summary>
    /// Notes a question. At the limit, the connection that has been idle longest must go; those of workers last, and only for another
    /// worker. If all are in use, that is the one with the question.
    /// </summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Used(Link link)
    {
        if (link.IsMine || link.Place.List == _ending)
            return null;
        bool isMember = worker.Peers.Find(link.Peer) is not null, isNew = link.Place.List == _strangers;
        Place(link, isMember ? _members : _guests);
        if (!isNew || _guests.Count + _members.Count <= worker.Options.MaxConnections)
            return null;
        return Evict(Idlest(_guests) ?? (isMember ? Idlest(_members) : null) ?? link);
    }

    public void Remove(Link link) => link.Place.List?.Remove(link.Place);

    private static Link? Idlest(LinkedList<Link> links) => links.FirstOrDefault(link => link.IsFree);

    private Link Evict(Link link)
    {
        Place(link, _ending);
        return link;
    }

    private void Place(Link link, LinkedList<Link> list)
    {
        Remove(link);
        list.AddLast(link.Place);
        link.LastUsed = worker.Now;
    }
}
