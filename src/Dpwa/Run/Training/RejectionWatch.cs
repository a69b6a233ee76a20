using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Training;

/// <summary>
/// Decides which of two workers that refuse each other must give up. Otherwise, both would train and save a model of their own. The
/// senior worker defines the run, and only one that has just begun gives up, so a misconfigured newcomer never ends a long training.
/// </summary>
internal sealed class RejectionWatch(WorkerContext context, Heartbeats heartbeats)
{
    /// <summary>Of workers that start within this time, the first name is senior. That also covers the skew of their clocks.</summary>
    private static readonly TimeSpan SameStart = TimeSpan.FromSeconds(10);

    private long _beganAt;

    /// <summary>The last refusal since the last step. A peer that has exited meanwhile sends no more.</summary>
    private Refusal? _last;

    /// <summary>Restarts the time in which this worker can be rejected, because it has declared a plan.</summary>
    public void Begin() => Volatile.Write(ref _beganAt, context.Now.Ticks);

    /// <summary>Notes the stamp of a peer's message. Any thread can call it.</summary>
    public void Heard(PeerRecord peer, in RunStamp theirs)
    {
        bool hasJustBegun = context.Now.Ticks - Volatile.Read(ref _beganAt) < PeerRecord.TimeToStart.Ticks;
        if (hasJustBegun && Judge(peer, theirs).Exists)
            Volatile.Write(ref _last, new(peer, theirs));
    }

    /// <summary>Returns the peer that rejects this worker, and why; null if none does. Call it between steps.</summary>
    /// <remarks>It judges again, because this worker may have loaded a checkpoint or declared its plan since the message.</remarks>
    public (PeerRecord Peer, Failure Reason)? Take()
    {
        Refusal? refusal = Interlocked.Exchange(ref _last, null);
        if (refusal is null)
            return null;
        Failure reason = Judge(refusal.Peer, refusal.Stamp);
        return reason.Exists ? (refusal.Peer, reason) : null;
    }

    /// <summary>Returns the reason why this worker must give up because of a peer; <c>default</c> if it need not.</summary>
    private Failure Judge(PeerRecord peer, in RunStamp theirs)
    {
        RunStamp own = heartbeats.Stamp;
        if (own.Run.HasOtherNumberThan(theirs.Run))
            return IsTooLate(own.Run, peer, theirs.Run) ? TooLate(own.Run, peer, theirs.Run) : default;

        // A program without a plan gets a refusal as the result of its step, and decides by itself what to do.
        if (own.Terms.Data == DataKind.None)
            return default;

        // A peer whose run has ended may be left over from an earlier experiment.
        if (theirs.Run.Standing == RunStanding.Ended)
            return default;

        // A peer that has not begun may still change its model.
        if (theirs is { Terms.Data: DataKind.None, Step: 0 })
            return default;

        RefusalReason? conflict = own.ConflictWith(theirs);
        bool areCompatible = conflict is null && !own.Run.HasOtherCheckpointThan(theirs.Run);
        if (areCompatible || !DefinesRun(peer))
            return default;
        if (conflict == RefusalReason.OtherModel)
            return new Failure(FailureKind.OtherModel, $"{context.Describe(peer.Id)} runs another model");
        return own.Explain(theirs, context.Describe(peer.Id));
    }

    /// <summary>Returns true if the peer is senior, and no senior worker accepts this one; otherwise, false.</summary>
    private bool DefinesRun(PeerRecord peer)
    {
        if (!IsSenior(context.NameOf(peer.Id), peer.Incarnation))
            return false;
        IEnumerable<WorkerEntry> accepting = heartbeats.View.Live.Where(other => other.Heartbeat > 0 && other.Id != peer.Id);
        return !accepting.Any(other => IsSenior(other.Name, other.Incarnation));
    }

    /// <summary>In a program that trains several times, returns true if the peer has gone on without this worker.</summary>
    private bool IsTooLate(RunId own, PeerRecord peer, RunId theirs)
    {
        if (!own.Precedes(theirs) || own.Standing == RunStanding.Ended)
            return false;

        // A worker that starts afresh has nothing to do with a program that has ended.
        if (own.Standing == RunStanding.Drawn && theirs.Standing == RunStanding.Ended)
            return false;

        // A peer that took part in this worker's run has only finished it first.
        return !heartbeats.View.All.Any(entry => entry.Id == peer.Id && entry.Heartbeat > 0);
    }

    private Failure TooLate(RunId own, PeerRecord peer, RunId theirs) => new(
        FailureKind.OtherRun,
        $"{context.Describe(peer.Id)} is in training {theirs.Number} of its program, but this process has only reached training "
        + $"{own.Number}, so it lacks the results in between. To join, skip the finished trainings and resume the present one from its "
        + "checkpoint. To avoid this, run each training as a command of its own");

    /// <summary>Returns true if a worker has started before this one. An incarnation is the time of the start.</summary>
    private bool IsSenior(string name, ulong incarnation)
    {
        long headStart = (long)(context.Incarnation - incarnation);
        if (Math.Abs(headStart) > SameStart.Ticks)
            return headStart > 0;
        return string.CompareOrdinal(name, context.Name) < 0;
    }

    private sealed record Refusal(PeerRecord Peer, RunStamp Stamp);
}
