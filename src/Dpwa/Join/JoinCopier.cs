using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Join;

/// <summary>Downloads a peer's model, and makes it the shared state. Returns its description, or the failure.</summary>
internal delegate ValueTask<Response<ModelInfo>> CopyModel(PeerRecord peer, DownloadRequest request);

/// <summary>
/// Copies the model of one source for a <see cref="LateJoin"/>, and makes this worker continue that source's run.
/// </summary>
/// <remarks>
/// The methods take an <c>orphan</c>: the relay's manifest if the run has no live workers, and otherwise null.
/// </remarks>
internal sealed class JoinCopier(
    WorkerContext context, ITransport transport, ReplicaHistory history, DecisionLog decisions, RunEntry entry, CopyModel copy)
{
    /// <inheritdoc cref="LateJoin.Saver"/>
    public required string? Saver { get; init; }

    /// <inheritdoc cref="LateJoin.CatchesUpWith"/>
    public required Func<ModelInfo, bool> CatchesUpWith { get; init; }

    /// <summary>The manifest that the <see cref="PeerProbe"/> has found, if any.</summary>
    public required Manifest? Probed { get; init; }

    /// <summary>The time from which the join's timeouts count. Each part of a model that arrives moves it forward.</summary>
    public TimeSpan ProgressedAt { get; private set; }

    public void RestartTimeout() => ProgressedAt = context.Now;

    /// <summary>Copies a source's model if that is so far ahead of this worker's that it is worth the wait.</summary>
    /// <param name="peer">The source.</param>
    /// <param name="pong">Its response to an earlier ping. If that has failed, the source is asked again.</param>
    /// <param name="orphan">The relay's manifest if the run has no live workers.</param>
    public async ValueTask<JoinOutcome> CopyIfNewerAsync(PeerRecord peer, Response<ModelInfo> pong, Manifest? orphan = null)
    {
        ModelInfo own = history.Info;
        if (!pong.IsSuccess)
            pong = await new Ping().SendAsync(transport, peer).ConfigureAwait(false);
        if (!pong.IsSuccess)
            return new JoinOutcome.Failed(pong.Failure);

        if (!IsWorthCopy(own, pong.Value, orphan))
            return new JoinOutcome.Failed(new(FailureKind.NothingNewer, $"the model of {context.Describe(peer.Id)} is not newer"));
        return await CopyAsync(peer, orphan).ConfigureAwait(false);
    }

    /// <summary>Copies a source's model, with its step count and the description of its run.</summary>
    public async ValueTask<JoinOutcome> CopyAsync(PeerRecord peer, Manifest? orphan = null)
    {
        ModelInfo own = history.Info;
        var request = new DownloadRequest("to join the run", FetchPurpose.Copy)
        {
            IsUnconditional = Saver is not null,
            Arrived = (_, _, _) => RestartTimeout(),
        };
        Response<ModelInfo> copied = await copy(peer, request).ConfigureAwait(false);
        if (!copied.IsSuccess)
            return new JoinOutcome.Failed(copied.Failure);
        ModelInfo source = copied.Value;
        history.JoinedLate((long)source.Step);

        Manifest? manifest = orphan ?? await FetchLiveManifestAsync(peer).ConfigureAwait(false);

        // A live source has accepted this worker. If its fingerprints conflict nevertheless, it has them from a third worker,
        // and the comparison with that one decides who gives up.
        if (manifest is not null && !entry.Experiment.ConflictsWithLivePeer(manifest))
        {
            if (entry.Experiment.RefusalBy(manifest) is { } refusal)
                return new JoinOutcome.Refused(refusal);
            entry.Experiment.Accept(manifest.Run.Fingerprints, isLive: !manifest.IsOrphaned);
        }

        if (manifest is not null)
            entry.Apply(manifest.Run, isLive: orphan is null);

        LogCopy(peer, orphan, own, source);
        var result = new BootstrapResult(
            context.NameOf(peer.Id), source.Clock, (long)source.Step, context.PayloadBytes, Waited: default, Reason: null)
        {
            HasStaleAverages = context.Peers.IsRelay(peer.Id)
                && source.ContainedSteps > manifest?.Offer.ContainedSteps + Staleness.FewSteps,
        };
        return new JoinOutcome.Copied(result);
    }

    private bool IsWorthCopy(in ModelInfo own, in ModelInfo theirs, Manifest? orphan)
    {
        bool isFarAhead = Staleness.IsWorthCopy(own.Clock, own.ContainedSteps, theirs.Clock, theirs.ContainedSteps);
        if (orphan is null)
            return isFarAhead && !CatchesUpWith(theirs);
        if (isFarAhead || orphan.Offer.IsFinal)
            return true;

        // No peer would bring the relay's steps later, so only a checkpoint that is about as new spares the copy. One from just
        // before a merge does not, because it lacks the peers' unsent updates.
        bool keepsCheckpoint = own.ContainedSteps > 0 && !orphan.Offer.IsMerged;
        return theirs.ContainedSteps > own.ContainedSteps && !keepsCheckpoint;
    }

    /// <summary>Fetches the manifest again if it is needed, because a live run has moved on during the download.</summary>
    private async ValueTask<Manifest?> FetchLiveManifestAsync(PeerRecord peer)
    {
        if (!entry.NeedsDescription)
            return Probed;
        (_, Manifest? current) = await Manifest.FetchAsync(transport, peer).ConfigureAwait(false);
        return current ?? Probed;
    }

    private void LogCopy(PeerRecord peer, Manifest? orphan, in ModelInfo own, in ModelInfo source)
    {
        bool hasCheckpoint = entry.Experiment.HasCheckpoint;
        bool relayWins = hasCheckpoint && context.Peers.IsRelay(peer.Id);
        RollbackCheck rollback = entry.Rollback;
        bool mayUndoRollback = hasCheckpoint && Saver is null && (!rollback.HasCompared || rollback.IsUndoneBy(rollback.Origin));
        string advice = hasCheckpoint && !mayUndoRollback ? $" {RollbackCheck.Remedy}." : "";
        string optimizer = own.Step > 0 ? "keeps the state of its older checkpoint" : "starts anew";
        if (orphan is { Offer.IsFinal: true })
            context.Log.Visible.FinishesFromRelay(advice);
        else if (orphan is not null)
            context.Log.Visible.ResumesFromRelay(history.ContainedSteps, optimizer, advice);
        else if (Saver is not null)
            context.Log.Visible.StartsFromPeer(Saver);
        else if (relayWins)
            context.Log.Visible.RelayOverrulesCheckpoint(history.ContainedSteps, advice);
        else
            decisions.Met(ExchangeAction.Adopt, own, source);

        if (mayUndoRollback)
        {
            string remedy = context.Options.HasToken ? RollbackCheck.Remedy : RollbackCheck.RemedyWithoutToken;
            context.Log.Visible.ReplacesCheckpoint(remedy);
        }
    }
}
