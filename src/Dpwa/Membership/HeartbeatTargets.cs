using Dpwa.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Membership;

/// <summary>Chooses the connections that carry heartbeats, and connects to peers whose heartbeats are missing.</summary>
/// <remarks>Only the heartbeat loop calls this class.</remarks>
/// <param name="endpoint">This worker.</param>
/// <param name="opened">Called with each connection that it has opened.</param>
internal sealed class HeartbeatTargets(RpcEndpoint endpoint, Action<Link> opened)
{
    /// <summary>The maximum number of connection attempts per tick.</summary>
    private const int MaxDials = 3;

    /// <summary>The maximum number of peers that are considered for them.</summary>
    private const int MaxCandidates = 64;

    /// <summary>The longest pause between two attempts to reach a peer while this worker trains, in ticks.</summary>
    private const int MaxPause = 32;

    /// <summary>The longest such pause after its last step.</summary>
    private const int MaxPauseAtEnd = 4;

    /// <summary>For each peer that could not be reached, the tick of the next attempt and the pause before it.</summary>
    private readonly Dictionary<ulong, (long Tick, int Pause)> _retries = [];
    private int _nextLink;
    private uint _nextPeer = (uint)endpoint.Id;
    private long _dialedAt = -1;

    /// <summary>Returns the connections to peers that take heartbeats.</summary>
    public Link[] OpenLinks() => [.. endpoint.Connections.All().Where(link => link is { TakesHeartbeats: true, HasEnded: false })];

    /// <summary>Returns the next connections in round-robin order, skipping those that have just carried a heartbeat.</summary>
    public Link[] Next(Link[] links, int count, TimeSpan quietSince)
    {
        _nextLink = links.Length == 0 ? 0 : (_nextLink + count) % links.Length;
        IEnumerable<Link> rotated = links.Skip(_nextLink).Concat(links.Take(_nextLink));
        return [.. rotated.Take(count).Where(link => link.HeartbeatSentAt <= quietSince)];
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
        if (tick == _dialedAt)
            return;
        _dialedAt = tick;

        // In a large cluster, most peers are not in the membership table. One new connection in a tick keeps the gossip mixing.
        IReadOnlyList<ulong> ids = endpoint.Peers.List.Ids;
        int dialsLeft = ids.Count > MembershipFormat.MaxEntries ? 1 : MaxDials;
        for (int tried = 0; tried < Math.Min(ids.Count, MaxCandidates) && dialsLeft > 0; tried++)
        {
            ulong id = ids[(int)(_nextPeer++ % ids.Count)];
            if (endpoint.IsConnected(id))
            {
                _retries.Remove(id);
                continue;
            }

            bool isWanted = needsAny || !heard.Contains(id);
            if (isWanted && FindDialable(id, tick) is { } peer)
            {
                BackOff(id, tick);
                needsAny = false;
                dialsLeft--;
                endpoint.RunInBackground(() => ConnectAsync(peer));
            }
        }
    }

    /// <summary>Returns a peer if its backoff is over and its address is known; otherwise, null.</summary>
    private PeerRecord? FindDialable(ulong id, long tick)
    {
        if (tick < _retries.GetValueOrDefault(id).Tick)
            return null;
        if (endpoint.Peers.Find(id) is not { HasAddress: true })
            return null;
        return endpoint.Peers.Record(id);
    }

    /// <summary>Doubles the pause before the next attempt to reach a peer.</summary>
    private void BackOff(ulong id, long tick)
    {
        int maxPause = endpoint.HasFinished ? MaxPauseAtEnd : MaxPause;
        int pause = Math.Clamp(2 * _retries.GetValueOrDefault(id).Pause, 1, maxPause);
        _retries[id] = (tick + pause, pause);
    }

    private async Task ConnectAsync(PeerRecord peer)
    {
        if (await endpoint.Connections.TryOpenAsync(peer).ConfigureAwait(false) is { } link)
            opened(link);
    }
}
