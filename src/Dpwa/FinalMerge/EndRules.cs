using Dpwa.Membership;
using static Dpwa.Membership.RunStage;

namespace Dpwa.FinalMerge;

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

    /// <summary>The program waits for a save that nobody has confirmed. It repeats whenever the membership table changes.</summary>
    SaveIsDue,

    SaveFailed,

    /// <summary>The worker ends without a final model: it is preempted, cut off or too late, or its weights are not finite.</summary>
    GaveUp,

    /// <summary>The program takes another step in a run that it has left.</summary>
    Rejoined,
}

/// <summary>The state machine of the end of a run. It elects the <i>saver</i>, which averages the models and saves.</summary>
/// <remarks>
/// The workers do not vote. Each applies these rules to its own copy of the membership table, so workers with the same membership table
/// agree, and each connected group of workers has a saver. Normally, the lowest rank goes from <see cref="Finished"/>
/// to <see cref="Saver"/>, and the others to <see cref="Standby"/>. A worker that shuts down is <see cref="Left"/>
/// whatever its stage, and the next run begins with a new membership table.
/// </remarks>
internal static class EndRules
{
    /// <summary>Returns this worker's stage after an event.</summary>
    /// <param name="view">
    /// The membership table, without the peers whose final model this worker rejects, or whose save has timed out.
    /// </param>
    /// <param name="happened">The event.</param>
    public static RunStage Next(MergeView view, EndEvent happened) => (view.Self.Stage, happened) switch
    {
        (RunStage.Training, EndEvent.LoopEnded) => Finished,

        (Finished, EndEvent.MergeIsDue) when MayMerge(view) => Saver,
        (Saver, EndEvent.MeanIsReady) when IsCutOff(view) || HasRival(view) => Finished,

        (Finished, EndEvent.ResultArrived) when IsSaverLost(view) && IsNextInLine(view) => Saver,
        (Finished, EndEvent.ResultArrived) => Standby,

        (Standby or Resigned, EndEvent.SaveIsDue) when IsNextInLine(view) => Saver,
        (Standby or Resigned, EndEvent.SaveIsDue) => Standby,
        (Saver, EndEvent.SaveIsDue) when IsReplaced(view) => Standby,
        (Saver, EndEvent.SaveFailed) => Resigned,

        (_, EndEvent.GaveUp) => Left,
        (Left, EndEvent.Rejoined) => RunStage.Training,
        (var stage, _) => stage,
    };

    /// <summary>Returns the worker that holds the role, or else the one that is next in line.</summary>
    public static WorkerEntry SaverIn(MergeView view) => FirstOf(view, Finished, Standby);

    /// <summary>Returns the live saver, or else the lowest rank among this worker and the peers in the given stages.</summary>
    private static WorkerEntry FirstOf(MergeView view, params RunStage[] stages) => view.Awaited
        .Where(peer => peer.Stage == Saver || stages.Contains(peer.Stage))
        .Append(view.Self)
        .OrderByDescending(worker => worker.Stage == Saver)
        .ThenBy(worker => worker.Rank)
        .ThenBy(worker => worker.Name, StringComparer.Ordinal)
        .First();

    private static bool IsNextInLine(MergeView view) => SaverIn(view) == view.Self;

    /// <summary>
    /// Returns true if this worker is to compute the mean. Standbys are passed over, because they have returned to their
    /// programs, and do not look at the membership table until they have to save.
    /// </summary>
    private static bool MayMerge(MergeView view) => !IsCutOff(view) && FirstOf(view, Finished) == view.Self;

    /// <summary>Returns true if this worker has no route to some peers. If it merged, both sides would save a model.</summary>
    private static bool IsCutOff(MergeView view) => view.WithoutRoute.Length > 0;

    /// <summary>
    /// Returns true if this saver must yield to another, which has a result already or has a lower rank. Two workers
    /// can take the role at the same moment, or on both sides of an outage.
    /// </summary>
    private static bool HasRival(MergeView view) =>
        OtherSavers(view).Any(peer => peer.Announced is not null || peer.Precedes(view.Self));

    private static bool IsSaverLost(MergeView view) => view.Saved is null && view.Gone.Any(peer => peer.Stage == Saver);

    /// <summary>Returns true if a higher rank has given up waiting for this saver, and has taken over the same model.</summary>
    private static bool IsReplaced(MergeView view) =>
        OtherSavers(view).Any(peer => peer.Accepted == view.Self.Accepted && view.Self.Precedes(peer));

    private static IEnumerable<WorkerEntry> OtherSavers(MergeView view) => view.Awaited.Where(peer => peer.Stage == Saver);
}
