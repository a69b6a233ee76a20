using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.StateTransfer;

/// <summary>Downloads a peer's model, and makes it the shared state. Returns its description, or the failure.</summary>
internal delegate ValueTask<Response<ModelInfo>> CopyModel(PeerRecord peer, DownloadRequest request);

/// <summary>Copies the model of a random peer, or else of the relay, to a worker that joins late, before its first step.</summary>
internal sealed class LateJoin(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, AddressGossip? addresses, ReplicaClock clock, DecisionLog decisions,
    ScheduleTransfer schedules, CopyModel copy)
{
    private const int MaxFailures = 3;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    /// <summary>The longest wait for the saver of the last run, whose program may evaluate or upload the model first.</summary>
    private static readonly TimeSpan MaxWaitForSaver = TimeSpan.FromMinutes(10);

    private TimeSpan _progressedAt;

    /// <summary>The worker that has the final model of this program's last run; null if this one has it too, or there was none.</summary>
    public string? Saver { get; init; }

    /// <summary>Returns true if a relay is known to keep a model, so that it is worth waiting for.</summary>
    public required Func<bool> RelayHasModel { get; init; }

    /// <summary>Returns true if the method catches up with a peer that is ahead without a copy, given the peer's state.</summary>
    public Func<ModelInfo, bool> CatchesUpWith { get; init; } = static _ => false;

    /// <summary>
    /// Makes a peer's model the shared state, with its clock, step and ledger. Ends when it has arrived, when no peer has one that has
    /// been trained longer, or after a timeout without progress.
    /// </summary>
    /// <param name="timeout">The timeout.</param>
    /// <param name="isOptional">true to ask each peer only once, and to copy only a model that has been trained much longer: when
    /// all workers start together, none of them waits.</param>
    public async Task<BootstrapResult> RunAsync(TimeSpan timeout, bool isOptional)
    {
        TimeSpan began = context.Now;
        while (addresses is { IsStarting: true } && context.Now < began + timeout)
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);
        if (Saver is not null && await FollowSaverAsync(Saver).ConfigureAwait(false) is { } followed)
            return followed;
        BootstrapResult result = await AskPeersAsync(timeout, isOptional).ConfigureAwait(false);
        return result.HasModel ? result : await AskRelayAsync().ConfigureAwait(false) ?? result;
    }

    private async ValueTask<BootstrapResult> AskPeersAsync(TimeSpan timeout, bool isOptional)
    {
        _progressedAt = context.Now;
        string why = "this worker has no peers";
        var failures = context.Peers.Ids.ToDictionary(peer => peer, _ => 0);
        while (context.Now < _progressedAt + timeout && failures.Count > 0 && !context.IsClosing)
        {
            ulong id = Choose(failures.Keys);
            if (context.Peers.Record(id) is { } peer)
            {
                (Failure failure, BootstrapResult copied) = await CopyAsync(peer, isOptional || clock.Step > 0).ConfigureAwait(false);
                if (!failure.Exists)
                    return copied;
                why = failure.Text;

                // If one peer is not ahead, this worker is up to date.
                if (failure.Kind == FailureKind.NothingNewer)
                    break;

                // A busy peer has a model, so it is worth retrying.
                bool mayRetry = failure.Kind is FailureKind.Closed or FailureKind.Broken or FailureKind.TimedOut or FailureKind.Checksum;
                if (!isOptional && (failure.Kind == FailureKind.Busy || (mayRetry && ++failures[id] < MaxFailures)))
                {
                    await context.PauseAsync(RetryDelay).ConfigureAwait(false);
                    continue;
                }
            }

            failures.Remove(id);
        }

        return new(null, 0, 0, 0, default, context.IsClosing ? "this worker is shutting down" : why);
    }

    /// <summary>Copies the model that the relay keeps. Returns null if there is none that this worker needs.</summary>
    private async ValueTask<BootstrapResult?> AskRelayAsync()
    {
        for (_progressedAt = context.Now; !context.IsClosing; await context.PauseAsync(heartbeats.Interval).ConfigureAwait(false))
        {
            (Failure failure, BootstrapResult copied) = context.Peers.Relay is { Keeps: true } relay
                ? await ResumeAsync(relay.Record).ConfigureAwait(false)
                : (new(FailureKind.Unreachable, "that does not respond"), default);
            if (copied.HasModel)
                return copied;
            if (failure.Kind is FailureKind.OtherRun or FailureKind.OtherModel)
                return copied with { Refusal = $"{failure.Text}. For a new experiment, create a new token" };

            // Starting from scratch would lose the run, unless a peer trains.
            if (!failure.IsTransient || !RelayHasModel() || heartbeats.View.Trainers > 1 || heartbeats.Id.Number > 1)
                break;
            if (context.Now > _progressedAt + context.Options.OutageTimeout + context.Deadline)
                return copied with { Refusal = $"only the relay has its model, and {failure.Text}. Start the relay, and try again" };
            context.Log.Visible.Once("awaits relay")?.WaitsForKeptModel();
        }

        return null;
    }

    private async ValueTask<(Failure, BootstrapResult)> ResumeAsync(PeerRecord relay)
    {
        (Failure failure, Manifest? kept) = await Manifest.FetchAsync(transport, relay).ConfigureAwait(false);
        if (kept is null || heartbeats.Id.HasOtherNumberThan(kept.Stamp.Run))
        {
            if (kept is not null && heartbeats.Id.Precedes(kept.Stamp.Run))
                context.Log.Visible.Once("later run")?.RelayKeepsLaterRun(kept.Offer.Run);
            return (failure, default);
        }

        // Live workers reject a worker that does not fit them.
        if (heartbeats.Stamp.ConflictWith(kept.Stamp) is { } conflict)
        {
            string how = conflict == RefusalReason.OtherModel ? "has another model" : heartbeats.Stamp.Terms.DifferenceOf(kept.Stamp.Terms);
            return kept.IsOrphaned ? (new(FailureKind.OtherRun, $"the run that the relay keeps {how}"), default) : default;
        }

        heartbeats.SkipTo(kept.Offer.Run);
        if (kept.Stamp.HasSwitchedMethod)
            heartbeats.SwitchMethod();
        return await CopyAsync(relay, isOnlyIfNewer: true, kept.IsOrphaned ? kept : null).ConfigureAwait(false);
    }

    /// <summary>Continues a run whose workers are all gone, as from a checkpoint.</summary>
    private void Resumed(Manifest kept, bool hasCheckpoint)
    {
        heartbeats.Restore(kept.Stamp.Run.IsResumable ? kept.Stamp.Run.Value : 0, kept.Counts);
        if (kept is { Stamp.HasSwitchedMethod: true, Offer.IsFinal: false })
            clock.LoseResiduals();
        context.Log.Visible.ResumesFromRelay(clock.Info.Work, hasCheckpoint ? "keeps the state of its older checkpoint" : "starts anew");
    }

    /// <summary>
    /// Waits until the saver begins this run too, and copies its model, so that the training continues from the saved weights. Returns
    /// null if the two have the same weights anyway, as in a sweep, or if the saver does not come.
    /// </summary>
    private async ValueTask<BootstrapResult?> FollowSaverAsync(string saver)
    {
        TimeSpan began = context.Now, heardAt = began, maxSilence = context.Options.Timeout + context.Options.OutageTimeout;
        ulong id = NameHash.Of(saver);
        while (!context.IsClosing && context.Now < heardAt + maxSilence && context.Now < began + MaxWaitForSaver)
        {
            if (RouteTo(id) is { } peer && await new Ping().SendAsync(transport, peer).ConfigureAwait(false) is { IsSuccess: true } pong)
            {
                heardAt = context.Now;
                if (clock.Step == 0 && pong.Value.Version.InitialWeights == clock.Version.InitialWeights)
                    return null;
                (Failure failure, BootstrapResult copied) = await CopyFromAsync(peer).ConfigureAwait(false);
                if (failure.Kind is FailureKind.None or FailureKind.NothingNewer or FailureKind.OtherModel or FailureKind.OtherRun)
                    return copied with { Reason = failure.Text };
            }

            if (context.Now > began + context.Options.Timeout)
                context.Log.Visible.Once("awaits saver")?.WaitsForSavedWeights(saver);
            await context.PauseAsync(RetryDelay).ConfigureAwait(false);
        }

        context.Log.Visible.StartsWithoutSavedWeights(saver);
        return null;
    }

    /// <summary>Returns the saver. If it is behind NAT, any peer that has begun to train has its weights too.</summary>
    private PeerRecord? RouteTo(ulong saver) => context.Peers.Record(
        heartbeats.View.Live.Where(peer => peer.Steps > 0).Select(peer => peer.Id).Prepend(saver)
            .FirstOrDefault(transport.IsConnected, saver));

    /// <summary>Selects a random peer. If connection attempts may time out, connected peers are preferred.</summary>
    private ulong Choose(ICollection<ulong> peers)
    {
        ulong[] connected = [.. peers.Where(transport.IsConnected)];
        ulong[] candidates = connected.Length > 0 && transport.Pool.ConnectsAhead ? connected : [.. peers];
        return candidates[context.Peers.NextRandom(candidates.Length)];
    }

    private async ValueTask<(Failure, BootstrapResult)> CopyAsync(PeerRecord peer, bool isOnlyIfNewer, Manifest? orphan = null)
    {
        ModelInfo own = clock.Info;
        if (isOnlyIfNewer)
        {
            (Failure failure, ModelInfo theirs) = await new Ping().SendAsync(transport, peer).ConfigureAwait(false);
            if (failure.Exists)
                return (failure, default);
            if (!Staleness.IsWorthCopy(own.Clock, own.Work, theirs.Clock, theirs.Work) || (orphan is null && CatchesUpWith(theirs)))
                return (new(FailureKind.NothingNewer, $"the model of {context.Describe(peer.Id)} is not newer"), default);
        }

        return await CopyFromAsync(peer, orphan).ConfigureAwait(false);
    }

    private async ValueTask<(Failure, BootstrapResult)> CopyFromAsync(PeerRecord peer, Manifest? orphan = null)
    {
        ModelInfo own = clock.Info;
        var request = new DownloadRequest("to join the run", FetchPurpose.Copy) { Arrived = (_, _, _) => _progressedAt = context.Now };
        Response<ModelInfo> copied = await copy(peer, request).ConfigureAwait(false);
        if (!copied.IsSuccess)
            return (copied.Failure, default);
        ModelInfo source = copied.Value;
        clock.JoinedLate((long)source.Step);
        if (orphan is not null)
            Resumed(orphan, hasCheckpoint: own.Step > 0);
        else if (Saver is null)
            decisions.Met(ExchangeAction.Adopt, own, source);
        else
            context.Log.Visible.StartsFromPeer(Saver);
        await schedules.FetchAsync(peer.Id).ConfigureAwait(false);
        return (default, new(context.NameOf(peer.Id), source.Clock, (long)source.Step, context.PayloadBytes, default, null));
    }
}
