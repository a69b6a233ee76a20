using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.Training;

namespace Dpwa.Run.Ending;

/// <summary>Takes a worker from its last step to a final model: it finds the events for the <see cref="EndRules"/>, and acts.</summary>
internal sealed class RunEnd(
    WorkerContext context, Heartbeats heartbeats, RunWatch watch, ReplicaClock clock, IPeerUpdates method, OwnContribution own,
    FinalAverage average, FinalDownload download, EndRequest request)
{
    public static readonly TimeSpan ShortPause = TimeSpan.FromMilliseconds(10), TimeToSpread = TimeSpan.FromSeconds(1);

    /// <summary>The share of the final model's progress below which a worker's own weights are not nearly equal to it.</summary>
    private const double FarBehind = 0.75;

    /// <summary>Whether a final model was announced while this worker still trained.</summary>
    private readonly bool _isLate = heartbeats.View.All.Any(peer => peer.Announced is not null);

    private TrainerWait? _wait;

    /// <summary>The time at which this worker's model has stopped changing; null before that.</summary>
    private TimeSpan? _mergeBegan;

    /// <summary>The training thread replaces the request if the worker is preempted while it waits.</summary>
    public EndRequest Request { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = request;

    public OwnContribution Own => own;

    /// <summary>The entry with the final model that this worker has accepted or made; null if there is none.</summary>
    public WorkerEntry? Announcement { get; private set; }

    public FinalModel? Result => Announcement?.Announced;

    /// <summary>The peers for which this worker has waited in vain in a save.</summary>
    public ulong[] TimedOut { get; set; } = [];

    /// <summary>The peers because of which this worker has given up; empty if it has not.</summary>
    public string[] CutOffFrom { get; private set; } = [];

    /// <summary>The record without the final models that this worker rejects, and without the savers that have timed out.</summary>
    public RecordView Record
    {
        get
        {
            RecordView all = heartbeats.View;
            return all with
            {
                Live = Array.FindAll(all.Live, Counts),
                Gone = Array.FindAll(all.Gone, Counts),
                Saved = all.Saved is { } saved && Accepts(saved.Model) ? saved : null,
            };

            bool Counts(WorkerEntry peer) => !TimedOut.Contains(peer.Id) && (peer.Announced is null || Accepts(peer.Announced.Id));
        }
    }

    /// <summary>Whether a peer has yet to get a result. This worker may have what it needs, or may be its only route.</summary>
    public bool IsNeeded => heartbeats.View.Live.Any(peer => peer.Accepted == 0 && (peer.Stage != RunStage.Training || ExpectsTrainers));

    /// <summary>Whether the peers that still train will stop after their present step, and are still worth waiting for.</summary>
    private bool ExpectsTrainers => (Result!.Id.IsComplete || Record.Stop is not null)
        && !_wait!.HasExpired && context.Now < _mergeBegan + EndRequest.TimeToEnd && !Record.All.Any(one => one.HasStoppedWaiting);

    private Ledger Ledger => clock.SharedLedger(new());

    /// <summary>Moves this worker to its next stage, and returns that. A successor announces the model that it has accepted.</summary>
    public RunStage Apply(EndEvent happened, RecordView? record = null)
    {
        RunStage next = EndRules.Next(record ?? Record, happened);
        heartbeats.Publish(self => self with { Stage = next, Announced = next == RunStage.Saver ? Result : self.Announced });
        return next;
    }

    /// <summary>Runs until this worker has a <see cref="Result"/>, gives up, or shuts down.</summary>
    public async Task RunAsync()
    {
        if (own.Residual is { } residual)
            heartbeats.Sender.Pace(residual.UsualRate);

        // Preempted peers wait only two seconds for each other.
        for (TimeSpan limit = context.Now + TimeToSpread; method.IsSending && (!Request.IsLeaving || context.Now < limit);)
            await context.PauseAsync(ShortPause).ConfigureAwait(false);
        Apply(EndEvent.LoopEnded);
        heartbeats.Liveness.AwaitSilent(!Request.IsLeaving);

        // Finishing triggers another connection attempt to dead peers. Give it time, because the network may have recovered.
        if (heartbeats.View.Gone.Any(peer => peer.Stage != RunStage.Left))
            await context.PauseAsync(heartbeats.Interval).ConfigureAwait(false);

        while (heartbeats.View is var seen && !context.IsClosing && !GivesUp() && !await TryEndAsync().ConfigureAwait(false))
            await heartbeats.WhenChangedAsync(seen).ConfigureAwait(false);

        if (Request.IsLeaving && Result is null && Record.Saved is null && watch.EndedBy is null)
            await method.HandOverAsync().ConfigureAwait(false);

        // All peers need a dense mean, and a program may exit without closing its worker.
        TimeSpan until = context.Now + TimeToSpread;
        while (method.Residual is null && Announcement?.Id == context.Id && heartbeats.View.AnyIs(RunStage.Finished) && context.Now < until)
            await context.PauseAsync(ShortPause).ConfigureAwait(false);
    }

    /// <summary>Downloads the weights of the <see cref="Result"/>. If no peer has them, the saver averages again.</summary>
    public async Task ObtainWeightsAsync()
    {
        if (!await download.TryAsync(Result!).ConfigureAwait(false) && Record.Self.Stage == RunStage.Saver)
            await MergeAsync(Result!.Id.Nonce, mayWrite: static () => true).ConfigureAwait(false);
    }

    private bool GivesUp()
    {
        // Peers that are preempted at the same moment need their time to arrive, so the wait begins again.
        if (!ReferenceEquals(_wait?.Request, Request))
        {
            _wait = new(context, heartbeats, Request);
            heartbeats.Liveness.AwaitSilent(!_wait.Request.IsLeaving);
        }

        RecordView record = Record;
        if (_wait.IsStranded(record))
            CutOffFrom = [.. record.CutOff.OrderBy(peer => peer.Rank).Select(peer => peer.Name)];
        return CutOffFrom is not [] || watch.EndedBy is not null || _wait.MayLeave(record);
    }

    /// <summary>Accepts a peer's final model, or else makes one if that is due. Returns false if this worker has to wait.</summary>
    private async Task<bool> TryEndAsync()
    {
        if (heartbeats.View.AnyIs(RunStage.Saver) || !heartbeats.View.AnyIs(RunStage.Training))
            await FreezeAsync().ConfigureAwait(false);
        WorkerEntry? announcement = AnnouncementIn(Record);
        if (announcement is not null && await TryAcceptAsync(announcement).ConfigureAwait(false))
            return true;

        RecordView record = Record;
        if (AnnouncementIn(record)?.Id != announcement?.Id)
            return false;

        // The model is saved, but out of reach.
        if (record.Saved is not null)
            return true;
        bool skipsStragglers = own.Residual is not null && !Request.IsNonIid && Ledger.IsFull;
        if (_wait!.IsOver(record, skipsStragglers) && Apply(EndEvent.MergeIsDue, record) == RunStage.Saver)
            await MergeAsync(announcement?.Announced!.Id.Nonce, mayWrite: KeepsRole).ConfigureAwait(false);
        return Result is not null;

        bool KeepsRole() => Apply(EndEvent.MeanIsReady) == RunStage.Saver;
    }

    /// <summary>Returns a peer that has announced a final model, preferably the present saver.</summary>
    private static WorkerEntry? AnnouncementIn(RecordView record) =>
        record.Live.OrderBy(peer => peer.Stage).Concat(record.Gone).FirstOrDefault(peer => peer.Announced is not null);

    /// <summary>Returns false if this worker needs weights that are lost, or that are an outlier.</summary>
    private async Task<bool> TryAcceptAsync(WorkerEntry announcement)
    {
        await FreezeAsync().ConfigureAwait(false);
        FinalModel final = announcement.Announced!;

        // The saver would have to stay for the download of a slow receiver, whose link is the reason for its gaps.
        bool isFarBehind = !Ledger.IsAllRead && Ledger.Progress < FarBehind * final.Id.Progress;
        bool needsWeights = Request.WantsModel || own.Residual is null || isFarBehind
            || final.Shares.GetValueOrDefault(context.Id).Contribution is Contribution.Outlier or Contribution.Silent;
        if (needsWeights && !await download.TryAsync(final).ConfigureAwait(false))
        {
            if (!Request.IsLeaving && !Record.Live.Any(peer => peer.Id == announcement.Id && peer.HoldsModel))
                return false;
            context.Log.Visible.FinalModelNotDelivered();
        }

        Announcement = announcement;
        heartbeats.Publish(self => self with { Accepted = final.Id.Nonce });
        if (Apply(EndEvent.ResultArrived) == RunStage.Saver)
            await ObtainWeightsAsync().ConfigureAwait(false);
        return true;
    }

    /// <summary>Averages, and announces the result. A final model that has come from the relay stays as it is.</summary>
    /// <param name="nonce">That of the predecessor's final model, if there was one.</param>
    /// <param name="mayWrite">Returns false if the shared state must be left as it is after all.</param>
    private async Task MergeAsync(uint? nonce, Func<bool> mayWrite)
    {
        await FreezeAsync().ConfigureAwait(false);

        // Any peer may have work that the final model must not lack.
        bool needsAll = Request.IsNonIid || (!Ledger.IsFull && (own.Residual is null || (Ledger.Plan.Exists && Record.Stop is null)));
        FinalModel? final = clock.Final?.Id.Progress >= Ledger.Progress ? clock.Final : null;
        if (final is null && await average.RunAsync(needsAll, mayWrite).ConfigureAwait(false) is { } verdicts)
        {
            int workers = verdicts.Count(one => one.Value == Contribution.Merged);
            var id = new FinalId(nonce ?? context.Nonce((ulong)clock.Step) | 1, Ledger.Progress, workers, Ledger.IsFull);
            final = Summaries.Describe(id, heartbeats.ViewWithCounts(), Ledger, verdicts, method) with
            {
                Totals = new(heartbeats.History.Age, context.Now - _mergeBegan!.Value, Request.Loss ?? double.NaN),
            };
        }

        if (final is null)
            return;
        Announcement = Record.Self with { Announced = final };
        heartbeats.Publish(self => self with { Announced = final, Accepted = final.Id.Nonce, HoldsModel = true });
    }

    /// <summary>Ends the updates from peers, and lets the saver ask for the model.</summary>
    private async Task FreezeAsync()
    {
        _mergeBegan ??= context.Now;
        for (method.StopUpdates(); method.IsExchanging && !context.IsClosing; method.StopUpdates())
            await context.PauseAsync(ShortPause).ConfigureAwait(false);
        if (context.Peers.Count > 0)
            own.Describe();
    }

    /// <summary>
    /// Returns true if a final model may stand for this worker's. It must not have less progress, as that of a disconnected group may.
    /// A small lag is allowed if this worker has finished in time, but was not asked.
    /// </summary>
    private bool Accepts(FinalId id)
    {
        if (id == download.Rejected)
            return false;
        if (Result is not null)
            return id.Nonce == Result.Id.Nonce || !Result.Id.IsBetterThan(id);
        Ledger ledger = Ledger;
        if (id.IsComplete || ledger.IsFull)
            return id.IsComplete;
        double slack = _isLate && heartbeats.View.Stop is null ? 0
            : Staleness.SlackOf(new(heartbeats.Liveness.LiveWorkers, default), context.Options);
        return (own.WasJudged && !_isLate) || id.Progress >= ledger.Progress * (1 - slack / Math.Max(1, ledger.Work));
    }
}
