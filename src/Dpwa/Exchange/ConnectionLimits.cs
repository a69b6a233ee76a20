namespace Dpwa.Exchange;

/// <summary>
/// Limits the number of connections. One that a client has opened counts as a stranger until its first question. Strangers have a limit of
/// their own, so that a flood of them never closes a connection on which models are exchanged. The caller of each method holds
/// <see cref="WorkerContext.Gate"/>.
/// </summary>
internal sealed class ConnectionLimits(WorkerContext worker)
{
    private const int ManyPeers = 50;

    /// <summary>The time that a new connection has for its first question before it may be closed for another one.</summary>
    private static readonly TimeSpan TimeToSpeak = TimeSpan.FromMilliseconds(100);

    // Each in the order of the last use.
    private readonly LinkedList<Link> _strangers = [], _guests = [], _members = [];

    // In the order in which this worker has opened them.
    private readonly LinkedList<Link> _mine = [];

    /// <summary>
    /// The number of connections that this worker keeps open for the next exchange. In a large cluster, it rarely meets the same random
    /// peer again, and to connect takes less time than to exchange.
    /// </summary>
    private int MostKept => worker.Peers.Count > ManyPeers && worker.Options is { Topology: Topology.Random, Rule: null } ? 1 : 8;

    /// <summary>The connection that this worker has opened last; null if none is open.</summary>
    public Link? Newest => _mine.Last?.Value;

    /// <summary>Adds a connection that this worker has opened.</summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Opened(Link link)
    {
        Place(link, _mine);

        // One that has just been opened is about to be used.
        Link oldest = _mine.First!.Value;
        if (_mine.Count <= MostKept || !oldest.IsUsed)
            return null;
        Remove(oldest);
        return oldest;
    }

    /// <summary>
    /// Adds a new connection. At the limit, the one that has been silent longest must go, if it had time for a question; otherwise the new
    /// one, so that a client that connects quickly cannot keep all others from asking.
    /// </summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Accepted(Link stranger)
    {
        Link? oldest = _strangers.Count < worker.Options.MaxConnections ? null : _strangers.First!.Value;
        if (oldest is not null && worker.Now - oldest.LastUsed < TimeToSpeak)
            return stranger;
        if (oldest is not null)
            Remove(oldest);
        Place(stranger, _strangers);
        return oldest;
    }

    /// <summary>
    /// Notes a question. At the limit, the connection that has been idle longest must go; those of workers last, and only for another
    /// worker. If all are in use, that is the one with the question.
    /// </summary>
    /// <returns>The connection that must be closed, or null.</returns>
    public Link? Used(Link link)
    {
        if (link.IsMine)
            return null;
        bool isMember = worker.Peers.Find(link.Theirs.Sender) is not null, isNew = link.Place.List == _strangers;
        Remove(link);
        Link? idlest = null;
        if (isNew && _guests.Count + _members.Count >= worker.Options.MaxConnections)
        {
            idlest = _guests.FirstOrDefault(guest => guest.IsFree)
                ?? (isMember ? _members.FirstOrDefault(member => member.IsFree) : null)
                ?? link;
            if (idlest == link)
                return link;
            Remove(idlest);
        }

        Place(link, isMember ? _members : _guests);
        return idlest;
    }

    public void Remove(Link link) => link.Place.List?.Remove(link.Place);

    private void Place(Link link, LinkedList<Link> list)
    {
        list.AddLast(link.Place);
        link.LastUsed = worker.Now;
    }
}
