using Dpwa.Methods.Pairwise;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Tensors.Staging;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.AdPsgd;

/// <summary>
/// The training thread's side of <see cref="ModelSwap"/>: it starts the swaps, and syncs the live model with their results.
/// </summary>
internal sealed class AdPsgdMethod : IMethod
{
    private readonly MethodParts _parts;
    private readonly LiveModel _live;
    private readonly Replica _replica;
    private readonly SyncJob? _job;
    private readonly StagingQueue? _staging;
    private readonly Action _beginExchange;
    private readonly Func<bool> _hasExchanged;

    /// <summary>The number of exchanges that the last step has started early, and when it began with that.</summary>
    private (int Count, TimeSpan Since) _ahead;

    private bool _hasSeenNonIid;

    public AdPsgdMethod(MethodParts parts)
    {
        _parts = parts;
        _live = parts.Live;
        _replica = parts.Replica;
        Swaps = new(
            parts.Context, parts.Transport, _replica, parts.Clock, parts.Policies, parts.Comparison, parts.Decisions, parts.Results,
            parts.Entry);
        Exchange = new(parts.Context, parts.Transport, Swaps, parts.Contacts, parts.ExchangeEnded);
        _hasExchanged = () => !Exchange.IsUnderWay;
        _beginExchange = Exchange.Begin;
        parts.Transport.Pool.ExchangesAreMutual = true;
        if ((_staging = _live.Queue) is null)
            return;
        _staging.Use(_job = new(parts, _staging.Device));
        Swaps.Applied = () => _staging.Refresh(_job);
    }

    public string Name => GossipMethods.AdPsgd;

    public ModelSwap Swaps { get; }

    public StepExchange Exchange { get; }

    private bool IsSyncDue => _replica.HasRemoteUpdates || _parts.Steps.ExchangesNext;

    public bool IsExchanging => Exchange.IsUnderWay || Swaps.IsAnswering;

    public void BeginStep(double loss)
    {
        if (_replica.Newest is null)
            _live.Sync();
        bool exchanges = _parts.Steps.Begin() && _ahead.Count == 0;
        _ahead = default;

        // The exchange waits until the last read has been published, so that the peer does not get an older model.
        if (exchanges && _staging?.TryDefer(_beginExchange) != true)
            Exchange.Begin();
    }

    /// <summary>With non-IID data, this may also start the next exchange and wait for it.</summary>
    public async ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        UpdateOutcome quiet = Exchange.IsUnderWay ? UpdateOutcome.InProgress : UpdateOutcome.Skipped;
        UpdateResult result = _parts.Results.Take(StepResults.Nothing(quiet));
        result = result with { ModelWasReplaced = ShareProgress() };
        while (TryExchangeAhead() is { } time)
        {
            await wait(_hasExchanged, time).ConfigureAwait(false);
            ApplyRemoteUpdates();
        }

        WarnOfBatchNorm();
        _parts.Decisions.Stepped();
        return result;
    }

    public LateJoin BeginJoin() => _parts.NewLateJoin();

    public void TakeJoinedModel() => _live.Sync();

    public void WeightsLoaded() => _replica.WeightsLoaded();

    /// <summary>Applies what peers have contributed to the shared state since the last step, if anything.</summary>
    public void ApplyRemoteUpdates()
    {
        if (_replica.HasRemoteUpdates)
            ShareProgress();
    }

    public LastModel? TryFinish()
    {
        // A change since the last sync is a constraint, which averaging would undo, unless a step was local or has not been read.
        bool mayBeConstrained = _parts.Context.Options.ExchangeEvery == 1 && _staging is not { HasSkippedStep: true };
        if (mayBeConstrained && _live.TryPublishConstrained())
            return LastModel.StopsGossiping;
        SyncResult result = _live.Sync();
        if (result.IsFinite)
            return result.IsPublished ? LastModel.KeepsGossiping : null;

        // The shared state has replaced the model, if there is one.
        return _live.Recovers && _replica.Newest is not null ? LastModel.KeepsGossiping : LastModel.NotFinite;
    }

    public void StopUpdates() => Swaps.Accept(false);

    public void ResumeUpdates() => Swaps.Accept(true);

    public ValueTask AnswerAsync(ICall call) =>
        call.Message.Type == MessageType.Offer ? Swaps.AnswerAsync(call) : MethodMismatch.RefuseAsync(call, Name);

    public void Dispose() => _job?.Drop(isLost: false);

    /// <summary>Shares the progress of a step. Returns true if the model was not finite and has been replaced.</summary>
    private bool ShareProgress()
    {
        // UpdateSend creates the shared state, because it may copy the model of a peer first.
        if (_replica.Newest is null || !IsSyncDue)
            return false;

        // On the device, a NaN is found one or two steps late, and then handled by a sync.
        bool mayQueue = _job is { Fits: true } && !_live.HasInfinities && _parts.Policies.NextWait() is null;
        bool needsSync = !mayQueue || _job!.HasFoundNotFinite || _live.HasLostStep || _replica.NeedsSync;
        _parts.Decisions.StagesAsynchronously = mayQueue && (needsSync || _staging!.TryStart());
        if (!needsSync && _staging!.IsRunning && _staging.TryQueue())
            return false;
        bool isFinite = _live.Sync().IsFinite;
        _job?.HasFoundNotFinite = false;
        return !isFinite && _live.Recovers;
    }

    /// <summary>
    /// Starts the next step's exchange early if <see cref="TrainerWaitPolicy"/> says so. Returns how long to wait
    /// for it, or null if none was started.
    /// </summary>
    private TimeSpan? TryExchangeAhead()
    {
        TimeSpan now = _parts.Context.Now, since = _ahead.Count == 0 ? now : _ahead.Since;
        TimeSpan? wait = _parts.Policies.NextWait(_ahead.Count, now - since);
        if (wait is null || Exchange.IsUnderWay || !_parts.Steps.ExchangesNext || _parts.Context.IsClosing)
            return null;
        _ahead = (_ahead.Count + 1, since);
        Exchange.Begin();
        return wait;
    }

    private void WarnOfBatchNorm()
    {
        if (_hasSeenNonIid || !_parts.Policies.IsNonIid)
            return;
        _hasSeenNonIid = true;
        if (_replica.Layout.Tensors.Any(static tensor => tensor.IsNeverNegative))
            _parts.Context.Log.Visible.BatchNormWithOwnData();
    }
}
