using Dpwa.Cluster.Membership;
using Dpwa.Run.Progress;

namespace Dpwa.Run.Ending;

/// <summary>The next step of a worker that has finished.</summary>
/// <param name="Stage">
/// The stage to enter. The worker then waits, unless the stage is <c>Collecting</c>, <c>Fetching</c> or <c>Returned</c>.
/// </param>
/// <param name="Wanted">The sealed model to fetch.</param>
/// <param name="NeedsModel">Whether to fetch its weights too.</param>
/// <param name="Saves">Whether the worker takes on the saving.</param>
internal readonly record struct EndStep(RunStage Stage, Seal Wanted = default, bool NeedsModel = false, bool Saves = false);

/// <summary>The facts about a worker's last model that the record does not have.</summary>
/// <param name="Ledger">The work that it contains.</param>
/// <param name="Earlier">The seals that were made while the worker still trained.</param>
/// <param name="Declined">The seals that it has given up on.</param>
internal sealed record OwnModel(Ledger Ledger, Seal[] Earlier, IReadOnlyCollection<Seal> Declined)
{
    /// <summary>The number of steps by which a model may lag without being stale.</summary>
    public double Slack { get; init; }

    /// <summary>Whether a collector has judged the model, so that its seal takes the model into account.</summary>
    public bool WasJudged { get; init; }

    /// <summary>Whether the worker needs the final weights even if it does not save them.</summary>
    public bool MustBeReplaced { get; init; }
}

/// <summary>
/// The state machine of the final merge, as a pure function of the record. When no worker is training any more, the main worker
/// <i>collects</i> the contributions of its peers, <i>seals</i> their mean, which marks it as final, and <i>saves</i> it. Meanwhile, the
/// greatest seal <i>spreads</i> to all workers, with or without its weights.
/// </summary>
/// <remarks>
/// <code>
/// from            to          when                                                   published by
/// Training        Finished    the last step is done                                  RunEnd
/// Finished        Ready       no peer trains any more (Gather)                       RunEnd
/// Ready           Finished    a peer trains again (Gather)                           RunEnd
/// Ready           Collecting  all are ready, and this worker is elected (Gather)     RunEnd
/// Collecting      Ready       its own model is stale, an outlier, or unconfirmed     MergeCollector
/// any             Fetching    it downloads the weights of a greater seal (Next)      SealTransfer
/// Sealed          Fetching    it may be a peer's only route to them (Next)           SealTransfer
/// Fetching        Ready       the download has failed                                SealTransfer
/// any             Sealed      it has made a seal, or has accepted a greater one      SealTransfer
/// Sealed          Agreed      all have the seal, and the saver is known (Spread)     RunEnd
/// Agreed          Sealed      a new saver has not taken up its role yet (Spread)     RunEnd
/// with a seal     Collecting  it must save, but lacks the weights (Spread)           RunEnd
/// without a seal  Returned    a peer has already saved the model (Next)              RunEnd
/// Sealed, Agreed  Returned    all have agreed, or this worker saves early (Spread)   RunEnd
/// Returned        Agreed      its program waits in a save, ready to stand in         Saving, which then returns to Returned
/// any             Left        it ends without a seal, or shuts down                  MergeCoordinator, Heartbeats
/// </code>
/// </remarks>
internal static class EndRules
{
    /// <summary>The reach of a worker that needs only a few peers, so that no other is better placed.</summary>
    public const int EnoughReach = 127;

    /// <summary>The share of the final model's progress below which a worker's own weights are not nearly equal to it.</summary>
    private const double FarBehind = 0.75;

    /// <summary>Returns the next step of this worker.</summary>
    /// <param name="record">The record.</param>
    /// <param name="own">This worker's last model.</param>
    /// <param name="maySkipStragglers">true if the lowest rank may collect before its peers are ready.</param>
    /// <param name="maySaveEarly">true if it may save before they have its seal.</param>
    public static EndStep Next(RecordView record, OwnModel own, bool maySkipStragglers, bool maySaveEarly)
    {
        // Ignore seals that only dead workers hold, because their models cannot be downloaded.
        Seal best = record.Live.Where(peer => peer.Seal > record.Self.Seal && (peer.HoldsModel || !NeedsModel(record, own, peer.Seal)))
            .Select(peer => peer.Seal).Where(seal => Accepts(record, own, seal)).DefaultIfEmpty().Max();
        if (best.Exists)
            return new(RunStage.Fetching, best, NeedsModel(record, own, best));
        if (MustForward(record) && !own.Declined.Contains(record.Self.Seal))
            return new(RunStage.Fetching, record.Self.Seal, NeedsModel: true);

        bool leads = IsFirst(record) && !record.AnyIs(RunStage.Collecting);
        if (record.Self.Seal.Exists)
            return Spread(record, savesEarly: leads && maySaveEarly);
        if (record.Saved is { } saved && Accepts(record, own, saved.Seal))
            return new(RunStage.Returned);
        return new(Gather(record, skipsStragglers: leads && maySkipStragglers && record.Self.Abstentions == 0));
    }

    /// <summary>Returns the <see cref="Seal.Progress"/> of a model.</summary>
    public static double ProgressOf(Ledger ledger) => ledger.Plan.Exists ? ledger.Coverage : ledger.Work;

    /// <summary>Returns true if this worker has the lowest rank in the final merge, and no other has begun to save.</summary>
    public static bool IsFirst(RecordView record) =>
        !record.Live.Any(peer => peer.Saves || (peer.Stage < RunStage.Returned && peer.Precedes(record.Self)));

    /// <summary>
    /// Returns true if a peer has yet to get this worker's seal. A seal can overtake the entry of its collector, which then seems to be
    /// training, although it may be saving.
    /// </summary>
    public static bool IsSpreading(RecordView record) =>
        Awaited(record).Any(peer => record.Self.Seal.EndsRun || record.Stop is not null || peer.Rank == record.Self.Seal.MergeCollector)
        || record.Live.Any(peer =>
            peer.Stage is > RunStage.Training and < RunStage.Sealed || (peer.Stage == RunStage.Sealed && peer.Seal < record.Self.Seal));

    /// <summary>Returns the live workers that still train, unless the wait for them is over.</summary>
    public static IEnumerable<WorkerEntry> Awaited(RecordView record) =>
        record.Self.HasStoppedWaiting || record.Live.Any(peer => peer is { HasStoppedWaiting: true, Stage: < RunStage.Returned })
            ? []
            : record.Live.Where(peer => peer.Stage == RunStage.Training);

    /// <summary>Returns true if a worker without a sealed model is cut off from peers, and has nobody else to wait for.</summary>
    public static bool IsStranded(RecordView record) =>
        record.CutOff is not [] && record.Silent is [] && !record.Self.Seal.Exists && !Awaited(record).Any()
        && !record.Live.Any(peer => peer.Stage is RunStage.Collecting or RunStage.Fetching);

    /// <summary>
    /// Elects the collector: the lowest rank with the fewest abstentions. If the mean needs all workers, only those that reach the most
    /// peers stand, so that workers behind NAT are included.
    /// </summary>
    public static WorkerEntry CollectorIn(RecordView record) => record.Live.Where(peer => peer.Stage == RunStage.Ready).Append(record.Self)
        .OrderBy(peer => (-peer.Reach, peer.Abstentions, peer.Rank)).ThenBy(peer => peer.Name, StringComparer.Ordinal).First();

    /// <summary>
    /// Returns true if a sealed model may replace this worker's. It must not have less progress, as the model of a partitioned group that
    /// stopped early would. A small lag is allowed if this worker finished in time but the collector could not reach it.
    /// </summary>
    private static bool Accepts(RecordView record, OwnModel own, Seal seal)
    {
        if (own.Declined.Contains(seal) || (own.Ledger.IsFull && !seal.EndsRun))
            return false;
        bool isInTime = !own.Earlier.Contains(seal);
        if (seal.EndsRun || record.Self.Seal.Exists || (own.WasJudged && isInTime))
            return true;
        double slack = isInTime || record.Stop is not null ? own.Slack : 0;
        return seal.Progress >= ProgressOf(own.Ledger) * (1 - slack / Math.Max(1, own.Ledger.Work));
    }

    /// <summary>
    /// Returns true if this worker downloads a sealed model. With sparse gossip, it may keep its own weights, unless it is about to
    /// save, or they are far behind, an outlier, or a lesser final model.
    /// </summary>
    private static bool NeedsModel(RecordView record, OwnModel own, Seal seal)
    {
        bool isHeld = record.Live.Any(peer => peer.HoldsModel && peer.Seal == seal);
        return own.MustBeReplaced || record.Self.HoldsModel || ProgressOf(own.Ledger) < FarBehind * seal.Progress
            || (IsFirst(record) && (isHeld || record.Self.Abstentions > 0));
    }

    /// <summary>Returns true if this worker has kept its own weights, but a peer that needs the final ones reaches no holder.</summary>
    private static bool MustForward(RecordView record) =>
        record.Self is { Seal.Exists: true, HoldsModel: false } && record.Live.Any(peer => peer is { Stage: RunStage.Ready, Reach: 0 })
        && record.Live.Any(peer => peer.HoldsModel && peer.Seal == record.Self.Seal);

    /// <summary>
    /// The collector is elected when all are ready, so all elect it from the same entries, unless the main worker wins anyway. A worker
    /// that is cut off from peers does not collect, because each of them would do the same.
    /// </summary>
    private static RunStage Gather(RecordView record, bool skipsStragglers)
    {
        bool isUnderWay = record.AnyIs(RunStage.Collecting);
        if (Awaited(record).Any() && !isUnderWay && !skipsStragglers)
            return RunStage.Finished;

        // A peer that downloads from a dead saver is about to be ready again.
        bool mayElect = record.Self.Stage == RunStage.Ready
            && (skipsStragglers || !(record.AnyIs(RunStage.Finished) || record.AnyIs(RunStage.Fetching)));
        bool collects = mayElect && !isUnderWay && record.CutOff is [] && CollectorIn(record) == record.Self;
        return collects ? RunStage.Collecting : RunStage.Ready;
    }

    /// <summary>
    /// Returns the next step of a worker with a seal. It stays until all peers have the seal and know the saver, because it may be their
    /// only route. The main worker saves first, and waits for them when it shuts down. A saver without the weights collects again.
    /// </summary>
    private static EndStep Spread(RecordView record, bool savesEarly)
    {
        WorkerEntry self = record.Self;
        WorkerEntry? saver = record.Saved?.Seal >= self.Seal ? null : SaverElection.SaverIn(record);
        bool savesNow = savesEarly && saver == self;
        if (!savesNow && IsSpreading(record))
            return new(self.Stage == RunStage.Agreed ? RunStage.Agreed : RunStage.Sealed, Saves: self.Saves);
        if (saver == self && !self.HoldsModel)
            return new(RunStage.Collecting, Saves: true);
        if (saver is { Saves: false } && saver != self && saver.Seal == self.Seal)
            return new(RunStage.Sealed);
        bool haveAllAgreed = self.Stage == RunStage.Agreed
            && !record.Live.Any(peer => peer.Stage == RunStage.Sealed && peer.Seal == self.Seal);
        return new(savesNow || haveAllAgreed ? RunStage.Returned : RunStage.Agreed, Saves: saver == self);
    }
}
