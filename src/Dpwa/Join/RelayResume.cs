using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Join;

/// <summary>
/// Continues a run from the model that the relay keeps. A <see cref="LateJoin"/> tries this last, when no peer has provided a
/// model, for example because all machines of the run were preempted.
/// </summary>
/// <remarks>
/// Each attempt fetches the relay's <see cref="Manifest"/>, and checks that it describes the same run and experiment,
/// and that no rollback would be undone (see <see cref="RollbackCheck"/>). The <see cref="JoinCopier"/> then copies the
/// model if it is newer. A run is <i>orphaned</i> if none of its connected workers has a model. Transient failures are
/// retried only while the relay has the only model.
/// </remarks>
internal sealed class RelayResume(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaHistory history, RunEntry entry, JoinCopier copier)
{
    /// <inheritdoc cref="LateJoin.RelayHasModel"/>
    public required Func<bool> RelayHasModel { get; init; }

    /// <summary>Whether a live peer has more work than this worker. A peer that starts from the same checkpoint does not.</summary>
    public required bool IsPeerAhead { get; init; }

    /// <summary>Copies the relay's model. A failure is retried, or ends as a refusal, or makes the join skip the relay.</summary>
    public async ValueTask<JoinOutcome> RunAsync()
    {
        copier.RestartTimeout();
        while (!context.IsClosing)
        {
            JoinOutcome outcome = await AskOnceAsync().ConfigureAwait(false);
            if (outcome is not JoinOutcome.Failed(Failure failure))
                return outcome;
            if (failure.Kind is FailureKind.OtherRun or FailureKind.OtherModel)
                return new JoinOutcome.Refused($"{failure.Text}. {ExperimentCheck.StartAnew}");
            if (!failure.IsTransient || !HasOnlyModel())
                break;
            if (context.Now > copier.ProgressedAt + context.Options.OutageTimeout + context.Deadline)
                return new JoinOutcome.Refused($"only the relay has its model, and {failure.Text}. Start the relay, and try again");

            context.Log.Visible.Once("awaits relay")?.WaitsForKeptModel();
            await context.PauseAsync(heartbeats.Interval).ConfigureAwait(false);
        }

        return new JoinOutcome.Skipped();
    }

    /// <summary>
    /// Returns true if the relay has a model and no peer trains, in a program's first run. Starting from scratch would then lose the run.
    /// </summary>
    private bool HasOnlyModel() => RelayHasModel() && heartbeats.View.Trainers <= 1 && heartbeats.Id.Number <= 1;

    /// <summary>Checks that the relay keeps this worker's run, and then resumes it.</summary>
    private async ValueTask<JoinOutcome> AskOnceAsync()
    {
        if (context.Peers.Relay is not { Keeps: true, Record: var relay })
            return new JoinOutcome.Failed(new Failure(FailureKind.Unreachable, "that does not respond"));
        (Failure failure, Manifest? manifest) = await Manifest.FetchAsync(transport, relay).ConfigureAwait(false);
        if (manifest is null)
            return new JoinOutcome.Failed(failure);

        // A program can train several times, and the relay may keep an earlier or a later one of its runs.
        if (heartbeats.Id.HasOtherNumberThan(manifest.Header.Run))
        {
            if (heartbeats.Id.Precedes(manifest.Header.Run))
                context.Log.Visible.Once("later run")?.RelayKeepsLaterRun(manifest.Offer.Run);
            return new JoinOutcome.Skipped();
        }

        if (heartbeats.Header.ConflictWith(manifest.Header) is { } conflict)
            return OutcomeOfConflict(manifest, conflict);
        if (manifest.IsOrphaned)
        {
            if (entry.Experiment.RefusalBy(manifest) is { } refusal)
                return new JoinOutcome.Refused(refusal);
            entry.Experiment.Accept(manifest.Run.Fingerprints, isLive: false);
        }
        else if (entry.Experiment.ConflictsWithLivePeer(manifest))
        {
            // The model comes from a live worker, and the comparison with that one decides who gives up.
            return new JoinOutcome.Skipped();
        }

        return await ResumeAsync(relay, manifest).ConfigureAwait(false);
    }

    private JoinOutcome OutcomeOfConflict(Manifest manifest, RefusalReason conflict)
    {
        // If the run has live workers, they reject a worker that does not fit them.
        if (!manifest.IsOrphaned)
            return new JoinOutcome.Skipped();
        string how = conflict == RefusalReason.OtherModel
            ? "has another model"
            : heartbeats.Header.Terms.DifferenceOf(manifest.Header.Terms);
        return new JoinOutcome.Failed(new Failure(FailureKind.OtherRun, $"the run that the relay keeps {how}"));
    }

    /// <summary>Decides between the relay's model and the weights that the program has loaded.</summary>
    private async ValueTask<JoinOutcome> ResumeAsync(PeerRecord relay, Manifest manifest)
    {
        heartbeats.Identity.SkipTo(manifest.Offer.Run);
        Response<ModelInfo> pong = await new Ping().SendAsync(transport, relay).ConfigureAwait(false);
        if (!pong.IsSuccess)
            return new JoinOutcome.Failed(pong.Failure);
        if (RollbackRefusal(manifest, pong.Value) is { } refusal)
            return new JoinOutcome.Refused(refusal);

        // If the run began from a checkpoint, each replacement machine loads that again. Even a small lead of the relay is then
        // worth a copy, or short-lived machines would repeat the same steps forever.
        bool isPastOrigin =
            entry.Rollback.HasLoaded(manifest.Run.Origin) && pong.Value.ContainedSteps > history.Info.ContainedSteps + Staleness.FewSteps;
        Manifest? orphan = manifest.IsOrphaned ? manifest : null;
        JoinOutcome outcome = isPastOrigin && !IsPeerAhead
            ? await copier.CopyAsync(relay, orphan).ConfigureAwait(false)
            : await copier.CopyIfNewerAsync(relay, pong, orphan).ConfigureAwait(false);

        // The run's earlier workers are known to be gone. Waiting for those with lower ranks would cost checkpoints.
        if (manifest is { IsOrphaned: true, Offer.IsFinal: false })
            heartbeats.History.ForgetRestored();
        return outcome;
    }

    /// <summary>Returns why the relay's model or this worker's checkpoint would undo a rollback; null if neither would.</summary>
    private string? RollbackRefusal(Manifest manifest, in ModelInfo model)
    {
        if (IsPeerAhead)
            return null;

        // After a rollback, a program that loads the newest checkpoint finds one that the abandoned run has left.
        ModelInfo own = history.Info;
        bool isCheckpointFarAhead = Staleness.IsWorthCopy(model.Clock, model.ContainedSteps, own.Clock, own.ContainedSteps);
        if (isCheckpointFarAhead && entry.Rollback.IsForeignTo(manifest.Run.Origin))
        {
            return "the program has loaded a checkpoint of another run, which would replace this one's model. After a rollback, move the "
                + "later checkpoints of the abandoned run away";
        }

        if (!entry.Rollback.IsUndoneBy(manifest.Run.Origin))
            return null;
        if (model.ContainedSteps <= own.ContainedSteps && !manifest.Offer.IsFinal)
            return null;
        (string loaded, string newer) = entry.Rollback.Choice!.Value;
        return $"the program has loaded {loaded} although {newer} is newer, and the relay's model would undo that rollback. "
            + $"{RollbackCheck.Remedy}. To continue this run, load its newest checkpoint";
    }
}
