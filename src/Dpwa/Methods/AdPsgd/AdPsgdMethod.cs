using Dpwa.Execution;
using Dpwa.Methods.Pairwise;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.Tensors.Staging;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.AdPsgd;

/// <summary>
/// The training thread's side of <see cref="SnapshotSwap"/>: it starts the swaps, and syncs the live model with their results.
/// </summary>
/// <remarks>
/// A step begins by starting a swap, which runs in the background while the program computes its gradient. The step ends with
/// a sync, which adds the results of finished swaps to the live model and publishes that. If the model is on a device that
/// can queue copies, a <see cref="SyncJob"/> usually does this without blocking the training thread.
/// </remarks>
internal sealed class AdPsgdMethod(
    WorkerContext context, Replica replica, LiveModel live, WorkerPolicies policies, DecisionLog decisions, StepResults results,
    LocalSteps steps, SnapshotSwap swaps, StepExchange exchange, SnapshotCatchUp catchUp) : IMethod
{
    private readonly Action _beginExchange = exchange.Begin;
    private readonly Func<bool> _hasExchanged = () => !exchange.IsUnderWay;

    // Both are null unless the model is on a device that can queue copies.
    private readonly SyncJob? _job = CreateJob(replica, live, swaps);
    private readonly StagingQueue? _staging = live.Queue;

    /// <summary>The number of exchanges that the last step has started early, in place of the next step's.</summary>
    private int _earlyExchanges;
    private TimeSpan _firstEarlyExchangeAt;

    private bool _hasSeenNonIid;

    public string Name => GossipMethods.AdPsgd;

    public SnapshotSwap Swaps { get; } = swaps;

    public StepExchange Exchange { get; } = exchange;

    public bool IsExchanging => Exchange.IsUnderWay || Swaps.IsAnswering || catchUp.IsActive;

    private bool IsSyncDue => replica.HasRemoteUpdates || steps.ExchangesNext;

    public void BeginStep(double loss)
    {
        // After a final merge, the shared state has the last plan's ledger. That is complete, and would outrank every peer's.
        if (replica.Newest is null || !Swaps.IsAccepting)
        {
            live.Sync();
            Swaps.Accept(true);
        }

        bool isLocalStep = !steps.Begin();
        bool hasExchangedEarly = _earlyExchanges > 0;
        _earlyExchanges = 0;
        if (isLocalStep || hasExchangedEarly)
            return;

        // The last step's weights may still be on their way from the device. The exchange then waits until they have been
        // published, so that the peer does not get an older model.
        bool isDeferred = _staging?.TryDefer(_beginExchange) ?? false;
        if (!isDeferred)
            Exchange.Begin();
    }

    /// <summary>With non-IID data, this may also start the next exchange and wait for it.</summary>
    public async ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        UpdateOutcome quiet = Exchange.IsUnderWay ? UpdateOutcome.InProgress : UpdateOutcome.Skipped;
        UpdateResult result = results.Take(StepResults.Nothing(quiet));
        bool isRestored = ShareProgress();
        while (TimeForEarlyExchange() is { } time)
        {
            BeginEarlyExchange();
            await wait(_hasExchanged, time).ConfigureAwait(false);
            ApplyRemoteUpdates();
        }

        WarnOfBatchNorm();
        decisions.Stepped();
        return result with { ModelWasReplaced = isRestored };
    }

    public void TakeJoinedModel() => live.Sync();

    public void CatchUpFrom(PeerRecord source) => catchUp.Begin(source);

    public void WeightsLoaded() => replica.WeightsLoaded();

    public bool RestoreIfNotFinite()
    {
        if (replica.Newest is null || live.FindNotFinite().Count == 0)
            return false;
        return SyncNow();
    }

    /// <summary>Applies what peers have contributed to the shared state since the last step, if anything.</summary>
    public void ApplyRemoteUpdates()
    {
        if (replica.HasRemoteUpdates)
            ShareProgress();
    }

    public LastModel? TryFinish()
    {
        if (TryPublishConstrained())
            return LastModel.StopsGossiping;

        SyncResult result = live.Sync();
        if (result.IsFinite)
            return result.IsPublished ? LastModel.KeepsGossiping : null;

        // The model was not finite. The sync has restored it if that is enabled and there is a shared state.
        return live.Recovers && replica.Newest is not null ? LastModel.KeepsGossiping : LastModel.NotFinite;
    }

    public void StopUpdates()
    {
        Swaps.Accept(false);
        catchUp.Cancel();
    }

    public ValueTask AnswerAsync(ICall call) =>
        call.Message.Type == MessageType.Offer ? Swaps.AnswerAsync(call) : MethodMismatch.RefuseAsync(call, Name);

    public void Dispose() => _job?.Drop(isLost: false);

    private static SyncJob? CreateJob(Replica replica, LiveModel live, SnapshotSwap swaps)
    {
        if (live.Queue is not { } staging)
            return null;
        var job = new SyncJob(replica, live, staging.Device);
        staging.Use(job);
        swaps.Applied = () => staging.Refresh(job);
        return job;
    }

    /// <summary>Publishes the model as it is if the program has applied a constraint that averaging would undo.</summary>
    private bool TryPublishConstrained()
    {
        // If a step was local or has not been read from the device, a change since the last sync may be ordinary training.
        if (context.Options.ExchangeEvery != 1 || _staging is { HasSkippedStep: true })
            return false;
        return live.TryPublishConstrained();
    }

    /// <summary>Shares the progress of a step. Returns true if the model was not finite and has been replaced.</summary>
    private bool ShareProgress()
    {
        // Before the first step, there is no shared state. UpdateSend creates it, because that may copy a peer's model first.
        if (replica.Newest is null || !IsSyncDue)
            return false;
        if (TryQueueSync())
            return false;
        return SyncNow();
    }

    /// <summary>Syncs on the training thread. Returns true if the model was not finite and has been replaced.</summary>
    private bool SyncNow()
    {
        bool isFinite = live.Sync().IsFinite;
        _job?.HasFoundNotFinite = false;
        return !isFinite && live.Recovers;
    }

    /// <summary>Leaves this step's sync to the device. Returns false if the training thread must do it.</summary>
    private bool TryQueueSync()
    {
        bool mayQueue = _job is { Fits: true } && !live.HasInfinities && policies.NextWait() is null;
        if (!mayQueue)
        {
            decisions.StagesAsynchronously = false;
            return false;
        }

        // A rare event needs the training thread for one sync, which the log does not report as a change of the mode. A NaN is
        // such an event, and the device's job finds it one or two steps late.
        if (_job!.HasFoundNotFinite || live.HasLostStep || replica.NeedsSync)
        {
            decisions.StagesAsynchronously = true;
            return false;
        }

        decisions.StagesAsynchronously = _staging!.TryStart();
        if (!_staging.IsRunning)
            return false;
        return _staging.TryQueue();
    }

    /// <summary>
    /// Returns how long the <see cref="TrainerWaitPolicy"/> would wait if the next step's exchange started now; null if it
    /// should not start early.
    /// </summary>
    private TimeSpan? TimeForEarlyExchange()
    {
        TimeSpan waited = _earlyExchanges == 0 ? TimeSpan.Zero : context.Now - _firstEarlyExchangeAt;
        if (policies.NextWait(_earlyExchanges, waited) is not { } wait)
            return null;
        if (Exchange.IsUnderWay || !steps.ExchangesNext || context.IsClosing)
            return null;
        return wait;
    }

    private void BeginEarlyExchange()
    {
        if (_earlyExchanges == 0)
            _firstEarlyExchangeAt = context.Now;
        _earlyExchanges++;
        Exchange.Begin();
    }

    private void WarnOfBatchNorm()
    {
        if (_hasSeenNonIid || !policies.IsNonIid)
            return;
        _hasSeenNonIid = true;
        if (replica.Layout.Tensors.Any(static tensor => tensor.IsNeverNegative))
            context.Log.BatchNormWithOwnData();
    }
}
