using Dpwa.Cluster.Membership;

namespace Dpwa.Run.Ending;

/// <summary>The next step of a worker that has finished.</summary>
/// <param name="Stage">
/// The stage to enter. The worker then waits, unless the stage is <c>Collecting</c>, <c>Fetching</c> or <c>Returned</c>.
/// </param>
/// <param name="Wanted">The sealed model to fetch.</param>
/// <param name="Saves">Whether the worker takes on the saving.</param>
internal readonly record struct EndStep(RunStage Stage, Seal Wanted = default, bool Saves = false);

/// <summary>
/// The state machine of the final merge, as a pure function of the record. When no worker is training any more, one worker
/// <i>collects</i> the models of its direct peers and <i>seals</i> their mean, which marks it as final. The greatest seal
/// that a live worker holds <i>spreads</i> to all workers, and one of them <i>saves</i> the model.
/// </summary>
internal static class EndRules
{
    /// <summary>Returns the next step of this worker.</summary>
    /// <param name="record">The record.</param>
    /// <param name="accepts">Returns true if this worker would replace its model with a sealed one.</param>
    public static EndStep Next(RecordView record, Func<Seal, bool> accepts)
    {
        // Ignore seals that only dead workers hold, because their models cannot be downloaded.
        Seal best = record.Live.Select(peer => peer.Seal).Where(seal => seal.Exists && accepts(seal)).DefaultIfEmpty().Max();
        return best > record.Self.Seal ? new(RunStage.Fetching, best)
            : record.Self.Seal.Exists ? Spread(record)
            : record.Saved is { } saved && accepts(saved.Seal) ? new(RunStage.Returned)
            : new(Gather(record));
    }

    /// <summary>Returns the live workers that still train, unless the wait for them is over.</summary>
    public static IEnumerable<WorkerEntry> Awaited(RecordView record) =>
        record.Self.HasStoppedWaiting || record.Live.Any(peer => peer is { HasStoppedWaiting: true, Stage: < RunStage.Returned })
            ? []
            : record.Live.Where(peer => peer.Stage == RunStage.Training);

    /// <summary>Returns true if a worker without a sealed model is cut off from peers, and has nobody else to wait for.</summary>
    public static bool IsStranded(RecordView record) =>
        record.CutOff is not [] && record.Silent is [] && !record.Self.Seal.Exists && !Awaited(record).Any()
        && !record.Live.Any(peer => peer.Stage is RunStage.Collecting or RunStage.Fetching);

    /// <summary>Elects the collector: the worker that can reach the most peers, so that workers behind NAT are included.</summary>
    public static WorkerEntry CollectorIn(RecordView record) => record.Live
        .Where(peer => peer.Stage == RunStage.Ready)
        .Aggregate(record.Self, (best, peer) => peer.Reach > best.Reach || (peer.Reach == best.Reach && peer.Precedes(best)) ? peer : best);

    /// <summary>
    /// The collector is elected only when all are ready, so all elect it from the same entries. A worker that is cut off from peers does
    /// not collect, because each of them would do the same.
    /// </summary>
    private static RunStage Gather(RecordView record)
    {
        bool isUnderWay = record.AnyIs(RunStage.Collecting);
        if (Awaited(record).Any() && !isUnderWay)
            return RunStage.Finished;
        bool areAllReady = record.Self.Stage == RunStage.Ready && !record.AnyIs(RunStage.Finished);
        bool collects = areAllReady && !isUnderWay && record.CutOff is [] && CollectorIn(record) == record.Self;
        return collects ? RunStage.Collecting : RunStage.Ready;
    }

    /// <summary>
    /// Returns the next step of a worker with a sealed model. It stays until all peers have the model and know the saver,
    /// because it may be their only route.
    /// </summary>
    private static EndStep Spread(RecordView record)
    {
        WorkerEntry self = record.Self;
        bool endsTrainers = self.Seal.EndsRun || record.Stop is not null;
        bool isSpreading = (endsTrainers && Awaited(record).Any()) || record.Live.Any(peer =>
            peer.Stage is > RunStage.Training and < RunStage.Sealed || (peer.Stage == RunStage.Sealed && peer.Seal < self.Seal));
        if (isSpreading)
            return new(self.Stage == RunStage.Agreed ? RunStage.Agreed : RunStage.Sealed, Saves: self.Saves);

        WorkerEntry? saver = record.Saved?.Seal >= self.Seal ? null : SaverElection.SaverIn(record);
        if (saver is { Saves: false } && saver != self && saver.Seal == self.Seal)
            return new(RunStage.Sealed);
        bool haveAllAgreed = self.Stage == RunStage.Agreed
            && !record.Live.Any(peer => peer.Stage == RunStage.Sealed && peer.Seal == self.Seal);
        return new(haveAllAgreed ? RunStage.Returned : RunStage.Agreed, Saves: saver == self);
    }
}
