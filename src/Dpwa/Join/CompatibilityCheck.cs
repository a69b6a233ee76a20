using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport.Wire;

namespace Dpwa.Join;

/// <summary>Whether a worker may continue the run that a manifest describes.</summary>
internal abstract record Compatibility
{
    /// <summary>The run is this worker's.</summary>
    public sealed record Fits : Compatibility;

    /// <summary>The run is not this worker's, and is no reason to give up either. The worker goes on as if it did not exist.</summary>
    public sealed record Unrelated(string Why) : Compatibility;

    /// <summary>The worker must not train.</summary>
    public sealed record Refused(string Reason) : Compatibility;
}

/// <summary>The one check of a run whose model a worker would take, whether a peer or the relay has described it.</summary>
internal sealed class CompatibilityCheck(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, Handover handover)
{
    private ProgressKey OwnProgress => ProgressKey.OfSteps(ledgers.ContainedSteps);

    /// <summary>Compares a run with this worker's training, model, plan and experiment. It changes nothing.</summary>
    /// <param name="run">The run.</param>
    /// <param name="isFurthest">
    /// true for the run that the <see cref="PeerProbe"/> has found. Other sources may have their fingerprints from a rejected worker.
    /// </param>
    public Compatibility Check(Manifest run, bool isFurthest = false)
    {
        // A program can train several times, and the relay may keep an earlier or a later one of its runs.
        if (heartbeats.Id.HasOtherNumberThan(run.Header.Run))
            return new Compatibility.Unrelated("belongs to another training of the program");

        // Live workers reject one that does not fit them, or give up themselves.
        RefusalReason? conflict = heartbeats.Header.ConflictWith(run.Header);
        bool isOfRival = handover.Experiment.ConflictsWith(run) && !(isFurthest && MustYieldTo(run));
        if (!run.IsOrphaned && (conflict is not null || isOfRival))
            return new Compatibility.Unrelated("belongs to another experiment");

        if (conflict is not null)
        {
            string how =
                conflict == RefusalReason.OtherModel ? "has another model" : heartbeats.Header.Terms.DifferenceOf(run.Header.Terms);
            return new Compatibility.Refused($"the run that the relay keeps {how}. {ExperimentCheck.StartAnew}");
        }

        return handover.Experiment.RefusalBy(run) is { } refusal ? new Compatibility.Refused(refusal) : new Compatibility.Fits();
    }

    /// <summary>Like <see cref="Check"/>, and takes over the fingerprints of a run that fits.</summary>
    public Compatibility Admit(Manifest run, bool isFurthest = false)
    {
        Compatibility verdict = Check(run, isFurthest);
        if (verdict is Compatibility.Fits)
            handover.Experiment.Accept(run.Run.Fingerprints, isLive: !run.IsOrphaned);
        else if (heartbeats.Id.HasOtherNumberThan(run.Header.Run) && heartbeats.Id.Precedes(run.Header.Run))
            NoteLaterTraining(run.Offer.Run);
        return verdict;
    }

    /// <summary>Returns true if a run is the one in which this worker trains, and not one that a rollback has abandoned.</summary>
    public bool IsSameRun(Manifest run) =>
        !heartbeats.Id.HasOtherNumberThan(run.Header.Run)
        && heartbeats.Header.ConflictWith(run.Header) is null
        && !handover.Experiment.ConflictsWith(run)
        && (handover.Rollback.Origin == 0 || handover.Rollback.Origin == run.Run.Origin);

    /// <summary>Returns why the relay's model or this worker's checkpoint would undo a rollback; null if neither would.</summary>
    public string? RollbackRefusal(Manifest run, in ModelInfo model, in Situation at)
    {
        var kept = ProgressKey.Of(model);

        // After a rollback, a program that loads the newest checkpoint finds one that the abandoned run has left.
        if (Reconciler.IsFarAhead(OwnProgress, kept, at) && handover.Rollback.IsForeignTo(run.Run.Origin))
        {
            return "the program has loaded a checkpoint of another run, which would replace this one's model. After a rollback, move the "
                + "later checkpoints of the abandoned run away";
        }

        bool wouldReplaceOwn = run.Offer.IsFinal || kept.IsAheadOf(OwnProgress);
        if (!wouldReplaceOwn || !handover.Rollback.IsUndoneBy(run.Run.Origin))
            return null;

        (string loaded, string newer) = handover.Rollback.Choice!.Value;
        return $"the program has loaded {loaded} although {newer} is newer, and the relay's model would undo that rollback. "
            + $"{RollbackCheck.Remedy}. To continue this run, load its newest checkpoint";
    }

    private void NoteLaterTraining(byte number)
    {
        // Without a checkpoint, this worker is about to be refused.
        handover.LatestTraining = number;
        if (handover.Experiment.HasCheckpoint)
            context.Log.Once("later run")?.RelayKeepsLaterRun(number);
    }

    /// <summary>Returns true if a live run of another experiment refuses this worker; false if it may have to give up itself.</summary>
    private bool MustYieldTo(Manifest run)
    {
        if (run.Offer.IsFinal)
            return true;

        // A rival that trains would have rejected this worker already, if it had the right to.
        if (heartbeats.Experiments.HasMetTrainingRival || handover.Experiment.HasCheckpoint)
            return false;

        // A rival that is far ahead before its first step continues the run, so a worker that would begin anew yields to it.
        return Reconciler.HasStartedEarlier(run.Offer.Progress, OwnProgress);
    }
}
