using Dpwa.Discovery;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Join;

/// <summary>A peer's response to the ping of a joining worker.</summary>
internal readonly record struct ProbedPeer(ulong Id, Response<ModelInfo> Pong);

/// <summary>The result of a <see cref="PeerProbe"/>.</summary>
/// <param name="Peers">The peers that were asked. Those that have responded come first, ordered from the most steps to the fewest.</param>
/// <param name="Found">
/// The manifest of the most advanced peer, or that of the relay if no peer has trained. It is null if it was not needed, could
/// not be fetched, or describes a run that this worker cannot join.
/// </param>
internal sealed record ProbeResult(ProbedPeer[] Peers, Manifest? Found = null)
{
    /// <summary>The reason why this worker must not train at all, or null.</summary>
    public string? Refusal { get; init; }
}

/// <summary>Asks the peers for their progress before the first step.</summary>
/// <remarks>
/// A starting worker does not know whether its run is already in progress. One random peer cannot tell it, because that
/// peer may be a newcomer too. So the probe pings many peers at once, sorts them by the steps in their models, and
/// fetches the <see cref="Manifest"/> of the most advanced one. If none has trained, it asks the relay instead. The
/// probe copies no weights; <see cref="LateJoin"/> does that with its result.
/// </remarks>
internal sealed class PeerProbe(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, AddressGossip? addresses, FirstContact contact)
{
    /// <summary>The maximum number of peers that are pinged.</summary>
    private const int MaxPeers = 64;

    /// <summary>The same through a relay, where each ping costs two handshakes, and all workers may start at once.</summary>
    private const int MaxRelayedPeers = 8;

    /// <summary>The number of new connections that stay open. Each one carries heartbeats, which would fill a slow link.</summary>
    private const int KeptConnections = 3;

    /// <summary>The pause before a worker repeats a request, or checks again for addresses.</summary>
    public static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    /// <summary>Returns the reason why this worker must not train if a peer has answered with another key; otherwise, null.</summary>
    public required Func<ProbedPeer[], ValueTask<string?>> CheckKeys { get; init; }

    /// <summary>Finds out how far the peers have trained, and which run they or the relay have.</summary>
    /// <param name="timeout">The time to wait for the first addresses.</param>
    /// <param name="needsDescription">See <see cref="Handover.NeedsDescription"/>.</param>
    public async Task<ProbeResult> RunAsync(TimeSpan timeout, bool needsDescription)
    {
        if (await contact.AwaitAsync().ConfigureAwait(false) is { } refusal)
            return new ProbeResult(Peers: []) { Refusal = refusal };

        TimeSpan deadline = context.Now + timeout;
        while (addresses is { IsStarting: true } && context.Now < deadline)
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);

        HashSet<ulong> trainers = [.. heartbeats.View.Live.Where(peer => peer.HasStepped).Select(peer => peer.Id)];
        ulong[] connected = [.. transport.ConnectedPeers];
        ulong[] candidates = ChooseCandidates(trainers, connected);
        if (timeout <= TimeSpan.Zero)
            return new ProbeResult(Peers: []);

        ulong[] firstRound = ChooseFirstRound(candidates, connected);
        ProbedPeer[] peers = await PingAllAsync(firstRound, known: []).ConfigureAwait(false);
        if (!HasAnyTrained(peers))
        {
            IEnumerable<ulong> secondRound = candidates.Except(firstRound)
                .Where(id => context.Peers.Relay is not null || trainers.Contains(id));
            peers = await PingAllAsync(secondRound, known: peers).ConfigureAwait(false);
        }

        if (await CheckKeys(peers).ConfigureAwait(false) is { } otherKey)
            return new ProbeResult(Peers: []) { Refusal = otherKey };

        await heartbeats.Experiments.CompleteAsync().ConfigureAwait(false);
        ReleaseExtraConnections(peers, connected);

        Manifest? manifest = null;
        if (!HasAnyTrained(peers))
            manifest = await FetchRelayManifestAsync(deadline).ConfigureAwait(false);
        else if (needsDescription)
            manifest = await FetchManifestAsync(context.Peers.Record(peers[0].Id)).ConfigureAwait(false);
        return new ProbeResult(peers, manifest);
    }

    /// <summary>Returns a random sample of the peers, which prefers those that report steps, and those within reach.</summary>
    private ulong[] ChooseCandidates(HashSet<ulong> trainers, ulong[] connected)
    {
        IEnumerable<ulong> trainersFirst = context.Peers.Ids
            .OrderByDescending(trainers.Contains)
            .ThenByDescending(id => context.Peers.Relay is not null && connected.Contains(id))
            .ThenByDescending(id => context.Peers.Find(id) is { HasAddress: true })
            .ThenBy(_ => context.Peers.NextRandom(int.MaxValue));
        return [.. trainersFirst.Take(context.Peers.Relay is null ? MaxPeers : MaxRelayedPeers)];
    }

    /// <summary>
    /// Returns the candidates to ping first. An attempt to connect to a peer behind NAT only times out. So where that can happen,
    /// the connected peers are asked first, and the others only if none of those has trained.
    /// </summary>
    private ulong[] ChooseFirstRound(ulong[] candidates, ulong[] connected)
    {
        ulong[] reachable = [.. candidates.Intersect(connected)];
        return transport.Pool.ConnectsAhead && reachable.Length > 0 ? reachable : candidates;
    }

    /// <summary>Releases the connections that the probe has opened, except for those to the most advanced peers.</summary>
    private void ReleaseExtraConnections(ProbedPeer[] mostAdvancedFirst, ulong[] connectedBefore)
    {
        IEnumerable<ulong> newlyConnected = mostAdvancedFirst.Select(peer => peer.Id).Except(connectedBefore);
        foreach (ulong id in newlyConnected.Skip(KeptConnections))
            transport.Pool.Release(id);
    }

    private static bool HasAnyTrained(ProbedPeer[] mostAdvancedFirst) => mostAdvancedFirst is [{ Pong.Value.ContainedSteps: > 0 }, ..];

    /// <summary>Returns the manifest of the run that the relay keeps; null if there is none that fits this worker.</summary>
    private async Task<Manifest?> FetchRelayManifestAsync(TimeSpan deadline)
    {
        // The first addresses may have come from another newcomer, so the relay gets time to answer too.
        while (addresses is { AwaitsRendezvous: true } && context.Peers.Relay is not { Keeps: true } && context.Now < deadline)
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);
        if (context.Peers.Relay is not { Keeps: true } relay)
            return null;
        return await FetchManifestAsync(relay.Record).ConfigureAwait(false);
    }

    /// <summary>Pings peers at the same time. Returns their responses and the known ones, the most advanced first.</summary>
    private async Task<ProbedPeer[]> PingAllAsync(IEnumerable<ulong> ids, ProbedPeer[] known)
    {
        List<ProbedPeer> peers = [.. known];
        Task<ProbedPeer>[] pings = [.. ids.Select(PingAsync)];
        foreach (Task<ProbedPeer> ping in pings)
            peers.Add(await ping.ConfigureAwait(false));
        return [.. peers.OrderByDescending(peer => (peer.Pong.IsSuccess, ProgressKey.Of(peer.Pong.Value)))];
    }

    private async Task<ProbedPeer> PingAsync(ulong id)
    {
        if (context.Peers.Record(id) is not { } peer)
        {
            var removed = new Failure(FailureKind.Leaving, "the peer has been removed");
            return new ProbedPeer(id, new Response<ModelInfo>(removed));
        }

        Response<ModelInfo> pong = await new Ping().SendAsync(transport, peer).ConfigureAwait(false);
        return new ProbedPeer(id, pong);
    }

    /// <summary>Fetches a source's manifest. Returns null if that fails, or if the source's run does not fit this worker.</summary>
    private async Task<Manifest?> FetchManifestAsync(PeerRecord? source)
    {
        if (source is null)
            return null;
        (_, Manifest? found) = await Manifest.FetchAsync(transport, source).ConfigureAwait(false);
        if (found is null)
            return null;

        SenderHeader own = heartbeats.Header;
        if (!own.TrainsLike(found.Header) || own.ConflictWith(found.Header) is not null)
            return null;
        if (found.IsOrphaned)
            return found;

        // The run has live workers. This worker can join them only if it could agree on a run ID with them as a stranger.
        RunId? agreedId = own.Run.Meet(found.Header.Run, isKnown: false);
        return agreedId is null ? null : found;
    }
}
