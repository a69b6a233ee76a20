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

    /// <summary>Finds out how far the peers have trained, and which run they or the relay have.</summary>
    /// <param name="timeout">The time to wait for the first addresses.</param>
    /// <param name="needsDescription">See <see cref="RunEntry.NeedsDescription"/>.</param>
    public async Task<Survey> RunAsync(TimeSpan timeout, bool needsDescription)
    {
        TimeSpan deadline = context.Now + timeout;
        while (addresses is { IsStarting: true } && context.Now < deadline)
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);

        HashSet<ulong> trainers = [.. heartbeats.View.Live.Where(peer => peer.Steps > 0).Select(peer => peer.Id)];
        ulong[] ids = [.. context.Peers.Ids.OrderBy(id => (!trainers.Contains(id), context.Peers.NextRandom(int.MaxValue))).Take(MaxPeers)];
        ulong[] connected = [.. transport.ConnectedPeers];
        if (timeout <= TimeSpan.Zero)
            return new([]);

        // Behind NAT, connection attempts time out. They are worth it only if the connected peers are newcomers too.
        ulong[] reachable = [.. ids.Intersect(connected)];
        ulong[] first = transport.Pool.ConnectsAhead && reachable.Length > 0 ? reachable : ids;
        SurveyedPeer[] peers = await AskAsync(first, known: []).ConfigureAwait(false);
        if (!HasAnyTrained(peers))
        {
            IEnumerable<ulong> others = ids.Except(first).Where(id => context.Peers.Relay is not null || trainers.Contains(id));
            peers = await AskAsync(others, peers).ConfigureAwait(false);
        }

        foreach (ulong id in peers.Select(peer => peer.Id).Except(connected).Skip(KeptConnections))
            transport.Pool.Release(id);

        if (!HasAnyTrained(peers))
            return new(peers, await DescribeKeptRunAsync(deadline).ConfigureAwait(false));
        if (!needsDescription)
            return new(peers);
        return new(peers, await DescribeAsync(context.Peers.Record(peers[0].Id)).ConfigureAwait(false));
    }

    private static bool HasAnyTrained(SurveyedPeer[] mostAdvancedFirst) => mostAdvancedFirst is [{ Pong.Value.Work: > 0 }, ..];

    /// <summary>Returns the manifest of the run that the relay keeps; null if there is none that fits this worker.</summary>
    private async Task<Manifest?> DescribeKeptRunAsync(TimeSpan deadline)
    {
        // The first addresses may have come from another newcomer, so the relay gets time to answer too.
        while (addresses is { AwaitsRendezvous: true } && context.Peers.Relay is not { Keeps: true } && context.Now < deadline)
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);
        if (context.Peers.Relay is not { Keeps: true } relay)
            return null;
        return await DescribeAsync(relay.Record).ConfigureAwait(false);
    }

    /// <summary>Pings peers at the same time. Returns their responses and the known ones, the most advanced first.</summary>
    private async Task<SurveyedPeer[]> AskAsync(IEnumerable<ulong> ids, SurveyedPeer[] known)
    {
        List<SurveyedPeer> peers = [.. known];
        foreach (Task<SurveyedPeer> ping in ids.Select(PingAsync).ToArray())
            peers.Add(await ping.ConfigureAwait(false));
        return [.. peers.OrderByDescending(peer => (peer.Pong.IsSuccess, peer.Pong.Value.Work))];
    }

    private async Task<SurveyedPeer> PingAsync(ulong id)
    {
        if (context.Peers.Record(id) is not { } peer)
            return new(id, new(new Failure(FailureKind.Leaving, "the peer has been removed")));
        return new(id, await new Ping().SendAsync(transport, peer).ConfigureAwait(false));
    }

    /// <summary>Fetches a source's manifest. Returns null if that fails, or if its run does not fit this worker.</summary>
    private async Task<Manifest?> DescribeAsync(PeerRecord? source)
    {
        if (source is null)
            return null;
        (_, Manifest? found) = await Manifest.FetchAsync(transport, source).ConfigureAwait(false);
        if (found is null)
            return null;
        RunStamp own = heartbeats.Stamp;
        if (!own.TrainsLike(found.Stamp) || own.ConflictWith(found.Stamp) is not null)
            return null;

        // The rest of the description is applied later. The run's method is needed now, because it is what copies the model.
        heartbeats.Identity.CountVote(found.Stamp.Method.Saved);
        bool canJoin = found.IsOrphaned || own.Run.Meet(found.Stamp.Run, isKnown: false) is not null;
        return canJoin ? found : null;
    }
}
