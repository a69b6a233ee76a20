using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Methods.OneWay;

/// <summary>Replaces this worker's anchor with a peer's, for a late join or because the model is stale.</summary>
/// <remarks>
/// The download takes the memory of the old anchor. Messages are applied to the blocks that have arrived, so the copy is up to date when it
/// ends, however long it takes. Meanwhile, the worker publishes nothing. If the download fails, the next step creates an anchor again.
/// </remarks>
internal sealed class AnchorDownload(MethodParts parts, MethodRunner runner)
{
    private static readonly Response<ModelInfo> Canceled = new(new(FailureKind.Leaving, "the download was canceled"));

    private readonly Lock _lock = new();
    private readonly RpcEndpoint _endpoint = parts.Endpoint;

    /// <summary>The request of the download in progress, or null.</summary>
    private volatile DownloadRequest? _current;

    /// <summary>The description that came with the last fragment; null before the first.</summary>
    private ModelInfo? _source;

    private TimeSpan _notBefore;
    private bool _hasReplaced;

    public bool IsActive => _current is not null;

    /// <summary>Whether the training has ended, so that no download may begin. Set it before <see cref="Cancel"/>.</summary>
    public bool HasTrainingEnded { get; set; }

    /// <summary>Whether the model is not finite and has no anchor to be restored from, so that any peer's is better.</summary>
    public bool IsModelLost { get; set; }

    /// <summary>Returns true once after each download that has replaced the anchor.</summary>
    public bool TakeReplaced()
    {
        lock (_lock)
        {
            (bool hasReplaced, _hasReplaced) = (_hasReplaced, false);
            return hasReplaced;
        }
    }

    /// <summary>Returns true if a packet fits the model that is being downloaded; otherwise, false.</summary>
    public bool Admits(in ModelInfo theirs)
    {
        double slack = Staleness.SlackOf(parts.Comparison.Pace, _endpoint.Options);
        lock (_lock)
        {
            return _source is { } source && !source.Version.InitialWeights.DifferFrom(theirs.Version.InitialWeights)
                && source.Version.Loads == theirs.Version.Loads && theirs.Work > source.Work - slack;
        }
    }

    /// <summary>Starts a download while the training continues, unless one is in progress or has just failed.</summary>
    public void Begin(PeerRecord peer)
    {
        var request = new DownloadRequest(DownloadRequest.ToCatchUp, FetchPurpose.Copy);
        lock (_lock)
        {
            if (_current is not null || _endpoint.Now < _notBefore || HasTrainingEnded || !(runner.HasAnchor || IsModelLost))
                return;
            Start(request);
        }

        _endpoint.RunInBackground(async () =>
        {
            (ModelInfo own, TimeSpan began) = (parts.Clock.Info, _endpoint.Now);
            Response<ModelInfo> copied = await RunAsync(peer, request).ConfigureAwait(false);
            string name = _endpoint.NameOf(peer.Id);
            if (copied.IsSuccess)
            {
                parts.Results.Add(parts.Results.Of(copied.Value, factor: 1, began, parts.Replica.Layout.PayloadLength));
                parts.Decisions.Met(ExchangeAction.Adopt, own, copied.Value);
                parts.Schedules.BeginFetch(peer.Id);
            }
            else if (!copied.Failure.IsNormal)
            {
                _endpoint.Log.Visible.Sometimes("takeover failed", name)?.StateTransferFailed(name, copied.Failure.Text);
            }
        });
    }

    /// <summary>Downloads a peer's anchor before the first step; see <see cref="CopyModel"/>.</summary>
    public ValueTask<Response<ModelInfo>> CopyAsync(PeerRecord peer, DownloadRequest request)
    {
        lock (_lock)
            Start(request);
        return RunAsync(peer, request);
    }

    /// <summary>Ends the download in progress, if any, and lets none begin for a while.</summary>
    public void Cancel()
    {
        lock (_lock)
        {
            if (_current is not null)
                runner.Release()?.Dispose();

            // The random part separates two workers that have each tried to copy the other.
            _notBefore = _endpoint.Now + _endpoint.Options.Timeout * (0.5 + _endpoint.Peers.NextRandom());
            (_current, _source) = (null, null);
        }
    }

    private void Start(DownloadRequest request)
    {
        (_current, _source) = (request, null);
        runner.Release()?.Dispose();
        parts.Replica.Clear();
    }

    private async ValueTask<Response<ModelInfo>> RunAsync(PeerRecord peer, DownloadRequest request)
    {
        try
        {
            DownloadRequest listening = request with { IsWanted = () => IsCurrent(request), Progressed = part => Arrived(request, part) };
            using DownloadedModel model = await parts.Transfer.DownloadAsync(peer, listening).ConfigureAwait(false);
            lock (_lock)
                return IsCurrent(request) ? Complete(model) : Canceled;
        }
        finally
        {
            lock (_lock)
            {
                if (IsCurrent(request))
                    Cancel();
            }
        }
    }

    private bool IsCurrent(DownloadRequest request) => ReferenceEquals(_current, request);

    private void Arrived(DownloadRequest request, DownloadedModel part)
    {
        request.Progressed?.Invoke(part);
        lock (_lock)
        {
            if (!IsCurrent(request))
                return;
            _source = part.Info;
            runner.Adopt(part.Body!.Memory.Lease(), part.Body.Range.End);
        }
    }

    private Response<ModelInfo> Complete(DownloadedModel model)
    {
        if (model.Body is null)
            return new(model.Failure);

        // A forwarding peer may be as far behind as this worker.
        ModelInfo own = parts.Clock.Info;
        bool isNewer = model.Info.Work > own.Work || own.Version.InitialWeights.DifferFrom(model.Info.Version.InitialWeights);
        if (own.Round > 0 && !isNewer && !IsModelLost)
            return new(new(FailureKind.NothingNewer, $"the model of {_endpoint.Describe(model.Info.Sender)} is not newer"));
        Snapshot anchor = model.Body.Memory;
        anchor.IsMutable = true;
        Response<ModelInfo> result = parts.Transfer.Adopt(model);
        if (!result.IsSuccess)
            return result;
        (_hasReplaced, IsModelLost) = (true, false);
        runner.Adopt(anchor.Lease(), anchor.Length);
        (_current, _source) = (null, null);
        return result;
    }
}
