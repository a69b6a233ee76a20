using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Microsoft.Extensions.Logging;

namespace Dpwa.Join;

/// <summary>Downloads a peer's model, and makes it the shared state. Returns its description, or the failure.</summary>
internal delegate ValueTask<Response<ModelInfo>> CopyModel(PeerRecord peer, DownloadRequest request);

/// <summary>Copies the model of one source for a <see cref="LateJoin"/>, and makes this worker continue that source's run.</summary>
internal sealed class JoinCopier(
    WorkerContext context, ITransport transport, ReplicaLedgers ledgers, DecisionLog decisions, Handover handover,
    CompatibilityCheck compatibility, CopyModel copy)
{
    /// <summary>The manifest of the live run that the <see cref="PeerProbe"/> has found, if any.</summary>
    public Manifest? LiveRun { get; set; }

    /// <summary>The time from which the join's timeouts count. Each part of a model that arrives moves it forward.</summary>
    public TimeSpan ProgressedAt { get; private set; }

    /// <summary>The models whose download has begun, if their progress is worth keeping.</summary>
    public List<SeenModel> Seen { get; } = [];

    public void RestartTimeout() => ProgressedAt = context.Now;

    /// <summary>Copies a source's model, with its step count and the description of its run. The result may be a refusal.</summary>
    /// <param name="peer">Whom to ask; null if it has been removed.</param>
    /// <param name="source">The source.</param>
    /// <param name="saver">See <see cref="LateJoin.Saver"/>.</param>
    public async ValueTask<Response<BootstrapResult>> CopyAsync(PeerRecord? peer, JoinSource source, string? saver)
    {
        if (peer is null)
            return new Response<BootstrapResult>(new Failure(FailureKind.Leaving, "the peer has been removed"));

        ModelInfo own = ledgers.Info;
        var request = new DownloadRequest("to join the run", FetchPurpose.Copy)
        {
            IsUnconditional = saver is not null,
            Began = source.Kind == SourceKind.Saver ? null : NoteSeen,
            Arrived = (_, _, _) => RestartTimeout(),
        };
        (Failure failure, ModelInfo model) = await copy(peer, request).ConfigureAwait(false);
        if (failure.Exists)
            return new Response<BootstrapResult>(failure);

        // Another peer may have finished the download for one that was lost.
        peer = context.Peers.Record(model.Sender) ?? peer;
        ledgers.JoinedLate((long)model.Step);
        Manifest? orphan = source.Manifest is { IsOrphaned: true } ? source.Manifest : null;
        Manifest? manifest = orphan ?? await FetchLiveManifestAsync(peer).ConfigureAwait(false);
        if (manifest is not null)
        {
            if (compatibility.Admit(manifest) is Compatibility.Refused(string reason))
                return new Response<BootstrapResult>(Failure: default, new BootstrapResult { Refusal = reason });
            handover.Apply(manifest.Run, isLive: orphan is null);
        }

        LogCopy(peer, orphan, saver, own, model, manifest?.Run.ProgramSteps ?? 0);
        var result = new BootstrapResult(
            context.NameOf(peer.Id), model.Clock, (long)model.Step, context.PayloadBytes, Waited: default, Reason: null)
        {
            HasStaleAverages = source.Kind == SourceKind.Relay && manifest is not null && IsUpdatedByPackets(model, manifest),
        };
        return new Response<BootstrapResult>(Failure: default, result);
    }

    private void NoteSeen(ModelInfo model, Ledger ledger)
    {
        if (ExperimentCheck.IsWorthKeeping(ledger.Coverage))
            Seen.Add(new SeenModel(model.Sender, ledger.ContainedSteps));
    }

    /// <summary>Returns true if the relay's weights are newer than its last whole copy, which alone refreshes moving averages.</summary>
    private static bool IsUpdatedByPackets(in ModelInfo model, Manifest manifest) =>
        Reconciler.IsStepsAhead(ProgressKey.Of(model), manifest.Offer.Progress);

    /// <summary>Fetches the manifest again if it is needed, because a live run has moved on during the download.</summary>
    private async ValueTask<Manifest?> FetchLiveManifestAsync(PeerRecord peer)
    {
        if (!handover.NeedsDescription)
            return LiveRun;
        (_, Manifest? current) = await Manifest.FetchAsync(transport, peer).ConfigureAwait(false);
        return current ?? LiveRun;
    }

    private void LogCopy(PeerRecord peer, Manifest? orphan, string? saver, in ModelInfo own, in ModelInfo source, long programSteps)
    {
        bool hasCheckpoint = handover.Experiment.HasCheckpoint;
        bool relayWins = hasCheckpoint && context.Peers.IsRelay(peer.Id);
        RollbackCheck rollback = handover.Rollback;
        bool mayUndoRollback = hasCheckpoint && saver is null && (!rollback.HasCompared || rollback.IsUndoneBy(rollback.Origin));
        string advice = hasCheckpoint && !mayUndoRollback ? $" {RollbackCheck.Remedy}." : "";
        string optimizer = own.Step > 0 ? "keeps the state of its older checkpoint" : "starts anew";
        string position = ledgers.SharedLedger(new Ledger()).DescribeStepOf(programSteps);
        if (orphan is { Offer.IsFinal: true })
            context.Log.FinishesFromRelay(advice);
        else if (orphan is not null)
            context.Log.ResumesFromRelay(position, optimizer, advice);
        else if (saver is not null)
            context.Log.StartsFromPeer(saver);
        else if (relayWins)
            context.Log.RelayOverrulesCheckpoint(position, advice);
        else
            decisions.Met(ExchangeAction.Adopt, own, source);

        if (mayUndoRollback)
        {
            string remedy = context.Options.HasToken ? RollbackCheck.Remedy : RollbackCheck.RemedyWithoutToken;

            // Unless the program is known to have passed over a later checkpoint, this is an ordinary restart.
            context.Log.ReplacesCheckpoint(rollback.HasCompared ? LogLevel.Warning : LogLevel.Information, remedy);
        }
    }
}
