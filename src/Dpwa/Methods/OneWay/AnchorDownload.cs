using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Replaces this worker's anchor with a peer's, for a late join or because the model is stale.</summary>
/// <remarks>
/// The download takes the memory of the old anchor. Messages are applied to the blocks that have arrived, so the copy is up to date when it
/// ends, however long it takes. Meanwhile, the worker publishes nothing. If the download fails, the next step creates an anchor again.
/// </remarks>
internal sealed class AnchorDownload(
    WorkerContext context, Replica replica, ReplicaLedgers ledgers, PeerComparison comparison, SnapshotDownload transfer,
    DecisionLog decisions, StepResults results, Handover handover, MethodRunner runner, bool isShared)
{
    private static readonly Response<ModelInfo> Canceled = new(new Failure(FailureKind.Leaving, "the download was canceled"));

    private readonly Lock _lock = new();

    /// <summary>The steps in the copy: what the source had at first, and the packets that this worker has received since.</summary>
    private readonly Ledger _ledger = new();

    /// <summary>The request of the download in progress, or null.</summary>
    private volatile DownloadRequest? _current;

    /// <summary>The description that came with the first response; null before that.</summary>
    private ModelInfo? _source;

    /// <summary>The time before which no download begins from <see cref="_backOffPeer"/>, or from any peer if that is null.</summary>
    private TimeSpan _backOffUntil;
    private PeerRecord? _backOffPeer;

    private HelperGaps _helperGaps = new();
    private bool _hasReplaced;
    private DiscardedSteps _discarded;

    public bool IsActive => _current is not null;

    /// <summary>Whether there is neither an anchor nor a download. The lock hides the moment in which one gives way to the other.</summary>
    public bool IsAnchorMissing
    {
        get
        {
            lock (_lock)
                return _current is null && !runner.HasAnchor;
        }
    }

    /// <summary>Whether the training has ended, so that no download may begin. Set it before <see cref="Cancel"/>.</summary>
    public bool HasTrainingEnded { get; set; }

    /// <summary>Whether the model is not finite and has no anchor to be restored from, so that any peer's is better.</summary>
    public bool IsModelLost { get; set; }

    /// <summary>Returns true once after each download that has replaced the anchor.</summary>
    public bool TakeReplaced()
    {
        lock (_lock)
        {
            bool hasReplaced = _hasReplaced;
            _hasReplaced = false;
            return hasReplaced;
        }
    }

    /// <summary>Applies a packet to the copy, if it fits. Returns null if no download is in progress.</summary>
    public Reception? TryReceive(in ModelInfo theirs, Ledger ledger, WireReader messages)
    {
        if (!IsActive)
            return null;
        Situation at = comparison.Situation;
        lock (_lock)
        {
            if (!IsActive)
                return null;
            if (!HasStartOfSource(theirs) || Reconciler.IsStale(ledger, _ledger, at))
                return default(Reception);
            Reception reception = runner.Receive(theirs.Sender, messages);
            if (reception is { IsMalformed: false, TimesUsual: 0 })
                _ledger.AddUnsentOf(ledger, theirs.NewSteps);
            return reception;
        }
    }

    /// <summary>Starts a download while the training continues, unless one is in progress or has just failed.</summary>
    public void Begin(PeerRecord peer)
    {
        var request = new DownloadRequest(DownloadRequest.ToCatchUp, FetchPurpose.Copy);
        lock (_lock)
        {
            if (!MayBeginFrom(peer))
                return;
            request = Start(request);
        }

        context.RunInBackground(() => CatchUpAsync(peer, request));
    }

    /// <summary>Downloads a peer's anchor before the first step; see <see cref="CopyModel"/>.</summary>
    public ValueTask<Response<ModelInfo>> CopyAsync(PeerRecord peer, DownloadRequest request)
    {
        lock (_lock)
            request = Start(request);
        return RunAsync(peer, request);
    }

    /// <summary>Ends the download in progress, if any, and lets none begin for a while, from one peer or from any.</summary>
    public void Cancel(PeerRecord? failed = null)
    {
        lock (_lock)
        {
            if (_current is not null)
                runner.Release()?.Dispose();

            // The random part separates two workers that have each tried to copy the other.
            _backOffUntil = context.Now + context.Options.Timeout * (0.5 + context.Peers.NextRandom());
            _backOffPeer = failed;
            _current = null;
            _source = null;
        }
    }

    private bool MayBeginFrom(PeerRecord peer)
    {
        if (IsActive || HasTrainingEnded)
            return false;
        if (context.Now < _backOffUntil && (_backOffPeer ?? peer) == peer)
            return false;
        return runner.HasAnchor || IsModelLost;
    }

    /// <summary>Runs a download during the training, and reports its outcome.</summary>
    private async Task CatchUpAsync(PeerRecord peer, DownloadRequest request)
    {
        ModelInfo own = ledgers.Info;
        TimeSpan began = context.Now;
        Response<ModelInfo> copied = await RunAsync(peer, request).ConfigureAwait(false);
        if (copied.IsSuccess)
        {
            results.Add(results.Of(copied.Value, factor: 1, began, replica.Layout.PayloadLength));
            decisions.Met(ExchangeAction.Adopt, own, copied.Value, _discarded);
            handover.BeginFetch(copied.Value.Sender);
        }
        else if (!copied.Failure.IsNormal)
        {
            string name = context.NameOf(peer.Id);
            context.Log.Sometimes("transfer failed", name)?.StateTransferFailed(name, copied.Failure.Text);
        }
    }

    /// <summary>Gives up the anchor, and returns the request that is now current. The caller holds the lock.</summary>
    private DownloadRequest Start(DownloadRequest request)
    {
        runner.Release()?.Dispose();
        _source = null;
        _helperGaps = new();
        _current = request with { Own = replica.Newest };
        replica.AwaitAnchor();
        return _current;
    }

    /// <summary>
    /// Returns true if both workers have only just started, from different weights. In the tensors that were equal, this one then catches
    /// up through messages, as it would if all had been equal.
    /// </summary>
    private bool TryCopyOnlyStartOf(ModelInfo source)
    {
        if (!isShared)
            return false;
        ModelInfo own = ledgers.Info;
        bool haveJustStarted = Reconciler.HaveJustStarted(own, source, comparison.Situation);
        if (!haveJustStarted || !own.Version.InitialWeights.DifferFrom(source.Version.InitialWeights))
            return false;

        // The tensors that are not copied lack the source's first steps.
        lock (_lock)
        {
            var heardOf = new Ledger();
            heardOf.Learn(_ledger);
            _ledger.CopyFrom(heardOf);
        }

        return true;
    }

    private async ValueTask<Response<ModelInfo>> RunAsync(PeerRecord peer, DownloadRequest request)
    {
        try
        {
            DownloadRequest listening = request with
            {
                IsWanted = () => IsCurrent(request),
                Arrived = (range, memory, source) => Arrived(request, range, memory, source),
                Requested = (range, memory, isRequested) => SetRequested(request, range, memory, isRequested),
                Began = (source, ledger) => Began(request, source, ledger),
                AcceptsHelper = isShared ? AcceptsHelper : null,
                NeedsOnlyStartOf = TryCopyOnlyStartOf,
            };
            using DownloadedModel model = await transfer.DownloadAsync(peer, listening).ConfigureAwait(false);
            lock (_lock)
                return IsCurrent(request) ? Complete(model, request) : Canceled;
        }
        finally
        {
            lock (_lock)
            {
                if (IsCurrent(request))
                    Cancel(peer);
            }
        }
    }

    private bool IsCurrent(DownloadRequest request) => ReferenceEquals(_current, request);

    /// <summary>Returns true if a model descends from the same initial or loaded weights as the one that is being copied.</summary>
    private bool HasStartOfSource(in ModelInfo theirs) => _source?.Version is { } source && source.HasStartOf(theirs.Version);

    /// <summary>
    /// Returns true if another peer may send parts of the copy. Its parts lack the messages that it has missed, so its anchor must
    /// have about the same steps as the copy.
    /// </summary>
    private bool AcceptsHelper(ModelInfo helper, Ledger ledger)
    {
        Situation at = comparison.Situation;
        lock (_lock)
        {
            if (!HasStartOfSource(helper))
                return false;
            if (context.Peers.IsRelay(helper.Sender) && !Reconciler.KeepsStep(ledger, _ledger, at))
                return false;
            if (!Reconciler.MaySupplyPartOf(_ledger, helper: ledger, at))
                return false;
            _helperGaps.Note(helper.Sender, ledger, _ledger);
            return true;
        }
    }

    private void Began(DownloadRequest request, ModelInfo source, Ledger ledger)
    {
        request.Began?.Invoke(source, ledger);
        lock (_lock)
        {
            if (!IsCurrent(request))
                return;
            _source = source;
            _ledger.CopyFrom(ledger);
            _ledger.Unsent.Clear();
        }
    }

    private void SetRequested(DownloadRequest request, ByteRange range, Snapshot memory, bool isRequested)
    {
        lock (_lock)
        {
            // Before the first response, no packet counts as received.
            if (IsCurrent(request) && _source is not null)
                runner.SetRequested(memory, range, isRequested);
        }
    }

    private void Arrived(DownloadRequest request, ByteRange range, Snapshot memory, ModelInfo source)
    {
        request.Arrived?.Invoke(range, memory, source);
        lock (_lock)
        {
            if (IsCurrent(request))
                runner.Arrived(memory, range);
        }
    }

    private bool IsWorthAdopting(DownloadedModel model, DownloadRequest request)
    {
        ModelInfo own = ledgers.Info;
        if (own.Step == 0 || IsModelLost || request.IsUnconditional)
            return true;

        return Reconciler.AddsSteps(ledgers.SharedLedger(new Ledger()), model.Ledger)
            || own.Version.InitialWeights.DifferFrom(model.Info.Version.InitialWeights);
    }

    /// <summary>Makes a downloaded model the anchor, unless it turns out not to be newer. The caller holds the lock.</summary>
    private Response<ModelInfo> Complete(DownloadedModel model, DownloadRequest request)
    {
        if (model.Body is null)
            return new(model.Failure);
        if (!IsWorthAdopting(model, request))
            return new(new Failure(FailureKind.NothingNewer, $"the model of {context.Describe(model.Info.Sender)} is not newer"));

        // The first fragments lack what the source has received later, unless this worker has received that too. The last ones
        // lack what their sources have missed, even if this worker has received it.
        _ledger.AddGapsOf(model.Ledger);
        _helperGaps.Take(_ledger.AddGapsOf);
        _discarded = DiscardedSteps.Of(ledgers.LiveLedger(new Ledger()), _ledger);
        Response<ModelInfo> result = transfer.Adopt(isShared ? model with { Ledger = _ledger } : model);
        if (!result.IsSuccess)
            return result;
        _hasReplaced = true;
        IsModelLost = false;
        runner.Adopt();
        _current = null;
        _source = null;
        return result;
    }
}
