using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Run.Progress;
using Dpwa.Transport;

namespace Dpwa.Run.StateTransfer;

/// <summary>A peer's response to the ping of a joining worker.</summary>
internal readonly record struct SurveyedPeer(ulong Id, Response<ModelInfo> Pong);

/// <summary>The result of a <see cref="PeerSurvey"/>.</summary>
/// <param name="Peers">The peers, the most advanced first. A single random peer may be another newcomer.</param>
/// <param name="Found">The manifest of the first, or else of the relay; null unless it has trained this model with these terms.</param>
internal sealed record Survey(SurveyedPeer[] Peers, Manifest? Found = null);

/// <summary>Asks the peers for their progress before the first step. Their responses also carry the method of the run.</summary>
internal sealed class PeerSurvey(WorkerContext context, ITransport transport, Heartbeats heartbeats, AddressGossip? addresses)
{
    private const int MaxPeers = 64;

    /// <summary>The number of new connections that stay open. Each one carries heartbeats, which would fill a slow link.</summary>
    private const int KeptConnections = 3;

    public static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    /// <param name="timeout">The time to wait for the first addresses.</param>
    /// <param name="needsDescription">See <see cref="RunEntry.NeedsDescription"/>.</param>
    public async Task<Survey> RunAsync(TimeSpan timeout, bool needsDescription)
    {
        TimeSpan began = context.Now;
        while (addresses is { IsStarting: true } && context.Now < began + timeout)
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);

        HashSet<ulong> trainers = [.. heartbeats.View.Live.Where(peer => peer.Steps > 0).Select(peer => peer.Id)];
        ulong[] ids = [.. context.Peers.Ids.OrderBy(id => (!trainers.Contains(id), context.Peers.NextRandom(int.MaxValue))).Take(MaxPeers)];
        ulong[] connected = [.. transport.ConnectedPeers];
        if (timeout <= TimeSpan.Zero)
            return new([]);

        // Behind NAT, connection attempts time out. They are worth it only if the connected peers are newcomers too.
        ulong[] first = transport.Pool.ConnectsAhead && ids.Intersect(connected).Any() ? [.. ids.Intersect(connected)] : ids;
        SurveyedPeer[] peers = await AskAsync(first, known: []).ConfigureAwait(false);
        if (peers is not [{ Pong.Value.Work: > 0 }, ..])
        {
            IEnumerable<ulong> others = ids.Except(first).Where(id => context.Peers.Relay is not null || trainers.Contains(id));
            peers = await AskAsync(others, peers).ConfigureAwait(false);
        }

        foreach (ulong id in peers.Select(peer => peer.Id).Except(connected).Skip(KeptConnections))
            transport.Pool.Release(id);
        if (peers is [{ Pong.Value.Work: > 0 } best, ..])
            return new(peers, needsDescription ? await DescribeAsync(context.Peers.Record(best.Id)).ConfigureAwait(false) : null);

        // Another newcomer may have answered before the relay.
        while (addresses is { AwaitsRendezvous: true } && context.Peers.Relay is not { Keeps: true } && context.Now < began + timeout)
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);
        return new(peers, context.Peers.Relay is { Keeps: true } relay ? await DescribeAsync(relay.Record).ConfigureAwait(false) : null);
    }

    private async Task<SurveyedPeer[]> AskAsync(IEnumerable<ulong> ids, SurveyedPeer[] known)
    {
        List<SurveyedPeer> peers = [.. known];
        foreach (Task<SurveyedPeer> ping in ids.Select(PingAsync).ToArray())
            peers.Add(await ping.ConfigureAwait(false));
        return [.. peers.OrderByDescending(peer => (peer.Pong.IsSuccess, peer.Pong.Value.Work))];
    }

    private async Task<SurveyedPeer> PingAsync(ulong id) => new(id, context.Peers.Record(id) is { } peer
        ? await new Ping().SendAsync(transport, peer).ConfigureAwait(false)
        : new(new(FailureKind.Leaving, "the peer has been removed")));

    private async Task<Manifest?> DescribeAsync(PeerRecord? source)
    {
        Manifest? found = source is null ? null : (await Manifest.FetchAsync(transport, source).ConfigureAwait(false)).Value;
        RunStamp own = heartbeats.Stamp;
        if (found is null || !own.TrainsLike(found.Stamp) || own.ConflictWith(found.Stamp) is not null)
            return null;

        // The method copies the model, so it cannot wait for the rest of the description.
        heartbeats.Identity.CountVote(found.Stamp.Method.Saved);
        return found.IsOrphaned || own.Run.Meet(found.Stamp.Run, isKnown: false) is not null ? found : null;
    }
}
