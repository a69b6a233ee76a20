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

/// <summary>Copies the model of the most advanced peer, or else of the relay, to a worker before its first step.</summary>
internal sealed class LateJoin(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaClock clock, DecisionLog decisions,
    RunEntry entry, CopyModel copy)
{
    private const int MaxFailures = 3;

    /// <summary>The longest wait for the saver of the last run, whose program may evaluate or upload the model first.</summary>
    private static readonly TimeSpan MaxWaitForSaver = TimeSpan.FromMinutes(10);

    private TimeSpan _progressedAt;
    private Manifest? _found;

    /// <summary>Whether a live peer has more work. Those that are starting from the same checkpoint have not.</summary>
    private bool _isPeerAhead;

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
    /// <param name="survey">The result of the <see cref="PeerSurvey"/>.</param>
    /// <param name="timeout">The timeout.</param>
    /// <param name="isOptional">true to ask each peer only once, and to copy only a model that has been trained much longer: when
    /// all workers start together, none of them waits.</param>
    public async Task<BootstrapResult> RunAsync(Survey survey, TimeSpan timeout, bool isOptional)
    {
        entry.Experiment.Accept(entry.Experiment.Restored, isLive: false);
        _found = survey.Found;
        _isPeerAhead = survey.Peers.Any(peer => peer.Pong.Value.Work > clock.Info.Work);
        if (Judge(_found) is { } refusal)
            return new() { Refusal = refusal };
        if (survey.Found is { IsOrphaned: false } live)
            entry.Apply(live.Run, isLive: true, hasWeights: false);
        if (Saver is not null && await FollowSaverAsync(Saver).ConfigureAwait(false) is { } followed)
            return followed;
        BootstrapResult result = await AskPeersAsync(survey.Peers, timeout, isOptional).ConfigureAwait(false);
        if (result is { HasModel: false, Refusal: null })
            result = await AskRelayAsync().ConfigureAwait(false) ?? result;
        if (result.Refusal is null)
            entry.Rollback.End(isFurthest: !result.HasModel && !_isPeerAhead);
        return result;
    }

    private async ValueTask<BootstrapResult> AskPeersAsync(SurveyedPeer[] peers, TimeSpan timeout, bool isOptional)
    {
        _progressedAt = context.Now;
        string why = peers is [{ Pong.IsSuccess: false } first, ..] ? first.Pong.Failure.Text
            : context.Peers.Count == 0 ? "this worker has no peers" : "the timeout has expired";
        var queue = new Queue<(ulong Id, Response<ModelInfo> Pong, int Failures)>(
            peers.Where(one => one.Pong.IsSuccess || !isOptional).Select(one => (one.Id, one.Pong, one.Pong.IsSuccess ? 0 : 1)));
        while (context.Now < _progressedAt + timeout && !context.IsClosing && queue.Count > 0)
        {
            (ulong id, Response<ModelInfo> pong, int failures) = queue.Dequeue();
            if (context.Peers.Record(id) is not { } peer)
                continue;
            (Failure failure, BootstrapResult copied) = isOptional || clock.Step > 0
                ? await CopyIfNewerAsync(peer, pong).ConfigureAwait(false)
                : await CopyFromAsync(peer).ConfigureAwait(false);
            if (!failure.Exists)
                return copied;
            why = failure.Text;

            // If the most advanced peer is not ahead, this worker is up to date.
            if (failure.Kind == FailureKind.NothingNewer && id == peers[0].Id)
                break;

            // A busy peer has a model, so it is worth retrying.
            bool mayRetry = failure.Kind is FailureKind.Closed or FailureKind.Broken or FailureKind.TimedOut or FailureKind.Checksum;
            if (failure.Kind == FailureKind.Busy || (!isOptional && mayRetry && ++failures < MaxFailures))
            {
                queue.Enqueue((id, pong, failures));
                await context.PauseAsync(PeerSurvey.RetryDelay).ConfigureAwait(false);
            }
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
            if (copied.HasModel || copied.Refusal is not null)
                return copied;
            if (failure.Kind is FailureKind.OtherRun or FailureKind.OtherModel)
                return copied with { Refusal = $"{failure.Text}. {ExperimentCheck.StartAnew}" };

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

        if (kept.IsOrphaned && Judge(kept) is { } refusal)
            return (default, new() { Refusal = refusal });
        heartbeats.Identity.SkipTo(kept.Offer.Run);
        Response<ModelInfo> pong = await new Ping().SendAsync(transport, relay).ConfigureAwait(false);
        if (!pong.IsSuccess)
            return (pong.Failure, default);
        if (JudgeRollback(kept, pong.Value) is { } undone)
            return (default, new() { Refusal = undone });

        // Each replacement loads the run's first checkpoint, so short-lived machines would repeat the same steps forever.
        bool isPastOrigin = entry.Rollback.HasLoaded(kept.Run.Origin) && pong.Value.Work > clock.Info.Work + Staleness.FewSteps;
        Manifest? orphan = kept.IsOrphaned ? kept : null;
        (failure, BootstrapResult copied) = isPastOrigin && !_isPeerAhead
            ? await CopyFromAsync(relay, orphan).ConfigureAwait(false)
            : await CopyIfNewerAsync(relay, pong, orphan).ConfigureAwait(false);

        // Waiting for the lower ranks, which are known to be gone, would cost checkpoints.
        if (kept is { IsOrphaned: true, Offer.IsFinal: false })
            heartbeats.History.ForgetRestored();
        return (failure, copied);
    }

    /// <summary>Returns why this worker must not join a run. If it may, returns null, and takes the run's fingerprints.</summary>
    private string? Judge(Manifest? found)
    {
        if (found is null)
            return null;
        if (entry.Experiment.RefusalBy(found) is { } refusal)
            return refusal;
        entry.Experiment.Accept(found.Run.Fingerprints, isLive: !found.IsOrphaned);
        return null;
    }

    /// <summary>Returns why the relay's model or this worker's checkpoint would undo a rollback; null if neither would.</summary>
    private string? JudgeRollback(Manifest kept, in ModelInfo model)
    {
        // A program that loads the newest checkpoint finds those that the abandoned run has left.
        ModelInfo own = clock.Info;
        bool wouldWin = !_isPeerAhead && Staleness.IsWorthCopy(model.Clock, model.Work, own.Clock, own.Work);
        if (wouldWin && entry.Rollback.IsForeignTo(kept.Run.Origin))
        {
            return "the program has loaded a checkpoint of another run, which would replace this one's model. After a rollback, move the "
                + "later checkpoints of the abandoned run away";
        }

        if (_isPeerAhead || !entry.Rollback.IsUndoneBy(kept.Run.Origin))
            return null;
        if (model.Work <= own.Work && !kept.Offer.IsFinal)
            return null;
        (string loaded, string newer) = entry.Rollback.Choice!.Value;
        return $"the program has loaded {loaded} although {newer} is newer, and the relay's model would undo that rollback. "
            + $"{RollbackCheck.Remedy}. To continue this run, load its newest checkpoint";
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
            await context.PauseAsync(PeerSurvey.RetryDelay).ConfigureAwait(false);
        }

        context.Log.Visible.StartsWithoutSavedWeights(saver);
        return null;
    }

    /// <summary>Returns the saver. If it is behind NAT, any peer that has begun to train has its weights too.</summary>
    private PeerRecord? RouteTo(ulong saver) => context.Peers.Record(
        heartbeats.View.Live.Where(peer => peer.Steps > 0).Select(peer => peer.Id).Prepend(saver)
            .FirstOrDefault(transport.IsConnected, saver));

    private async ValueTask<(Failure, BootstrapResult)> CopyIfNewerAsync(
        PeerRecord peer, Response<ModelInfo> pong, Manifest? orphan = null)
    {
        ModelInfo own = clock.Info;
        (Failure failure, ModelInfo theirs) = pong.IsSuccess ? pong : await new Ping().SendAsync(transport, peer).ConfigureAwait(false);
        if (failure.Exists)
            return (failure, default);

        // A checkpoint from just before a merge is only a few steps behind the mean, but lacks the peers' unsent updates.
        bool isWorthCopy = orphan is { Offer.IsFinal: true } || (orphan is { Offer.IsMerged: true } && theirs.Work > own.Work)
            || Staleness.IsWorthCopy(own.Clock, own.Work, theirs.Clock, theirs.Work);
        if (!isWorthCopy || (orphan is null && CatchesUpWith(theirs)))
            return (new(FailureKind.NothingNewer, $"the model of {context.Describe(peer.Id)} is not newer"), default);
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

        // A live run has moved on during the download.
        Manifest? manifest =
            orphan ?? (entry.NeedsDescription ? (await Manifest.FetchAsync(transport, peer).ConfigureAwait(false)).Value : null) ?? _found;
        if (Judge(manifest) is { } refusal)
            return (default, new() { Refusal = refusal });
        if (manifest is not null)
            entry.Apply(manifest.Run, isLive: orphan is null);
        LogCopy(peer, orphan, own, source);
        return (default, new(context.NameOf(peer.Id), source.Clock, (long)source.Step, context.PayloadBytes, default, null)
        {
            HasStaleAverages = context.Peers.IsRelay(peer.Id) && source.Work > manifest?.Offer.Work + Staleness.FewSteps,
        });
    }

    private void LogCopy(PeerRecord peer, Manifest? orphan, in ModelInfo own, in ModelInfo source)
    {
        bool hasCheckpoint = entry.Experiment.HasCheckpoint;
        bool relayWins = hasCheckpoint && context.Peers.IsRelay(peer.Id);
        string advice = hasCheckpoint ? $" {RollbackCheck.Remedy}." : "";
        string optimizer = own.Step > 0 ? "keeps the state of its older checkpoint" : "starts anew";
        if (orphan is { Offer.IsFinal: true })
            context.Log.Visible.FinishesFromRelay(advice);
        else if (orphan is not null)
            context.Log.Visible.ResumesFromRelay(clock.Work, optimizer, advice);
        else if (Saver is not null)
            context.Log.Visible.StartsFromPeer(Saver);
        else if (relayWins)
            context.Log.Visible.RelayOverrulesCheckpoint(clock.Work, advice);
        else
            decisions.Met(ExchangeAction.Adopt, own, source);

        if (context.Options.HasToken && entry.Rollback.IsUndoneBy(entry.Rollback.Origin))
            context.Log.Visible.LiveRunOverrulesCheckpoint(entry.Rollback.Choice!.Value.Loaded);
    }
}
