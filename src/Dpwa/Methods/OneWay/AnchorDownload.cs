using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Replaces this worker's anchor with a peer's, for a late join or because the model is stale.</summary>
/// <remarks>
/// The download takes the memory of the old anchor. Messages are applied to the blocks that have arrived, so the copy is up to date when it
/// ends, however long it takes. Meanwhile, the worker publishes nothing. If the download fails, the next step creates an anchor again.
/// </remarks>
internal sealed class AnchorDownload(MethodParts parts, MethodRunner runner, bool isShared)
{
    private static readonly Response<ModelInfo> Canceled = new(new(FailureKind.Leaving, "the download was canceled"));

    private readonly Lock _lock = new();
    private readonly WorkerContext _context = parts.Context;

    /// <summary>The request of the download in progress, or null.</summary>
    private volatile DownloadRequest? _current;

    /// <summary>The description that came with the last fragment; null before the first.</summary>
    private ModelInfo? _source;

    /// <summary>The time before which no download begins from a peer, or from any if that is null.</summary>
    private (TimeSpan Until, PeerRecord? Peer) _backOff;

    private bool _hasReplaced;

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

    private double Slack => Staleness.SlackOf(parts.Comparison.Pace, _context.Options);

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

    /// <summary>Returns true if a packet fits the model that is being downloaded; otherwise, false.</summary>
    public bool Admits(in ModelInfo theirs)
    {
        double slack = Slack;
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
            bool backsOff = _context.Now < _backOff.Until && (_backOff.Peer ?? peer) == peer;
            if (_current is not null || backsOff || HasTrainingEnded || !(runner.HasAnchor || IsModelLost))
                return;
            request = Start(request);
        }

        _context.RunInBackground(async () =>
        {
            ModelInfo own = parts.Clock.Info;
            TimeSpan began = _context.Now;
            Response<ModelInfo> copied = await RunAsync(peer, request).ConfigureAwait(false);
            string name = _context.NameOf(peer.Id);
            if (copied.IsSuccess)
            {
                parts.Results.Add(parts.Results.Of(copied.Value, factor: 1, began, parts.Replica.Layout.PayloadLength));
                parts.Decisions.Met(ExchangeAction.Adopt, own, copied.Value);
                parts.Entry.BeginFetch(peer.Id);
            }
            else if (!copied.Failure.IsNormal)
            {
                _context.Log.Visible.Sometimes("transfer failed", name)?.StateTransferFailed(name, copied.Failure.Text);
            }
        });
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
            _backOff = (_context.Now + _context.Options.Timeout * (0.5 + _context.Peers.NextRandom()), failed);
            _current = null;
            _source = null;
        }
    }

    private DownloadRequest Start(DownloadRequest request)
    {
        runner.Release()?.Dispose();
        _source = null;
        _current = request with { Own = parts.Replica.Newest };
        parts.Replica.AwaitAnchor();
        return _current;
    }

    /// <summary>
    /// Returns true if both workers have only just started, from different weights. In the tensors that were equal, this one then catches
    /// up through messages, as it would if all had been equal.
    /// </summary>
    private bool NeedsOnlyStartOf(ModelInfo source)
    {
        ModelInfo own = parts.Clock.Info;
        return isShared && own.Version.InitialWeights.DifferFrom(source.Version.InitialWeights) && Math.Max(own.Work, source.Work) <= Slack;
    }

    private async ValueTask<Response<ModelInfo>> RunAsync(PeerRecord peer, DownloadRequest request)
    {
        try
        {
            DownloadRequest listening = request with
            {
                IsWanted = () => IsCurrent(request),
                Arrived = (range, memory, source) => Arrived(request, range, memory, source),
                AcceptsHelper = isShared ? helper => Admits(helper) && !helper.Version.IsIncomplete : null,
                NeedsOnlyStartOf = NeedsOnlyStartOf,
            };
            using DownloadedModel model = await parts.Transfer.DownloadAsync(peer, listening).ConfigureAwait(false);
            lock (_lock)
                return IsCurrent(request) ? Complete(model) : Canceled;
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

    private void Arrived(DownloadRequest request, ByteRange range, Snapshot memory, ModelInfo source)
    {
        request.Arrived?.Invoke(range, memory, source);
        lock (_lock)
        {
            if (!IsCurrent(request))
                return;
            _source = source;
            runner.Arrived(memory, range);
        }
    }

    private Response<ModelInfo> Complete(DownloadedModel model)
    {
        if (model.Body is null)
            return new(model.Failure);

        // A forwarding peer may be as far behind as this worker.
        ModelInfo own = parts.Clock.Info;
        bool isNewer = model.Info.Work > own.Work || own.Version.InitialWeights.DifferFrom(model.Info.Version.InitialWeights);
        if (own.Step > 0 && !isNewer && !IsModelLost && parts.LastSaver is null)
            return new(new(FailureKind.NothingNewer, $"the model of {_context.Describe(model.Info.Sender)} is not newer"));
        Response<ModelInfo> result = parts.Transfer.Adopt(model);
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
