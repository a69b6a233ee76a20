using System.Collections.Concurrent;
using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.FinalMerge;

/// <summary>The saver's view of one peer: it fetches the peer's profile, and then its blocks.</summary>
/// <remarks>
/// <see cref="FinalAverage"/> creates one for each peer that it may ask. The <i>profile</i> is a short description by
/// which the peer's model is judged. The <i>blocks</i> are parts of its residual or its weights, which are validated
/// and queued as they arrive. The saver may stop waiting for a slow peer, so <see cref="Dismiss"/> and
/// <see cref="TakeBlocks"/> can be called while a request is in progress.
/// </remarks>
internal sealed class Contributor(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, MergeMembers members, ParameterLayout layout, PeerRecord peer)
{
    /// <summary>The number of failures in a row after which a live peer is left out.</summary>
    private const int MaxAttempts = 8;

    /// <summary>The same limit if connecting times out.</summary>
    private const int MaxSilentAttempts = 3;

    private readonly FragmentSize _size = new(heartbeats.Interval, peer);
    private readonly ConcurrentQueue<ReadOnlyMemory<byte>> _blocks = [];
    private volatile bool _isDismissed;

    public PeerRecord Peer => peer;

    public string Name { get; } = context.NameOf(peer.Id);

    public bool WasAsked { get; private set; }

    public Contribution Verdict { get; set; }

    /// <summary>The description of the peer's model; null until it has arrived.</summary>
    public MergeProfile? Profile { get; private set; }

    /// <summary>Whether the blocks are those of the peer's residual, instead of its weights.</summary>
    public bool SendsResidual { get; set; }

    /// <summary>Whether the peer has sent a malformed block.</summary>
    public bool IsMalformed { get; private set; }

    /// <summary>The expected size of all blocks.</summary>
    public double Bytes => SendsResidual ? BlockCodec.ResidualBytesPerWeight * layout.Elements : layout.PayloadLength;

    /// <summary>Ends the requests, after the one in progress.</summary>
    public void Dismiss() => _isDismissed = true;

    /// <summary>Removes and returns the blocks that have arrived; none if any was malformed.</summary>
    public ReadOnlyMemory<byte>[] TakeBlocks()
    {
        ReadOnlyMemory<byte>[] blocks = IsMalformed ? [] : _blocks.ToArray();
        _blocks.Clear();
        return blocks;
    }

    public async Task<bool> TryFetchProfileAsync()
    {
        WasAsked = true;
        Profile ??= await RetryAsync(() => transport.GetAsync(
            peer, new RawMessage(MessageType.ProfileRequest), static (call, _) => MergeProfile.Read(call))).ConfigureAwait(false);
        return Profile is not null;
    }

    /// <summary>Downloads the whole model by the ordinary state transfer. Returns null if that fails.</summary>
    public ValueTask<DownloadedModel?> TryDownloadAsync(SnapshotDownload transfer) => RetryAsync<DownloadedModel>(async () =>
    {
        var request = new DownloadRequest(DownloadRequest.ForFinalMerge, FetchPurpose.Read) { Sequence = Profile!.Info.Sequence };
        DownloadedModel model = await transfer.DownloadAsync(peer, request).ConfigureAwait(false);
        return new Response<DownloadedModel>(model.Failure, model);
    });

    /// <summary>Fetches the whole residual. Returns null if there is none, or that fails.</summary>
    public async Task<Residual?> TryFetchResidualAsync()
    {
        SendsResidual = true;
        if (!Profile!.HasResidual)
            return null;
        bool hasArrived = await TryFetchBlocksAsync(first: 0, layout.Blocks.Length, isFine: true).ConfigureAwait(false);
        return hasArrived ? new BlockCodec(layout).Decode(TakeBlocks()) : null;
    }

    /// <summary>Fetches a range of blocks. Returns true if all have arrived.</summary>
    public async Task<bool> TryFetchBlocksAsync(int first, int end, TransferProgress? progress = null, bool isFine = false)
    {
        var codec = new BlockCodec(layout);
        var request = new BlocksRequest(Profile!.Info.Sequence, SendsResidual, first, end, Bytes: 0) { IsFine = isFine };
        while (request.First < end)
        {
            byte[]? body = await RetryAsync(FetchAsync).ConfigureAwait(false);
            if (body is null)
                return false;
            if (codec.TrySplit(request, body) is not { } blocks)
            {
                IsMalformed = true;
                context.Log.MergeRejectsMalformed(Name);
                return false;
            }

            foreach (ReadOnlyMemory<byte> block in blocks)
                _blocks.Enqueue(block);
            request = request with { First = request.First + blocks.Count };
            progress?.Add(Bytes * blocks.Count / layout.Blocks.Length);
        }

        return request.First == end;

        async ValueTask<Response<byte[]?>> FetchAsync()
        {
            TimeSpan asked = context.Now;
            int bytes = (int)Math.Min(_size.Bytes, BlocksRequest.MaxBytes);
            request = request with { End = Math.Min(end, request.First + BlocksRequest.MaxBlocks), Bytes = bytes };
            Response<byte[]?> response = await transport.GetAsync(
                peer, request, (call, body) => call.Message.Incarnation == Profile.Info.Incarnation ? body : null,
                maxBody: bytes + BlockCodec.MaxBlockBytes).ConfigureAwait(false);
            _size.Record(response.Value?.Length ?? 0, context.Now - asked);
            return response;
        }
    }

    /// <summary>Repeats a request after transient failures. Returns null if it is given up.</summary>
    private async ValueTask<T?> RetryAsync<T>(Func<ValueTask<Response<T>>> ask)
    {
        int failures = 0;
        while (!_isDismissed && !context.IsClosing)
        {
            (Failure failure, T? value) = await ask().ConfigureAwait(false);
            if (!failure.Exists)
                return value;

            // A peer that has finished answers "busy" until it has stopped its updates, which it is about to do.
            // Neither that nor an outage counts against it.
            WorkerEntry? entry = members.View.FindAwaited(peer.Id);
            bool isComing = failure.Kind == FailureKind.Busy && entry?.Stage == RunStage.Finished;
            if (isComing || heartbeats.Liveness.MayBeInOutage(peer.Id))
                failures = 0;
            else
                failures++;

            if (!failure.IsTransient || failures >= AttemptsFor(failure, entry) || members.View.IsGone(peer.Id))
                break;
            await context.PauseAsync(isComing ? PeerProbe.RetryDelay : context.Options.Timeout / 10).ConfigureAwait(false);
        }

        return default;
    }

    /// <summary>Returns the number of failures at which the peer is given up.</summary>
    /// <remarks>
    /// Connecting is retried only if the membership table has a live entry for the peer. Such a peer may be behind NAT, and then
    /// connects by itself when it learns that this worker is the saver.
    /// </remarks>
    private static int AttemptsFor(Failure failure, WorkerEntry? entry)
    {
        if (failure.IsConnectFailure && entry is null)
            return 0;
        return failure.Kind == FailureKind.ConnectTimedOut ? MaxSilentAttempts : MaxAttempts;
    }
}
