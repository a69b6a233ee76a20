using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Run.Ending;

/// <summary>
/// Finds the peers that this worker can reach directly. A live peer may be behind NAT, and heard only through others.
/// </summary>
internal sealed class Reachability(WorkerContext context, ITransport transport, Heartbeats heartbeats)
{
    /// <summary>The number of peers that are tried at the same time, so that silent addresses cost one timeout together.</summary>
    public const int MaxAtOnce = 8;

    /// <summary>Returns the number of peers that this worker has met and can still reach, or will reach after an outage.</summary>
    public int Count()
    {
        // Collect these first: the callback runs under the peer table's lock, and must take no other one.
        RecordView record = heartbeats.View;
        HashSet<ulong> near = [.. transport.ConnectedPeers, .. record.Live.Select(peer => peer.Id).Where(heartbeats.MayBeInOutage)];
        return context.Peers.CountMet(id => record.IsGone(id) || (context.Peers.Record(id)!.IsUnreachable && !near.Contains(id)));
    }

    /// <summary>
    /// Reopens broken connections in a small cluster. A worker behind NAT still gets those peers' heartbeats indirectly,
    /// but they could not download its model.
    /// </summary>
    public async ValueTask ReconnectAsync()
    {
        RecordView record = heartbeats.View;
        if (record.Live.Length > MaxAtOnce)
            return;
        IEnumerable<PeerRecord> live = record.Live.Select(peer => context.Peers.Record(peer.Id)).OfType<PeerRecord>();
        IEnumerable<PeerRecord> open = live.Where(peer => peer is { HasAccepted: true, IsUnreachable: false });
        await AmongAsync([.. open.Where(peer => !transport.IsConnected(peer.Id))]).ConfigureAwait(false);
    }

    /// <summary>Returns the peers that accept a connection or have connected in the meantime.</summary>
    public async ValueTask<PeerRecord[]> AmongAsync(PeerRecord[] peers)
    {
        PeerRecord[] accepting = await context.WhereAsync(peers, MaxAtOnce, AcceptsAsync).ConfigureAwait(false);
        return [.. peers.Where(peer => accepting.Contains(peer) || transport.IsConnected(peer.Id))];

        async Task<bool> AcceptsAsync(PeerRecord peer) =>
            !(await new Ping().SendAsync(transport, peer).ConfigureAwait(false)).Failure.IsConnectFailure;
    }
}
