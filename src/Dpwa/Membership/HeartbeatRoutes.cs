using Dpwa.Peers;
using Dpwa.Rpc;

namespace Dpwa.Membership;

/// <summary>
/// Chooses the connections that carry heartbeats, replaces those that fall silent, and dials peers that are not heard of.
/// </summary>
/// <remarks>Only the loop of the heartbeats calls it.</remarks>
/// <param name="endpoint">This worker.</param>
/// <param name="opened">Called with each connection that it has opened.</param>
internal sealed class HeartbeatRoutes(RpcEndpoint endpoint, Action<Link> opened)
{
    /// <summary>The number of peers that are dialed in a tick, and that are considered for it.</summary>
    private const int MaxDials = 3, MaxCandidates = 64;

    /// <summary>The longest pause between two attempts to reach a peer, in ticks: while this worker trains, and at the end.</summary>
    private const int MaxPause = 32, MaxPauseAtEnd = 4;

    /// <summary>For each peer that could not be reached, the tick of the next attempt and the pause before it.</summary>
    private readonly Dictionary<ulong, (long Tick, int Pause)> _retries = [];
    private int _nextLink;
    private uint _nextPeer = (uint)endpoint.Id;
    private long _dialedAt = -1;

    /// <summary>Returns the connections to peers that take heartbeats.</summary>
    public Link[] Open() => [.. endpoint.Connections.All().Where(link => link is { TakesHeartbeats: true, HasEnded: false })];

    /// <summary>Returns the next connections in turn, without those that have just had a reply.</summary>
    public Link[] Next(Link[] links, int count, TimeSpan quietSince)
    {
        int first = _nextLink = links.Length == 0 ? 0 : (_nextLink + count) % links.Length;
        return [.. links.Skip(first).Concat(links.Take(first)).Take(count).Where(link => link.NotifiedAt <= quietSince)];
    }

    /// <summary>Ends the connections on which a heartbeat has had no reply for some ticks. A router may have dropped their state.</summary>
    public void CloseSilent(Link[] links, int ticks)
    {
        foreach (Link link in links.Where(link => link.CountSilentTick() >= ticks))
            link.Retire();
    }

    /// <summary>Lets the next round dial without pauses.</summary>
    public void RetryAll()
    {
        _retries.Clear();
        _dialedAt = -1;
    }

    /// <summary>Dials some peers without a connection: those that are not heard of, and any other if connections are too few.</summary>
    public void Dial(long tick, HashSet<ulong> heard, bool needsAny)
    {
        // In a large cluster, most peers are not in the record. One new connection in a tick keeps the gossip mixing.
        IReadOnlyList<ulong> ids = endpoint.Peers.AllIds;
        int left = tick == _dialedAt ? 0 : ids.Count > RecordFormat.MaxEntries ? 1 : MaxDials;
        _dialedAt = tick;
        for (int tried = 0; tried < Math.Min(ids.Count, MaxCandidates) && left > 0; tried++)
        {
            ulong id = ids[(int)(_nextPeer++ % ids.Count)];
            (long due, int pause) = _retries.GetValueOrDefault(id);
            if (endpoint.Connections.IsConnected(id))
            {
                _retries.Remove(id);
            }
            else if (tick >= due && (needsAny || !heard.Contains(id)) && endpoint.Peers.Find(id) is { HasAddress: true }
                && endpoint.Peers.Record(id) is { } peer)
            {
                pause = Math.Clamp(2 * pause, 1, endpoint.IsEnding ? MaxPauseAtEnd : MaxPause);
                (_retries[id], needsAny, left) = ((tick + pause, pause), false, left - 1);
                endpoint.Start(() => OpenAsync(peer));
            }
        }
    }

    private async Task OpenAsync(PeerRecord peer)
    {
        if (await endpoint.Connections.TryOpenAsync(peer).ConfigureAwait(false) is { } link)
            opened(link);
    }
}
