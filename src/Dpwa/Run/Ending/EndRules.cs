using Dpwa.Cluster.Membership;
using static Dpwa.Cluster.Membership.RunStage;

namespace Dpwa.Run.Ending;

/// <summary>The events that change a worker's <see cref="RunStage"/>.</summary>
internal enum EndEvent
{
    /// <summary>The worker has taken its last step, and has sent its last messages.</summary>
    LoopEnded,

    /// <summary>The wait for the trainers is over, and there is no final model.</summary>
    MergeIsDue,

    /// <summary>The saver has the contributions, and is about to overwrite its model with their mean.</summary>
    MeanIsReady,

    /// <summary>The worker has accepted a peer's final model, and has the weights if it needs them and can get them.</summary>
    ResultArrived,

    /// <summary>The program waits for a save that nobody has confirmed. It repeats whenever the record changes.</summary>
    SaveIsDue,

    SaveFailed,

    /// <summary>The worker ends without a final model: it is preempted, cut off or too late, or its weights are not finite.</summary>
    GaveUp,

    /// <summary>The program takes another step in a run that it has left.</summary>
    Rejoined,
}

/// <summary>The state machine of the end of a run. It has one role: the saver averages the workers' models, and saves.</summary>
/// <remarks>
/// There is no quorum, so each connected group of workers has a saver. A worker that shuts down is <see cref="Left"/> whatever its
/// stage, and the next run begins with a new record.
/// </remarks>
internal static class EndRules
{
    /// <summary>Returns this worker's stage after an event.</summary>
    /// <param name="record">The record, without the peers whose final model this worker rejects, or whose save has timed out.</param>
    /// <param name="happened">The event.</param>
    public static RunStage Next(RecordView record, EndEvent happened) => (record.Self.Stage, happened) switch
    {
        (RunStage.Training, EndEvent.LoopEnded) => Finished,

        // Workers that are cut off from each other would each save a model. A standby looks at the record only when it has to save.
        (Finished, EndEvent.MergeIsDue) when record.CutOff is [] && FirstOf(record, Finished) == record.Self => Saver,
        (Saver, EndEvent.MeanIsReady) when record.CutOff is not [] || HasRival(record) => Finished,

        (Finished, EndEvent.ResultArrived) when IsSaverLost(record) && SaverIn(record) == record.Self => Saver,
        (Finished, EndEvent.ResultArrived) => Standby,

        (Standby or Resigned, EndEvent.SaveIsDue) => SaverIn(record) == record.Self ? Saver : Standby,
        (Saver, EndEvent.SaveIsDue) when IsReplaced(record) => Standby,
        (Saver, EndEvent.SaveFailed) => Resigned,

        (_, EndEvent.GaveUp) => Left,
        (Left, EndEvent.Rejoined) => RunStage.Training,
        (var stage, _) => stage,
    };

    /// <summary>Returns the worker that holds the role, or else the one that is next in line.</summary>
    public static WorkerEntry SaverIn(RecordView record) => FirstOf(record, Finished, Standby);

    private static WorkerEntry FirstOf(RecordView record, params RunStage[] stages) => record.Live
        .Where(peer => peer.Stage == Saver || stages.Contains(peer.Stage)).Append(record.Self)
        .OrderBy(one => (one.Stage != Saver, one.Rank)).ThenBy(one => one.Name, StringComparer.Ordinal).First();

    /// <summary>Two workers may take the role at the same moment, or on both sides of an outage.</summary>
    private static bool HasRival(RecordView record) =>
        record.Live.Any(peer => peer.Stage == Saver && (peer.Announced is not null || peer.Precedes(record.Self)));

    private static bool IsSaverLost(RecordView record) => record.Saved is null && record.Gone.Any(peer => peer.Stage == Saver);

    /// <summary>A higher rank has taken the role because it has given up on this worker, and keeps it.</summary>
    private static bool IsReplaced(RecordView record) =>
        record.Live.Any(peer => peer.Stage == Saver && peer.Accepted == record.Self.Accepted && record.Self.Precedes(peer));
}
