using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;

namespace Dpwa.Run.Ending;

/// <summary>Decides how long a worker that has finished waits for peers that still train, or that it has no route to.</summary>
internal sealed class TrainerWait(WorkerContext context, Heartbeats heartbeats, EndRequest request)
{
    /// <summary>The steps, beyond a timeout, for which a complete plan waits for the residuals of stragglers.</summary>
    private const int StragglerSteps = 4;

    /// <summary>The heartbeats of a peer that may be on their way, and so say nothing about the present.</summary>
    private const int BeatsInFlight = 2;

    private readonly TimeSpan _began = context.Now;
    private readonly WorkerEntry[] _known = heartbeats.View.Live;
    private TimeSpan? _strandedAt;

    public EndRequest Request => request;

    /// <summary>Whether the wait has timed out. Peers that finish at the same moment get a heartbeat interval to announce it.</summary>
    public bool HasExpired => Elapsed >= request.Wait && Elapsed >= heartbeats.Interval;

    private TimeSpan Elapsed => context.Now - _began;

    private bool IsLong => Elapsed > FailureDetector.Dead * heartbeats.Interval;

    /// <summary>Returns true if no trainer is worth waiting for. The shortest wait of any worker applies to all.</summary>
    /// <param name="record">The record.</param>
    /// <param name="skipsStragglers">true if the last step of a straggler would add nothing.</param>
    public bool IsOver(RecordView record, bool skipsStragglers)
    {
        WorkerEntry[] trainers = TrainersIn(record);
        if (HasExpired && trainers is not [] && !(request.IsLeaving && trainers.Any(peer => peer.Heartbeat > 0)))
            heartbeats.Publish(self => self with { HasStoppedWaiting = true });
        if (IsLong)
            Report(record);

        // A silent worker may be completing the run on the other side of an outage, and a lower rank is to save.
        skipsStragglers &= Elapsed >= context.Options.Timeout + StragglerSteps * request.Step;
        return trainers.All(peer =>
            skipsStragglers && peer.Heartbeat > 0 && !heartbeats.Liveness.MayBeInOutage(peer.Id) && record.Self.Precedes(peer));
    }

    /// <summary>Returns true if a preempted worker may leave the run to its peers; otherwise, false.</summary>
    /// <remarks>Only a newer entry shows that a peer trains on. If all leave while their heartbeats are held up, one must stay.</remarks>
    public bool MayLeave(RecordView record)
    {
        // A relay needs a moment to show that peers which have never joined are not just out of reach.
        return request.IsLeaving
            && (record.CutOff.Any(peer => peer.Heartbeat > 0 || IsLong) || (HasExpired && TrainersIn(record).Any(TrainsOn)));

        bool TrainsOn(WorkerEntry peer) => peer.Heartbeat > (Array.Find(_known, old => old.Id == peer.Id)?.Heartbeat + BeatsInFlight ?? 0);
    }

    /// <summary>Returns true if this worker has had no route to some peers for too long, and has nobody else to wait for.</summary>
    public bool IsStranded(RecordView record)
    {
        bool isStuck = record is { CutOff: not [], Silent: [] } && TrainersIn(record) is [] && !record.AnyIs(RunStage.Saver);
        _strandedAt = isStuck ? _strandedAt ?? Elapsed : null;

        // A worker that has a route to these peers may be about to report that they are dead.
        return Elapsed >= _strandedAt + FailureDetector.Timeout * heartbeats.Interval && Elapsed >= context.Options.OutageTimeout;
    }

    private static WorkerEntry[] TrainersIn(RecordView record) =>
        record.Live.Append(record.Self).Any(one => one is { HasStoppedWaiting: true, Accepted: 0 })
            ? []
            : Array.FindAll(record.Live, peer => peer.Stage == RunStage.Training);

    private void Report(RecordView record)
    {
        WorkerLog log = context.Log.Visible;
        WorkerEntry[] silent = [.. record.Silent.Union(record.CutOff)];
        foreach (WorkerEntry peer in silent)
            log.Once("silent", peer.Name)?.WaitsForSilent(peer.Name, "final merge", context.Options.OutageTimeout.TotalSeconds);
        string howLong = request.Wait is { } limit ? $"for up to {limit.TotalSeconds:0} s" : "until it has finished";
        foreach (WorkerEntry peer in TrainersIn(record).Except(silent))
            log.Once($"trains {_began}", peer.Name)?.MergeWaits(peer.Name, howLong);
    }
}
