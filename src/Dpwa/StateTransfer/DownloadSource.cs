using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>One peer of a <see cref="Download"/>. All its responses are of one snapshot.</summary>
internal sealed class DownloadSource(
    WorkerContext context, ITransport transport, Replica replica, PeerRecord peer, FetchRequest first, FragmentSize size)
{
    private readonly SnapshotClient _client = new(transport, replica);

    public long FragmentBytes => size.Bytes;

    /// <summary>The description that came with the last response; null before the first.</summary>
    public ModelInfo? Info { get; private set; }

    public Ledger Ledger => _client.Ledger;

    /// <inheritdoc cref="DownloadRequest.Began"/>
    public Action<ModelInfo, Ledger>? Began { get; init; }

    /// <summary>Fetches the hashes of a range, and appends them to a list.</summary>
    public async ValueTask<Failure> FetchHashesAsync(ByteRange range, List<PieceHash> hashes)
    {
        (Failure failure, ModelInfo info) = await _client.FetchHashesAsync(peer, RequestFor(range), hashes).ConfigureAwait(false);
        return Checked(failure, info);
    }

    /// <summary>Fetches a range into the memory of the download.</summary>
    public async ValueTask<Failure> FetchAsync(ByteRange range, Snapshot memory)
    {
        TimeSpan asked = context.Now;
        using IncomingPayload into = new IncomingPayload(memory.Lease()).Expect(range);
        FetchRequest request = RequestFor(range == memory.Layout.Whole ? default : range);
        Fetched response = await _client.FetchAsync(peer, request, into).ConfigureAwait(false);
        size.Record(response.Body is null ? 0 : range.Length, context.Now - asked);
        return Checked(response.Failure, response.Info);
    }

    /// <summary>Lets the peer release the snapshot. Returns the steps that its model has gained meanwhile.</summary>
    public async ValueTask<double> EndAsync()
    {
        if (context.IsClosing)
            return 0;
        Response<ModelInfo> pong = await new Ping(EndsDownload: true).SendAsync(transport, peer).ConfigureAwait(false);
        return Math.Max(0, ProgressKey.Of(pong.Value).LeadOver(ProgressKey.Of(Ledger)));
    }

    private FetchRequest RequestFor(ByteRange range) => first with { Sequence = Info?.Sequence ?? first.Sequence, Fragment = range };

    private Failure Checked(Failure failure, in ModelInfo info)
    {
        if (failure.Exists)
            return failure;

        // A restarted peer numbers its snapshots from 1 again.
        if (Info is { } earlier && earlier.Incarnation != info.Incarnation)
            return new(FailureKind.NotReady, "the peer has been restarted");
        if (Info is null)
            Began?.Invoke(info, Ledger);
        Info = info;
        return default;
    }
}
