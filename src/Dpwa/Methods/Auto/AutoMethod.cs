using Dpwa.Cluster.Membership;
using Dpwa.Methods.AdPsgd;
using Dpwa.Methods.OneWay;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Ending;
using Dpwa.Run.Progress;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.Auto;

/// <summary>Runs AD-PSGD while that can average the whole model within a step, and then sparse gossip for the rest of the run.</summary>
/// <remarks>
/// Any worker can decide to switch. It sets a flag that every message carries, and each worker follows at its next step. A worker that has
/// finished training no longer switches.
/// </remarks>
internal sealed class AutoMethod : IMethod
{
    /// <summary>A download before the first step is slow if it takes longer than this, and than several of the source's steps.</summary>
    private static readonly TimeSpan SlowDownload = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly MethodParts _parts;
    private readonly Func<OneWayHost> _createSparse;
    private readonly SlowSwapDetector _detector;

    private readonly List<ActiveSwap> _swaps = [];

    private volatile OneWayHost? _sparse;
    private TimeSpan _watchedAt;
    private string _reason = "the run has switched to it";

    /// <param name="parts">The parts of the worker.</param>
    /// <param name="createSparse">Creates sparse gossip.</param>
    /// <param name="reason">The reason to start with sparse gossip, or null.</param>
    public AutoMethod(MethodParts parts, Func<OneWayHost> createSparse, string? reason)
    {
        _parts = parts;
        _createSparse = createSparse;
        _detector = new(parts.Replica.Layout.PayloadLength);
        AdPsgd = new(parts);
        AdPsgd.Swaps.Retired = () => parts.Heartbeats.HasSwitchedMethod;
        AdPsgd.Swaps.Swapped = (peer, duration) => Observe(peer, duration, isComplete: true);
        if (reason is not null)
            Decide(reason);
    }

    public AdPsgdMethod AdPsgd { get; }

    /// <summary>The method that runs now.</summary>
    public IMethod Current => (IMethod?)_sparse ?? AdPsgd;

    public string Name => Current.Name;

    public string Description => _sparse?.Name ?? $"{Name} ({GossipMethods.Sparse} if the links are slow)";

    public bool IsExchanging => AdPsgd.IsExchanging;

    public bool IsSending => Current.IsSending;

    public Residual? Residual => Current.Residual;

    public void BeginStep(double loss)
    {
        if (_sparse is null && _parts.Replica.Newest is null)
            Follow();
        Current.BeginStep(loss);
    }

    public async ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        UpdateResult? result = await Current.EndStepAsync(loss, wait, limit).ConfigureAwait(false);
        AdPsgd.Swaps.ListTransfers(_swaps);
        if (_sparse is { } sparse)
        {
            AbortSwaps(sparse);
            return result;
        }

        Watch();
        if (_parts.Heartbeats.HasSwitchedMethod && _parts.Replica.Newest is not null)
        {
            // The live model gets the last swaps. A later one would change the version, but not the weights.
            _parts.Replica.DiscardSwaps();
            _parts.Live.Sync();
            Follow();
        }

        return result;
    }

    /// <summary>Copies a peer's snapshot, unless the run switches meanwhile. Then the copy would be stale when it arrives.</summary>
    public async Task<BootstrapResult> JoinAsync(TimeSpan timeout, bool isOptional)
    {
        BootstrapResult result = default;
        if (!_parts.Heartbeats.HasSwitchedMethod)
            result = await _parts.NewLateJoin(CopyUnlessSlowAsync).RunAsync(timeout, isOptional).ConfigureAwait(false);
        return result.HasModel || result.Refusal is not null || Follow() is not { } sparse
            ? result
            : await sparse.JoinAsync(timeout, isOptional).ConfigureAwait(false);
    }

    public void TakeJoinedModel() => Current.TakeJoinedModel();

    public void WeightsLoaded() => Current.WeightsLoaded();

    public LastModel? TryFinish()
    {
        AdPsgd.Swaps.ListTransfers(_swaps);
        if (_sparse is not null)
            _swaps.ForEach(static swap => swap.Call?.Abort());
        return Current.TryFinish();
    }

    public void StopUpdates() => Current.StopUpdates();

    public void ResumeUpdates() => Current.ResumeUpdates();

    public ValueTask AnswerAsync(ICall call) =>
        call.Message.Type == MessageType.Offer ? AdPsgd.AnswerAsync(call)
        : _sparse is { } sparse ? sparse.AnswerAsync(call)
        : _parts.Heartbeats.HasSwitchedMethod ? call.RefuseAsync(RefusalReason.Busy)
        : MethodMismatch.RefuseAsync(call, Name);

    public WorkerDecisions Describe(WorkerDecisions decisions) => Current.Describe(decisions);

    public void Close() => Current.Close();

    public void Dispose() => Current.Dispose();

    private void Decide(string reason)
    {
        if (_parts.Heartbeats.HasSwitchedMethod)
            return;
        _reason = reason;
        _parts.Heartbeats.SwitchMethod();
    }

    /// <summary>Switches to sparse gossip if the run has. Returns that method, or null.</summary>
    private OneWayHost? Follow()
    {
        if (_sparse is not null || !_parts.Heartbeats.HasSwitchedMethod)
            return _sparse;
        WorkerLog log = _parts.Context.Log.Visible;
        if (_parts.Context.Peers.Count > 0 || _parts.Context.Options.Discovery is not null)
            log.MethodSwitched(_reason);
        if (_parts.Policies.IsNonIid)
            log.SparseWithNonIid("they seem to be");
        else if (_parts.Heartbeats.Stamp.Terms.Data == DataKind.Own && _parts.Context.Peers.Count > 0)
            log.SparseWithNonIid("they may be, because each worker has its own data set");
        return _sparse = _createSparse();
    }

    /// <summary>Gives the detector the progress of the swaps since the last step, and follows its decision.</summary>
    private void Watch()
    {
        foreach (ActiveSwap swap in _swaps)
        {
            if (swap.Since <= _watchedAt && swap.Call?.ReceivedAt > _watchedAt)
                Observe(swap.Peer, _parts.Context.Now - swap.Since, isComplete: false);
        }

        _watchedAt = _parts.Context.Now;
        string? reason;
        lock (_lock)
        {
            _detector.Copied(AdPsgd.CopyTime, _parts.Policies.StepTime);
            reason = _detector.Reason;
        }

        if (reason is not null && !Array.Exists(_parts.Heartbeats.View.Live, static peer => peer.Stage != RunStage.Training))
            Decide(reason);
    }

    private void Observe(ulong peer, TimeSpan duration, bool isComplete)
    {
        TimeSpan roundTrips = 2 * (_parts.Context.Peers.Record(peer)?.Estimate.RoundTrip ?? default), step = _parts.Policies.StepTime;
        lock (_lock)
            _detector.Swapped(peer, duration - roundTrips, isComplete, step, _parts.Context.Now);
    }

    /// <summary>
    /// Ends the last swaps, which would keep the link full for a long time. Only the side that has asked reports a broken swap, and not
    /// once it has switched, which its stream shows.
    /// </summary>
    private void AbortSwaps(OneWayHost sparse)
    {
        foreach (ActiveSwap swap in _swaps)
        {
            if (swap.IsOwn || sparse.IsConnected(swap.Peer))
                swap.Call?.Abort();
        }
    }

    private ValueTask<Response<ModelInfo>> CopyUnlessSlowAsync(PeerRecord peer, DownloadRequest request)
    {
        TimeSpan began = _parts.Context.Now;
        return _parts.Heartbeats.HasSwitchedMethod
            ? new(new Response<ModelInfo>(new(FailureKind.NothingNewer, "the run has switched its method")))
            : _parts.Transfer.CopyAsync(peer, request with { IsWanted = IsWanted });

        bool IsWanted()
        {
            TimeSpan elapsed = _parts.Context.Now - began;
            if (elapsed > SlowDownload && elapsed > 4 * peer.Estimate.Step)
                Decide("downloading the model takes several training steps");
            return !_parts.Heartbeats.HasSwitchedMethod;
        }
    }
}
