using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Training;

namespace Dpwa.FinalMerge;

/// <summary>Takes a worker from its last step to a final model.</summary>
/// <remarks>
/// <see cref="RunAsync"/> runs in the background while the training thread waits. Whenever the membership table changes, it
/// accepts the model that a peer has announced, or computes the mean if the <see cref="EndRules"/> make this worker
/// the saver. After that, <see cref="Saving"/> takes over.
/// <para>
/// There are two views of the run's membership table. <see cref="View"/> hides the final models and savers that this worker has
/// rejected, so the choice of a model or a saver uses it. <c>members.View</c> is unfiltered, and tells what the
/// peers are doing. Each read of either may return a newer view, so decisions that must agree with each other share one
/// local <c>view</c>.
/// </para>
/// </remarks>
internal sealed class EndProtocol(
    WorkerContext context, Heartbeats heartbeats, EndWatch watch, ReplicaLedgers ledgers, IPeerUpdates method, OwnContribution own,
    FinalAverage average, FinalDownload download, MergeMembers members)
{
    /// <summary>The interval at which a worker polls for a condition that no event reports.</summary>
    public static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10);

    /// <summary>The limit of a wait for this worker's last packets, or its final model, to reach the peers.</summary>
    public static readonly TimeSpan TimeToSpread = TimeSpan.FromSeconds(1);

    private readonly SaverFilter _filter = new(context, members, ledgers, own, download);

    /// <summary>The wait for peers that still train. It is set before the first attempt, and so before there is a result.</summary>
    private TrainerWait? _wait;

    /// <summary>
    /// The time at which this worker's model has stopped changing; null before that. <see cref="FreezeAsync"/> sets it before any
    /// final model is accepted or computed.
    /// </summary>
    private TimeSpan? _mergeBegan;

    /// <summary>The outcome of one attempt to end the run.</summary>
    private enum Attempt
    {
        /// <summary>Nothing can be done until the membership table changes.</summary>
        MustWait,

        /// <summary>This worker has accepted or made a final model.</summary>
        HasResult,

        /// <summary>A peer has saved the final model, but this worker cannot get it.</summary>
        SavedElsewhere,
    }

    public MergeMembers Members => members;

    /// <inheritdoc cref="MergeMembers.Request"/>
    public EndRequest Request => members.Request;

    public OwnContribution Own => own;

    /// <summary>The saver's entry, with the final model that this worker has accepted or made; null if there is none.</summary>
    public WorkerEntry? Announcement { get; private set; }

    public FinalModel? Result => Announcement?.Announced;

    /// <summary>Whether this worker has accepted a final model that is clearly ahead of its own, and could not download it.</summary>
    public bool IsLeftBehind { get; private set; }

    /// <summary>The peers because of which this worker has given up; empty if it has not.</summary>
    public string[] CutOffFrom { get; private set; } = [];

    /// <summary>
    /// The membership table without the final models that this worker rejects, and without the savers that have timed out.
    /// </summary>
    public MergeView View => _filter.Apply(members.View, Result);

    /// <summary>Whether a peer has yet to get a result. This worker may have what it needs, or may be its only route.</summary>
    public bool IsNeeded => members.View.Awaited.Any(AwaitsResult);

    /// <summary>A new copy of the ledger of the shared state.</summary>
    private Ledger Ledger => ledgers.SharedLedger(copy: new Ledger());

    /// <summary>
    /// Whether this worker's model is an anchor that the workers share, plus a <see cref="Residual"/> of unsent progress, as with
    /// sparse gossip. It then already contains most of the peers' steps.
    /// </summary>
    private bool HasResidual => own.Residual is not null;

    /// <inheritdoc cref="SaverFilter.GiveUpOn"/>
    public void GiveUpOn(WorkerEntry saver) => _filter.GiveUpOn(saver);

    /// <inheritdoc cref="IPeerUpdates.DropLateUpdates"/>
    public void DropLateUpdates() => method.DropLateUpdates();

    /// <summary>Moves this worker to its next stage, and returns that. A successor announces the model that it has accepted.</summary>
    public RunStage Apply(EndEvent happened, MergeView? view = null)
    {
        RunStage next = EndRules.Next(view ?? View, happened);
        heartbeats.Publish(self => self with { Stage = next, Announced = next == RunStage.Saver ? Result : self.Announced });
        return next;
    }

    /// <summary>Runs until this worker has a <see cref="Result"/>, gives up, or shuts down.</summary>
    public async Task RunAsync()
    {
        await SendLastUpdatesAsync().ConfigureAwait(false);
        Apply(EndEvent.LoopEnded);

        // Finishing triggers another connection attempt to dead peers. Give it time, because the network may have recovered.
        if (members.View.Gone.Any(peer => peer.Stage != RunStage.Left))
            await context.PauseAsync(heartbeats.Interval).ConfigureAwait(false);

        await AwaitResultAsync().ConfigureAwait(false);

        if (Result is not null)
            await LetPeersDownloadAsync().ConfigureAwait(false);
        else if (Request.IsLeaving && View.Saved is null && watch.EndedBy is null)
            await method.HandOverAsync().ConfigureAwait(false);
    }

    /// <summary>Downloads the weights of the <see cref="Result"/>. If no peer has them, the saver averages again.</summary>
    public async Task ObtainWeightsAsync()
    {
        bool hasWeights = await download.TryAsync(Result!).ConfigureAwait(false);
        if (!hasWeights && View.Self.Stage == RunStage.Saver)
            await MergeAsync(Result!.Id.Nonce, mayWrite: static () => true).ConfigureAwait(false);
    }

    private async Task SendLastUpdatesAsync()
    {
        if (own.Residual is { } residual)
            heartbeats.Sender.Pace(residual.UsualRate);

        TimeSpan deadline = context.Now + TimeToSpread;
        while (method.IsSending)
        {
            // Workers that are preempted together wait only two seconds for each other, so this one must not be late.
            if (Request.IsLeaving && context.Now >= deadline)
                return;
            await context.PauseAsync(ShortPause).ConfigureAwait(false);
        }
    }

    private async Task AwaitResultAsync()
    {
        while (!context.IsClosing)
        {
            // Read first, so that a change during the attempt ends the wait below.
            MembershipSnapshot seen = heartbeats.View;
            TrainerWait wait = BeginOrContinueWait();
            MergeView view = View;
            wait.Observe(view);
            if (wait.IsStranded)
            {
                CutOffFrom = [.. view.WithoutRoute.OrderBy(peer => peer.Rank).Select(peer => peer.Name)];
                return;
            }

            if (watch.EndedBy is not null || wait.MayLeave(view))
                return;

            Attempt attempt = await TryEndAsync(wait).ConfigureAwait(false);
            if (attempt != Attempt.MustWait)
                return;
            await heartbeats.WhenChangedAsync(seen).ConfigureAwait(false);
        }
    }

    private TrainerWait BeginOrContinueWait()
    {
        // The request changes if this worker is preempted. Peers that are preempted at the same moment need time to
        // finish too, so the wait begins again.
        if (!ReferenceEquals(_wait?.Request, Request))
            _wait = new TrainerWait(context, heartbeats, members.View, Request);
        return _wait;
    }

    /// <summary>Accepts a peer's final model, or else makes one if that is due.</summary>
    private async Task<Attempt> TryEndAsync(TrainerWait wait)
    {
        if (members.View.AnyIs(RunStage.Saver) || !members.View.AnyIs(RunStage.Training))
            await FreezeAsync().ConfigureAwait(false);

        WorkerEntry? announcement = AnnouncementIn(View);
        if (announcement is not null)
        {
            bool isAccepted = await TryAcceptAsync(announcement).ConfigureAwait(false);
            if (isAccepted)
                return Attempt.HasResult;
        }

        // During a failed download, another saver may have appeared. Its model is tried first, in the next attempt.
        MergeView view = View;
        if (AnnouncementIn(view)?.Id != announcement?.Id)
            return Attempt.MustWait;
        if (view.Saved is not null)
            return Attempt.SavedElsewhere;

        wait.Announce(view);
        bool skipsStragglers = HasResidual && !Request.IsNonIid && Ledger.IsFull;
        if (!wait.IsOver(view, skipsStragglers))
            return Attempt.MustWait;
        RunStage stage = Apply(EndEvent.MergeIsDue, view);
        if (stage != RunStage.Saver)
            return Attempt.MustWait;

        await MergeAsync(announcement?.Announced!.Id.Nonce, mayWrite: ConfirmRole).ConfigureAwait(false);
        return Result is null ? Attempt.MustWait : Attempt.HasResult;
    }

    /// <summary>Yields the role if a rival has appeared during the merge. Returns true if this worker keeps it.</summary>
    private bool ConfirmRole() => Apply(EndEvent.MeanIsReady) == RunStage.Saver;

    /// <summary>Returns a peer that has announced a final model, preferably the present saver.</summary>
    private static WorkerEntry? AnnouncementIn(MergeView view) =>
        view.Awaited.OrderBy(peer => peer.Stage).Concat(view.Gone).FirstOrDefault(peer => peer.Announced is not null);

    /// <summary>Makes a peer's model the <see cref="Result"/>. Returns false if its weights are needed, but lost or an outlier.</summary>
    private async Task<bool> TryAcceptAsync(WorkerEntry announcement)
    {
        await FreezeAsync().ConfigureAwait(false);
        FinalModel final = announcement.Announced!;
        if (NeedsWeightsOf(final))
        {
            bool hasWeights = await download.TryAsync(final).ConfigureAwait(false);
            if (!hasWeights)
            {
                if (!MayEndWithOwnWeights(announcement))
                    return false;
                context.Log.FinalModelNotDelivered();
                IsLeftBehind = IsBehind(final);
            }
        }

        Announcement = announcement;
        heartbeats.Publish(self => self with { Accepted = final.Id.Nonce });
        RunStage stage = Apply(EndEvent.ResultArrived);
        if (stage == RunStage.Saver)
            await ObtainWeightsAsync().ConfigureAwait(false);
        return true;
    }

    /// <summary>With sparse gossip, a worker's own weights are usually so close to the final model that it keeps them.</summary>
    private bool NeedsWeightsOf(FinalModel final)
    {
        if (Request.WantsModel || !HasResidual)
            return true;
        if (final.Shares.GetValueOrDefault(context.Id).Contribution is Contribution.Outlier or Contribution.Silent)
            return true;
        return IsBehind(final);
    }

    private bool IsBehind(FinalModel final)
    {
        // A model that has reached the end of the plan is behind only by the packets that its slow link has missed.
        // It is kept, because the saver would have to stay for a download over that same link.
        Ledger ledger = Ledger;
        return !ledger.IsAllRead && Reconciler.IsClearlyAhead(final.Id.Progress, ProgressKey.AsFinal(ledger));
    }

    /// <summary>After a failed download, returns true if this worker must leave, or the saver can still save its model.</summary>
    private bool MayEndWithOwnWeights(WorkerEntry saver) =>
        Request.IsLeaving || View.Awaited.Any(peer => peer.Id == saver.Id && peer.HoldsModel);

    /// <summary>Averages, and announces the result. A final model that has come from the relay stays as it is.</summary>
    /// <param name="nonce">The nonce of an earlier saver's final model, if there was one.</param>
    /// <param name="mayWrite">Returns false if the shared state must be left as it is after all.</param>
    private async Task MergeAsync(uint? nonce, Func<bool> mayWrite)
    {
        await FreezeAsync().ConfigureAwait(false);
        bool hasFinalFromRelay = ledgers.Final is { } kept && !ProgressKey.AsFinal(Ledger).IsAheadOf(kept.Id.Progress);
        FinalModel? final = hasFinalFromRelay ? ledgers.Final : await AverageAsync(nonce, mayWrite).ConfigureAwait(false);
        if (final is null)
            return;

        Announcement = View.Self with { Announced = final };
        heartbeats.Publish(self => self with { Announced = final, Accepted = final.Id.Nonce, HoldsModel = true });
    }

    /// <summary>Makes the mean the shared state, and returns its description; null if no mean was written.</summary>
    private async Task<FinalModel?> AverageAsync(uint? nonce, Func<bool> mayWrite)
    {
        Dictionary<ulong, Contribution>? verdicts = await average.RunAsync(NeedsAllPeers(), mayWrite).ConfigureAwait(false);
        if (verdicts is null)
            return null;

        // In the membership table, a nonce of 0 means that no model is accepted, so a new one is made odd.
        nonce ??= context.Nonce((ulong)ledgers.Step) | 1;
        int workers = verdicts.Values.Count(verdict => verdict == Contribution.Merged);
        var id = new FinalId(nonce.Value, Ledger.Progress, workers, Ledger.IsFull);
        return Summaries.Describe(id, heartbeats.ViewWithCounts(), Ledger, verdicts, method) with
        {
            Totals = new FinalTotals(
                heartbeats.Lifetime.Age, context.Now - _mergeBegan!.Value, Request.Loss ?? double.NaN, Request.MeanFactor),
        };
    }

    /// <summary>Returns true if any peer may have steps that the final model must not lack, so that none is skipped.</summary>
    private bool NeedsAllPeers()
    {
        // With non-IID data, each worker has learned something that the others have not.
        if (Request.IsNonIid)
            return true;

        // This worker's model already contains the samples of the whole plan.
        if (Ledger.IsFull)
            return false;

        // Without a shared anchor, the missing steps may be in the model of any peer.
        if (!HasResidual)
            return true;

        // With one, all residuals are needed only to complete a plan, and a run that was stopped early does not complete it.
        return Ledger.Plan.Exists && View.Stop is null;
    }

    /// <summary>Ends the updates from peers, and lets the saver ask for the model.</summary>
    private async Task FreezeAsync()
    {
        _mergeBegan ??= context.Now;
        method.StopUpdates();
        while (method.IsExchanging && !context.IsClosing)
        {
            await context.PauseAsync(ShortPause).ConfigureAwait(false);
            method.StopUpdates();
        }

        if (context.Peers.Count > 0)
            own.Describe();
    }

    /// <summary>
    /// Holds the saver back for a moment. With a method that has no residuals, all peers need the mean, and the program
    /// may exit without closing its worker as soon as the merge returns.
    /// </summary>
    private async Task LetPeersDownloadAsync()
    {
        if (method.Residual is not null || Announcement!.Id != context.Id)
            return;
        TimeSpan deadline = context.Now + TimeToSpread;
        while (members.View.AnyIs(RunStage.Finished) && context.Now < deadline)
            await context.PauseAsync(ShortPause).ConfigureAwait(false);
    }

    /// <summary>Returns true if a peer will soon need the final model. This worker must already have a <see cref="Result"/>.</summary>
    private bool AwaitsResult(WorkerEntry peer)
    {
        bool hasAcceptedModel = peer.Accepted != 0;
        if (hasAcceptedModel)
            return false;
        if (peer.Stage != RunStage.Training)
            return true;

        // A peer that still trains is worth waiting for only if it will stop after its present step.
        bool stopsSoon = Result!.Id.IsComplete || View.Stop is not null;
        if (!stopsSoon || _wait!.HasExpired)
            return false;
        return context.Now < _mergeBegan + EndRequest.TimeToEnd && !View.All.Any(worker => worker.HasStoppedWaiting);
    }
}
