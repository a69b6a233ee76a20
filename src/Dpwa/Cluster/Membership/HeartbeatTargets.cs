using Dpwa.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Cluster.Membership;

/// <summary>Chooses the connections that carry heartbeats, and connects to peers whose heartbeats are missing.</summary>
/// <remarks>Only the heartbeat loop calls this class.</remarks>
/// <param name="endpoint">This worker.</param>
/// <param name="opened">Called with each connection that it has opened.</param>
internal sealed class HeartbeatTargets(RpcEndpoint endpoint, Action<Link> opened)
{
    /// <summary>The maximum number of connection attempts per tick, and of peers that are considered for them.</summary>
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

    /// <summary>Returns the next connections in round-robin order, skipping those that have just carried a heartbeat.</summary>
    public Link[] Next(Link[] links, int count, TimeSpan quietSince)
    {
        int first = _nextLink = links.Length == 0 ? 0 : (_nextLink + count) % links.Length;
        return [.. links.Skip(first).Concat(links.Take(first)).Take(count).Where(link => link.HeartbeatSentAt <= quietSince)];
    }

    /// <summary>Clears the back-off, so that the next <see cref="Dial"/> may try every peer.</summary>
    public void RetryAll()
    {
        _retries.Clear();
        _dialedAt = -1;
    }

    /// <summary>Connects to a few peers whose heartbeats are missing, or to any peer if there are too few connections.</summary>
    public void Dial(long tick, HashSet<ulong> heard, bool needsAny)
    {
        // In a large cluster, most peers are not in the record. One new connection in a tick keeps the gossip mixing.
        IReadOnlyList<ulong> ids = endpoint.Peers.List.Ids;
        int left = tick == _dialedAt ? 0 : ids.Count > RecordFormat.MaxEntries ? 1 : MaxDials;
        _dialedAt = tick;
        for (int tried = 0; tried < Math.Min(ids.Count, MaxCandidates) && left > 0; tried++)
        {
            ulong id = ids[(int)(_nextPeer++ % ids.Count)];
            (long due, int pause) = _retries.GetValueOrDefault(id);
            if (endpoint.IsConnected(id))
            {
                _retries.Remove(id);
            }
            else if (tick >= due && (needsAny || !heard.Contains(id)) && endpoint.Peers.Find(id) is { HasAddress: true }
                && endpoint.Peers.Record(id) is { } peer)
            {
                pause = Math.Clamp(2 * pause, 1, endpoint.HasFinished ? MaxPauseAtEnd : MaxPause);
                _retries[id] = (tick + pause, pause);
                needsAny = false;
                left--;
                endpoint.RunInBackground(() => OpenAsync(peer));
            }
        }
    }

    private async Task OpenAsync(PeerRecord peer)
    {
        if (await endpoint.Connections.TryOpenAsync(peer).ConfigureAwait(false) is { } link)
            opened(link);
    }
}
