using Dpwa.Cluster.Membership;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Run.Ending;

/// <summary>
/// Finds the peers that this worker can reach directly. A live peer may be behind NAT, and heard only through others.
/// </summary>
internal static class Reachability
{
    /// <summary>The number of peers that are tried at the same time, so that silent addresses cost one timeout together.</summary>
    public const int MaxAtOnce = 8;

    /// <summary>Returns the number of peers that this worker has met and can still reach, or will reach after an outage.</summary>
    public static int Count(RpcEndpoint endpoint, Heartbeats heartbeats)
    {
        // Collect these first: the callback runs under the peer table's lock, and must take no other one.
        RecordView record = heartbeats.View;
        HashSet<ulong> near =
        [
            .. endpoint.Connections.All().Where(link => !link.HasEnded).Select(link => link.Peer),
            .. record.Live.Select(peer => peer.Id).Where(heartbeats.MayBeInOutage),
        ];
        return endpoint.Peers.CountMet(id => record.IsGone(id) || (endpoint.Peers.Record(id)!.IsUnreachable && !near.Contains(id)));
    }

    /// <summary>
    /// Reopens broken connections in a small cluster. A worker behind NAT still gets those peers' heartbeats indirectly,
    /// but they could not download its model.
    /// </summary>
    public static async ValueTask ReconnectAsync(RpcEndpoint endpoint, RecordView record)
    {
        if (record.Live.Length > MaxAtOnce)
            return;
        IEnumerable<PeerRecord> live = record.Live.Select(peer => endpoint.Peers.Record(peer.Id)).OfType<PeerRecord>();
        IEnumerable<PeerRecord> open = live.Where(peer => peer is { HasAccepted: true, IsUnreachable: false });
        await AmongAsync(endpoint, [.. open.Where(peer => !endpoint.Connections.IsConnected(peer.Id))]).ConfigureAwait(false);
    }

    /// <summary>Returns the peers that accept a connection or have connected in the meantime.</summary>
    public static async ValueTask<PeerRecord[]> AmongAsync(RpcEndpoint endpoint, PeerRecord[] peers)
    {
        PeerRecord[] accepting = await endpoint.WhereAsync(peers, MaxAtOnce, AcceptsAsync).ConfigureAwait(false);
        return [.. peers.Where(peer => accepting.Contains(peer) || endpoint.Connections.IsConnected(peer.Id))];

        async Task<bool> AcceptsAsync(PeerRecord peer) =>
            !(await new Ping().SendAsync(endpoint, peer).ConfigureAwait(false)).Failure.IsConnectFailure;
    }
}
