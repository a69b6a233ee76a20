using Dpwa.Cluster.Membership;
using Dpwa.Monitoring;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.StateTransfer;

/// <summary>The version of a peer's model that a download fetches.</summary>
/// <param name="Reason">The reason for the log, such as "to join the training".</param>
/// <param name="Purpose">The use of the model.</param>
internal sealed record DownloadRequest(string Reason, FetchPurpose Purpose)
{
    /// <summary>Reasons for a download, as the log shows them.</summary>
    public const string ToCatchUp = "to catch up", ForFinalMerge = "for the final merge";

    /// <summary>The number of the snapshot; 0 for the newest.</summary>
    public ulong Sequence { get; init; }

    /// <summary>Returns true if the caller still wants the model.</summary>
    public Func<bool> IsWanted { get; init; } = static () => true;

    /// <summary>
    /// Called after each fragment but the last, with the model so far. The range of its body is that fragment. Do not dispose it.
    /// </summary>
    public Action<DownloadedModel>? Progressed { get; init; }
}

/// <summary>The result of a download.</summary>
/// <param name="Failure">The failure, or <c>default</c> on success.</param>
/// <param name="Info">The description of the model that came with the last fragment.</param>
/// <param name="Body">The model; null after a failure.</param>
/// <param name="Ledger">The work that it contains.</param>
/// <param name="WorkMeanwhile">The steps that the peer's model has gained during the transfer.</param>
internal sealed record DownloadedModel(Failure Failure, ModelInfo Info, IncomingPayload? Body, Ledger Ledger, double WorkMeanwhile = 0)
    : IDisposable
{
    public void Dispose() => Body?.Dispose();
}

/// <summary>
/// Downloads one version of a peer's model as a series of fragments. It resumes after a broken connection, and has no time
/// limit while it makes progress. The caller gets the whole model or nothing.
/// </summary>
internal sealed class Download(
    RpcEndpoint endpoint, Heartbeats heartbeats, Replica replica, uint? fixedFragment, PeerRecord peer, DownloadRequest wanted)
{
    /// <summary>The size of the first fragment and the least size of any, in bytes, and the growth from one to the next.</summary>
    private const int FirstBytes = 16 * 1024, MinBytes = 1024, MaxGrowth = 8;

    /// <summary>The time until progress is first logged. Each later interval is longer by the same amount, up to a minute.</summary>
    private static readonly TimeSpan ReportAfter = TimeSpan.FromSeconds(3), MaxReportPause = TimeSpan.FromMinutes(1);

    private readonly ParameterLayout _layout = replica.Layout;
    private readonly SnapshotClient _client = new(endpoint, replica);
    private readonly TimeSpan _began = endpoint.Now;
    private TimeSpan _progressedAt, _reportedAt = endpoint.Now, _reportPause = ReportAfter;
    private double _nextBytes = FirstBytes;

    /// <summary>The time since which other peers respond although this one does not; null if they do not.</summary>
    private TimeSpan? _othersRespondSince;

    /// <summary>Returns the model or the failure. The caller disposes the result.</summary>
    public async ValueTask<DownloadedModel> RunAsync()
    {
        ByteRange all = _layout.Whole, first = FragmentAt(0);
        var request = new FetchRequest(wanted.Purpose, wanted.Sequence, first == all ? default : first);
        Fetched result = await FetchAsync(request, into: null).ConfigureAwait(false);

        // A stale worker that gives up trains on, and soon has too much work of its own to count as stale.
        if (result.Failure.Kind is FailureKind.Checksum or FailureKind.Broken && wanted.IsWanted())
            result = await FetchAsync(request, into: null).ConfigureAwait(false);
        if (result.Body is not { } body)
            return new(result.Failure, default, null, _client.Ledger);

        ByteRange done = body.Range;
        Progressed(result, done, all);
        while (done != all)
        {
            ByteRange next = FragmentAt(done.End);
            Fetched response = await FetchAsync(new(wanted.Purpose, result.Info.Sequence, next), body).ConfigureAwait(false);

            // A restarted peer numbers its snapshots from 1 again.
            bool isRestarted = response.Body is not null && response.Info.Incarnation != result.Info.Incarnation;
            Failure failure = isRestarted ? new(FailureKind.NotReady, "the peer has been restarted") : response.Failure;
            if (failure.Text is null)
            {
                (done, result) = (new(0, next.End), response);
                Progressed(result, done, all);
            }

            if (done != all && !(await MayGoOnAsync(failure, done, all).ConfigureAwait(false)))
            {
                body.Dispose();
                return new(Explain(failure), default, null, _client.Ledger);
            }
        }

        // The ping lets the peer release the snapshot, and its response shows how stale the copy is.
        ModelInfo now = default;
        if ((request.Fragment != default || wanted.Purpose == FetchPurpose.Copy) && !endpoint.IsClosing)
            now = (await new Ping(EndsDownload: true).SendAsync(endpoint, peer).ConfigureAwait(false)).Value;
        body.Expect(all);
        return new(default, result.Info, body, _client.Ledger, Math.Max(0, now.Work - _client.Ledger.Work));
    }

    /// <summary>
    /// Returns the failure of an abandoned download. If the peer only dropped the snapshot, the failure is marked as
    /// retryable.
    /// </summary>
    private Failure Explain(in Failure last) => last.Kind switch
    {
        FailureKind.None => new(FailureKind.Leaving, "the download was canceled"),
        FailureKind.NotReady => new(FailureKind.Broken, $"{endpoint.Describe(peer.Id)} no longer has the model that it was sending"),
        _ => last,
    };

    private void Progressed(in Fetched last, ByteRange done, ByteRange all)
    {
        if (done != all)
            wanted.Progressed?.Invoke(new(default, last.Info, last.Body, _client.Ledger));
    }

    private ByteRange FragmentAt(long start) =>
        new(start, Math.Min(_layout.PayloadLength, start + ParameterLayout.Aligned(fixedFragment ?? (long)Math.Max(MinBytes, _nextBytes))));

    /// <summary>
    /// Fetches a fragment, and sizes the next one to take a heartbeat interval or eight round trips. A larger one would fill the queue of
    /// a slow link, so that heartbeats are lost. A failure halves the size, so that even a connection that keeps breaking makes progress.
    /// </summary>
    private async ValueTask<Fetched> FetchAsync(FetchRequest request, IncomingPayload? into)
    {
        TimeSpan asked = endpoint.Now;
        Fetched response = await _client.FetchAsync(peer, request, into).ConfigureAwait(false);
        if (response.Body is null)
        {
            _nextBytes /= 2;
            return response;
        }

        double seconds = Math.Max(heartbeats.Interval.TotalSeconds, 8 * peer.Estimate.RoundTrip.TotalSeconds);
        _progressedAt = endpoint.Now;
        _nextBytes = response.Body.Range.Length * Math.Min(MaxGrowth, seconds / (_progressedAt - asked).TotalSeconds);
        return response;
    }

    /// <summary>Reports the progress, or pauses after a failure. Returns false if the download is given up.</summary>
    private async ValueTask<bool> MayGoOnAsync(Failure failure, ByteRange done, ByteRange all)
    {
        if (failure.Text is null)
        {
            Report(done, all);
        }
        else
        {
            bool waits = WaitsForOutage();
            _progressedAt = waits ? endpoint.Now : _progressedAt;
            bool isGone = (!waits && heartbeats.View.IsGone(peer.Id)) || endpoint.Peers.Find(peer.Id) is null;
            if (!failure.MayPass || isGone || endpoint.Now > _progressedAt + endpoint.Deadline)
                return false;
            await endpoint.PauseAsync(endpoint.Options.Timeout / 10).ConfigureAwait(false);
        }

        return !endpoint.IsClosing && wanted.IsWanted();
    }

    /// <summary>Returns true if the peer is silent and may return. A copy does not wait if other peers could provide the model.</summary>
    private bool WaitsForOutage()
    {
        bool isSilent = heartbeats.MayBeInOutage(peer.Id);
        bool hasOthers = isSilent && wanted.Purpose == FetchPurpose.Copy
            && heartbeats.View.Live.Any(other => other.Heartbeat > 0 && !heartbeats.MayBeInOutage(other.Id));
        _othersRespondSince = hasOthers ? _othersRespondSince ?? endpoint.Now : null;
        if (isSilent && !hasOthers && heartbeats.View.Silent.Any(silent => silent.Id == peer.Id))
        {
            endpoint.Log.Visible.Once("silent", endpoint.NameOf(peer.Id))?
                .WaitsForSilent(endpoint.NameOf(peer.Id), "download of its model", endpoint.Options.OutageTimeout.TotalSeconds);
        }

        // After an outage, the peers reconnect one after the other.
        return isSilent && !(endpoint.Now > _othersRespondSince + 2 * endpoint.Options.Timeout);
    }

    private void Report(ByteRange done, ByteRange all)
    {
        if (endpoint.Now < _reportedAt + _reportPause)
            return;
        (_reportedAt, _reportPause) = (endpoint.Now, _reportPause < MaxReportPause ? _reportPause + ReportAfter : _reportPause);
        double share = (double)done.Length / all.Length, left = (endpoint.Now - _began).TotalSeconds * (1 - share) / share;
        endpoint.Log.Visible.Downloading(
            endpoint.NameOf(peer.Id), wanted.Reason, Math.Floor(100 * share), all.Length / 1e6, Math.Ceiling(left));
    }
}
