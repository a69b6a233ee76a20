using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;

namespace Dpwa.StateTransfer;

/// <summary>
/// Runs a state transfer in the background if the model is too large for one exchange, while training continues. The worker
/// suspends its exchanges, because its model is about to be replaced, but for at most one timeout, in case the transfer
/// never completes.
/// </summary>
internal sealed class BackgroundTransfer(
    RpcEndpoint endpoint, ModelTransfer transfer, ReplicaClock clock, DecisionLog decisions, StepResults results)
{
    /// <summary>After a failed state transfer, the next one from that peer is delayed by this multiple of its duration.</summary>
    private const int PauseFactor = 10;

    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, TimeSpan> _notBefore = [];
    private (PeerRecord Peer, ModelVersion Own)? _planned;
    private PeerRecord? _source;
    private TimeSpan _plannedAt;

    /// <summary>Whether a model is being fetched.</summary>
    public bool IsActive => Volatile.Read(ref _source) is not null;

    /// <summary>Whether a state transfer keeps this worker from making offers.</summary>
    public bool SuspendsRequests
    {
        get
        {
            lock (_lock)
                return (_source is not null || _planned is not null) && IsRecent;
        }
    }

    private bool IsRecent => endpoint.Now < _plannedAt + endpoint.Options.Timeout;

    /// <summary>Returns true if a state transfer keeps this worker from accepting a peer's offer; otherwise, false.</summary>
    public bool SuspendsAnswersTo(PeerRecord peer)
    {
        lock (_lock)
            return _source == peer || (_source is not null && IsRecent);
    }

    /// <summary>Returns true if a state transfer needs the connection to a peer; otherwise, false.</summary>
    public bool IsFrom(PeerRecord peer)
    {
        lock (_lock)
            return _source == peer || _planned?.Peer == peer;
    }

    /// <summary>
    /// Schedules a state transfer from a peer, to replace version <paramref name="own"/> of this worker's model and its
    /// successors.
    /// </summary>
    public void Plan(PeerRecord peer, in ModelVersion own)
    {
        lock (_lock)
        {
            if (_source is null && endpoint.Now >= _notBefore.GetValueOrDefault(peer.Id))
                (_plannedAt, _planned) = (_planned is null ? endpoint.Now : _plannedAt, (peer, own));
        }
    }

    /// <summary>Starts the planned state transfer, unless the model has changed its lineage since.</summary>
    public void BeginIfPlanned()
    {
        (PeerRecord Peer, ModelVersion Own) planned;
        lock (_lock)
        {
            if (_planned?.Own.Lineage != clock.Version.Lineage)
                _planned = null;
            if (_planned is null)
                return;
            (planned, _planned) = (_planned.Value, null);
            _source = planned.Peer;
        }

        Begin(planned.Peer, planned.Own.Loads);
    }

    // A separate method, because its lambda would make each step allocate.
    private void Begin(PeerRecord peer, byte loads) => endpoint.Start(async () =>
    {
        bool isDone = false;
        try
        {
            isDone = await TransferStateAsync(peer, loads).ConfigureAwait(false);
        }
        finally
        {
            lock (_lock)
                (_source, _notBefore[peer.Id]) = (null, endpoint.Now + (isDone ? 0 : PauseFactor) * (endpoint.Now - _plannedAt));
        }
    });

    private async Task<bool> TransferStateAsync(PeerRecord peer, byte loads)
    {
        // Cancel if the program loads weights in the meantime, because the decision applied to the old weights.
        bool IsWanted() => !endpoint.IsEnding && !endpoint.IsClosing && clock.Version.Loads == loads;
        (TimeSpan began, string name) = (endpoint.Now, endpoint.NameOf(peer.Id));
        var request = new DownloadRequest(DownloadRequest.ToCatchUp, MessageHeader.Copy) { IsWanted = IsWanted };
        using DownloadedModel model = await transfer.DownloadAsync(peer, request).ConfigureAwait(false);
        if (model.Body is null && !model.Failure.IsNormal && IsWanted())
            endpoint.Log.Visible.Sometimes("takeover failed", name)?.StateTransferFailed(name, model.Failure.Text);
        if (model.Body is null || !IsWanted())
            return false;

        (MessageHeader before, ExchangePlan plan) = (clock.Stamp(default(MessageHeader)), new(ExchangeAction.Adopt, model.Body.Range));
        CommitResult result = transfer.Adopt(model);
        if (result.Outcome == CommitOutcome.Stale)
            return false;
        peer.Received(plan.Range.Length, endpoint.Now - began);
        if (result.IsApplied)
            results.TookOver(model.Header, began, plan.Range.Length);
        else
            results.Rejected(model.Header, decisions.WhyNotApplied(model.Header, result));
        decisions.Exchanged(plan, before, model.Header, result);
        return result.IsApplied;
    }
}
