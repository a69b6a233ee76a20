using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;

namespace Dpwa.FinalMerge;

/// <summary>Decides how long a worker that has finished waits for peers that still train, or that it has no route to.</summary>
internal sealed class TrainerWait(WorkerContext context, Heartbeats heartbeats, MergeView first, EndRequest request)
{
    /// <summary>The steps, beyond a timeout, for which a complete plan waits for the residuals of stragglers.</summary>
    private const int StragglerSteps = 4;

    /// <summary>The heartbeats of a peer that may be on their way, and so say nothing about the present.</summary>
    private const int BeatsInFlight = 2;

    private readonly TimeSpan _began = context.Now;

    /// <summary>The entries of the live peers when the wait began.</summary>
    private readonly WorkerEntry[] _known = first.Awaited;

    /// <summary>The elapsed time since which only peers without a route hold up the merge; null if that is not so.</summary>
    private TimeSpan? _strandedAt;

    public EndRequest Request => request;

    /// <summary>Whether the wait has timed out. Peers that finish at the same moment get a heartbeat interval to announce it.</summary>
    public bool HasExpired => Elapsed >= request.Wait && Elapsed >= heartbeats.Interval;

    /// <summary>Whether this worker has had no route to some peers for too long, and has nobody else to wait for.</summary>
    /// <remarks>It waits a few more heartbeats, because a worker with a route may be about to report them dead.</remarks>
    public bool IsStranded =>
        Elapsed >= _strandedAt + FailureDetector.Timeout * heartbeats.Interval && Elapsed >= context.Options.OutageTimeout;

    private TimeSpan Elapsed => context.Now - _began;

    private bool IsLong => Elapsed > FailureDetector.Dead * heartbeats.Interval;

    /// <summary>Updates <see cref="IsStranded"/>. Call it with each new membership table.</summary>
    public void Observe(MergeView view)
    {
        bool awaitsOthers = TrainersIn(view).Length > 0 || view.AnyIs(RunStage.Saver);
        bool isCutOff = view.WithoutRoute.Length > 0 && !view.Members.AnyIs(MemberStatus.Suspect);
        if (isCutOff && !awaitsOthers)
            _strandedAt ??= Elapsed;
        else
            _strandedAt = null;
    }

    /// <summary>Tells the peers if the wait has expired, which ends theirs too. Tells the user if it takes long.</summary>
    public void Announce(MergeView view)
    {
        if (HasExpired && MayEndRunFor(TrainersIn(view)))
            heartbeats.Publish(self => self with { HasStoppedWaiting = true });
        if (IsLong)
            Report(view);
    }

    /// <summary>Returns true if no trainer is worth waiting for. The shortest wait of any worker applies to all.</summary>
    /// <param name="view">The membership table.</param>
    /// <param name="skipsStragglers">true if the last step of a straggler would add nothing.</param>
    public bool IsOver(MergeView view, bool skipsStragglers)
    {
        WorkerEntry[] trainers = TrainersIn(view);
        if (trainers.Length == 0)
            return true;
        if (!skipsStragglers || Elapsed < context.Options.Timeout + StragglerSteps * request.Step)
            return false;
        return trainers.All(peer => CanSkip(peer, view.Self));
    }

    /// <summary>Returns true if a preempted worker may leave the run to its peers; otherwise, false.</summary>
    public bool MayLeave(MergeView view)
    {
        if (!request.IsLeaving)
            return false;

        // A peer that has never joined looks cut off until the relay has answered, so it counts only after a while.
        if (view.WithoutRoute.Any(peer => peer.HasJoined || IsLong))
            return true;
        return HasExpired && TrainersIn(view).Any(TrainsOn);
    }

    /// <summary>A preempted worker must not end the run for peers that really train, only for those that never came.</summary>
    private bool MayEndRunFor(WorkerEntry[] trainers)
    {
        if (request.IsLeaving && trainers.Any(peer => peer.HasJoined))
            return false;
        return trainers.Length > 0;
    }

    /// <summary>
    /// Returns true if the merge may begin without a straggler. It must wait for a suspect one, which may be completing
    /// the run on the other side of an outage, and for a lower rank, which is to be the saver.
    /// </summary>
    private bool CanSkip(WorkerEntry straggler, WorkerEntry self) =>
        straggler.HasJoined && !heartbeats.Liveness.MayBeInOutage(straggler.Id) && self.Precedes(straggler);

    /// <summary>
    /// Returns true if a trainer's entry is newer than this wait. If all workers are preempted while their heartbeats
    /// are delayed, each still sees the others training, but one of them must stay for the merge.
    /// </summary>
    private bool TrainsOn(WorkerEntry trainer)
    {
        WorkerEntry? before = Array.Find(_known, entry => entry.Id == trainer.Id);
        if (before is null)
            return trainer.HasJoined;
        return trainer.Heartbeat > before.Heartbeat + BeatsInFlight;
    }

    /// <summary>Returns the peers that still train; none once any worker has stopped waiting for them.</summary>
    private static WorkerEntry[] TrainersIn(MergeView view)
    {
        if (view.Awaited.Append(view.Self).Any(worker => worker is { HasStoppedWaiting: true, Accepted: 0 }))
            return [];
        return Array.FindAll(view.Awaited, peer => peer.Stage == RunStage.Training);
    }

    private void Report(MergeView view)
    {
        WorkerEntry[] unheard = [.. view.Members.Gone.Where(peer => peer.Status == MemberStatus.Suspect).Union(view.WithoutRoute)];
        foreach (WorkerEntry peer in unheard)
            context.Log.Once("silent", peer.Name)?.WaitsForSilent(peer.Name, "final merge", context.Options.OutageTimeout.TotalSeconds);
        string howLong = request.Wait is { } limit ? $"for up to {limit.TotalSeconds:0} s" : "until it has finished";
        foreach (WorkerEntry peer in TrainersIn(view).Except(unheard))
            context.Log.Once($"trains {_began}", peer.Name)?.MergeWaits(peer.Name, howLong);
    }
}
