using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>The result of a download.</summary>
/// <param name="Failure">The failure, or <c>default</c> on success.</param>
/// <param name="Info">The description of the model that came with the last fragment.</param>
/// <param name="Body">The model; null after a failure.</param>
/// <param name="Ledger">The steps that it contains.</param>
/// <param name="StepsMeanwhile">The steps that the peer's model has gained during the transfer.</param>
internal sealed record DownloadedModel(Failure Failure, ModelInfo Info, IncomingPayload? Body, Ledger Ledger, double StepsMeanwhile = 0)
    : IDisposable
{
    /// <summary>The hashes of the model's pieces; empty if it is so small that it was sent at once.</summary>
    public IReadOnlyList<PieceHash> Hashes { get; init; } = [];

    public void Dispose() => Body?.Dispose();
}

/// <summary>
/// Downloads a peer's model as a series of fragments, without the pieces that this worker already has. It resumes after a broken
/// connection, and has no time limit while it makes progress. The caller gets the whole model or nothing.
/// </summary>
/// <remarks>
/// <see cref="SnapshotDownload"/> creates one instance for each download, which has two phases. The first fetches a hash
/// of each <i>piece</i>, a fixed part of a tensor, and notes the pieces that differ from this worker's. A small model
/// skips this phase. The second fetches the missing bytes in <i>fragments</i>, one for each request. If that takes long
/// and the request allows it, further peers, the <i>helpers</i>, send fragments concurrently. A helper is dropped at
/// its first failure, while <see cref="DownloadRetries"/> repeats the requests to the main peer. If that is lost, a helper takes
/// its place.
/// </remarks>
internal sealed class Download(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, Replica replica, ulong[] ownInitial, uint? fixedFragment,
    PeerRecord peer, DownloadRequest wanted)
{
    /// <summary>
    /// The number of further peers that send parts of an anchor, because home links upload more slowly than they download.
    /// </summary>
    private const int MaxHelpers = 3;

    private readonly ParameterLayout _layout = replica.Layout;
    private readonly MissingRanges _missing = new();
    private readonly List<PieceHash> _hashes = [];

    /// <summary>The main peers so far. The last is the present one.</summary>
    private readonly List<PeerRecord> _mainPeers = [peer];

    private DownloadSource _mainSource = new(
        context, transport, replica, peer, new FetchRequest(wanted.Purpose, wanted.Sequence), new FragmentSize(heartbeats.Interval, peer))
    {
        Began = wanted.Began,
    };

    private DownloadRetries Retries
    {
        get => field ??= new(context, heartbeats, peer.Id, _mainSource, wanted);
        set;
    }

    /// <summary>Whether the first phase is over, so that the pieces which are not missing are in the memory.</summary>
    private bool HasListedMissing => _hashes.Count == _layout.Pieces.Length;

    private PeerRecord MainPeer => _mainPeers[^1];

    private bool NeedsMore => !Retries.HasFailed && _missing.Bytes > 0;

    /// <summary>Returns the model or the failure. The caller disposes the result.</summary>
    public async ValueTask<DownloadedModel> RunAsync()
    {
        if (replica.TryRent() is not { } body)
            return FailedWith(SnapshotClient.NoMemory(context.Describe(peer.Id)));

        bool isSmall = _layout.PayloadLength <= (fixedFragment ?? _mainSource.FragmentBytes);
        if (isSmall)
            _missing.Add(_layout.Whole);
        else
            await FindMissingPiecesAsync(body.Memory).ConfigureAwait(false);

        await FetchMissingAsync(body.Memory).ConfigureAwait(false);
        if (Retries.HasFailed)
        {
            body.Dispose();
            return FailedWith(Retries.Failure);
        }

        double workMeanwhile = 0;
        if (!isSmall || wanted.Purpose == FetchPurpose.Copy)
            workMeanwhile = await _mainSource.EndAsync().ConfigureAwait(false);
        return new DownloadedModel(Failure: default, _mainSource.Info!.Value, body, _mainSource.Ledger, workMeanwhile) { Hashes = _hashes };
    }

    private DownloadedModel FailedWith(Failure failure) => new(failure, Info: default, Body: null, _mainSource.Ledger);

    /// <summary>
    /// Fills the memory with this worker's model, and notes the pieces that the peer must send. Before the first step, there is no
    /// snapshot to copy, but the memory already contains this worker's weights. Other content is harmless: its hashes just differ.
    /// </summary>
    private async ValueTask FindMissingPiecesAsync(Snapshot memory)
    {
        using (Snapshot? newest = replica.LeaseNewest())
            (wanted.Own ?? newest)?.CopyTo(memory);

        bool? needsOnlyStart = null;
        while (_hashes.Count < _layout.Pieces.Length)
        {
            int first = _hashes.Count;
            long start = _layout.Pieces[first].Offset;
            var range = new ByteRange(start, Math.Min(_layout.PayloadLength, start + PieceHashes.MaxRange));
            wanted.Requested?.Invoke(range, memory, true);
            await Retries.RunAsync(() => _mainSource.FetchHashesAsync(range, _hashes)).ConfigureAwait(false);
            if (Retries.HasFailed)
                return;

            needsOnlyStart ??= wanted.NeedsOnlyStartOf(_mainSource.Info!.Value);
            foreach (Piece piece in _layout.Pieces[first.._hashes.Count])
            {
                if (CanKeep(piece, memory, needsOnlyStart.Value))
                    wanted.Arrived?.Invoke(piece.Padded, memory, _mainSource.Info!.Value);
                else
                    _missing.Add(piece.Padded);
            }

            wanted.Requested?.Invoke(range, memory, false);
        }
    }

    /// <summary>Returns true if this worker's own values of a piece will do, so that the peer need not send it.</summary>
    private bool CanKeep(in Piece piece, Snapshot memory, bool needsOnlyStart)
    {
        ulong own = PieceHashes.Of(piece.In(memory));
        PieceHash theirs = _hashes[piece.Number];
        if (own == theirs.Current)
            return true;
        if (!needsOnlyStart)
            return false;

        // The caller only needs both models to have started from the same values, so the hashes of those decide. 0 means unknown.
        ulong initial = wanted.Own is null ? own : ownInitial.ElementAtOrDefault(piece.Number);
        return initial != 0 && initial == theirs.Initial;
    }

    /// <summary>Fetches the missing bytes, and goes on with another main peer whenever one is lost.</summary>
    private async ValueTask FetchMissingAsync(Snapshot memory)
    {
        var progress = new TransferProgress(context, context.NameOf(peer.Id), wanted.Reason, _missing.Bytes);
        do
            await FetchWithHelpersAsync(memory, progress).ConfigureAwait(false);
        while (Retries.HasFailed && await TryReplaceMainPeerAsync(memory, progress).ConfigureAwait(false));
    }

    /// <summary>
    /// Fetches from the main peer alone at first, with helpers if that takes long, and alone again for what they have dropped.
    /// </summary>
    private async ValueTask FetchWithHelpersAsync(Snapshot memory, TransferProgress progress)
    {
        await FetchFromPeerAsync(memory, progress, until: context.Now + heartbeats.Interval).ConfigureAwait(false);
        if (Retries.HasFailed)
            return;
        if (wanted.AcceptsHelper is not null && _missing.Bytes > MaxHelpers * _mainSource.FragmentBytes)
            await context.WhereAsync([MainPeer, .. Helpers()], 1 + MaxHelpers, FetchFromAsync).ConfigureAwait(false);
        await FetchFromAsync(MainPeer).ConfigureAwait(false);

        Task<bool> FetchFromAsync(PeerRecord source) => source == MainPeer
            ? FetchFromPeerAsync(memory, progress, until: TimeSpan.MaxValue)
            : FetchFromHelperAsync(source, memory, progress);
    }

    /// <summary>Makes the first helper that sends a fragment the main peer. Returns false if there is none.</summary>
    private async ValueTask<bool> TryReplaceMainPeerAsync(Snapshot memory, TransferProgress progress)
    {
        if (wanted.AcceptsHelper is null || !HasListedMissing || context.IsClosing || !wanted.IsWanted())
            return false;
        foreach (PeerRecord other in Helpers().ToArray())
        {
            DownloadSource source = NewHelper(other);
            if ((await FetchNextAsync(source, memory, progress).ConfigureAwait(false)).Exists || source.Info is null)
            {
                End(source);
                continue;
            }

            progress.AddSource(context.NameOf(other.Id));
            _mainPeers.Add(other);
            _mainSource = source;
            Retries = new DownloadRetries(context, heartbeats, other.Id, source, wanted);
            return true;
        }

        return false;
    }

    /// <summary>Fetches fragments from the main peer. Returns false if the download has been given up.</summary>
    private async Task<bool> FetchFromPeerAsync(Snapshot memory, TransferProgress progress, TimeSpan until)
    {
        while (NeedsMore && context.Now <= until)
            await Retries.RunAsync(() => FetchNextAsync(_mainSource, memory, progress)).ConfigureAwait(false);
        return !Retries.HasFailed;
    }

    /// <summary>Fetches fragments from a helper until its first failure. Returns true if it has sent any.</summary>
    private async Task<bool> FetchFromHelperAsync(PeerRecord other, Snapshot memory, TransferProgress progress)
    {
        DownloadSource helper = NewHelper(other);
        bool hasHelped = false;
        while (NeedsMore)
        {
            Failure failure = await FetchNextAsync(helper, memory, progress).ConfigureAwait(false);
            if (failure.Exists)
                break;
            if (!hasHelped)
                progress.AddSource(context.NameOf(other.Id));
            hasHelped = true;
        }

        End(helper);
        return hasHelped;
    }

    private DownloadSource NewHelper(PeerRecord other) =>
        new(context, transport, replica, other, new FetchRequest(wanted.Purpose), new FragmentSize(heartbeats.Interval, other));

    private void End(DownloadSource helper)
    {
        if (helper.Info is not null)
            context.RunInBackground(() => helper.EndAsync().AsTask());
    }

    /// <summary>Fetches one missing fragment. If that fails, the fragment is missing again, so that any source can take it.</summary>
    private async ValueTask<Failure> FetchNextAsync(DownloadSource source, Snapshot memory, TransferProgress progress)
    {
        if (_missing.Take(fixedFragment ?? source.FragmentBytes) is not { } range)
            return default;
        bool hasArrived = false;
        wanted.Requested?.Invoke(range, memory, true);
        try
        {
            Failure failure = await source.FetchAsync(range, memory).ConfigureAwait(false);
            if (failure.Exists)
                return failure;

            // The relay's copy may stop following the training, also after it has replaced the main peer.
            bool isHelper = source != _mainSource || (MainPeer != peer && context.Peers.IsRelay(MainPeer.Id));
            if (isHelper && !wanted.AcceptsHelper!(source.Info!.Value, source.Ledger))
                return new Failure(FailureKind.NothingNewer, "its model does not fit");

            wanted.Arrived?.Invoke(range, memory, source.Info!.Value);
            progress.Add(range.Length);
            hasArrived = true;
            return default;
        }
        finally
        {
            wanted.Requested?.Invoke(range, memory, false);
            if (!hasArrived)
                _missing.Add(range);
        }
    }

    private IEnumerable<PeerRecord> Helpers() => HelpingRelay().Concat(PossibleHelpers()).Except(_mainPeers);

    /// <summary>Returns the relay if it keeps the model, because its upload is often the fastest. Its moving averages are old.</summary>
    private IEnumerable<PeerRecord> HelpingRelay()
    {
        bool hasAverages = _layout.Tensors.Any(tensor => tensor.Role == TensorRole.MovingAverage);
        return context.Peers.Relay is { Keeps: true, Record: var relay } && !hasAverages ? [relay] : [];
    }

    /// <summary>Returns the peers that are training and may be reachable, in random order.</summary>
    private IEnumerable<PeerRecord> PossibleHelpers() => heartbeats.View.Live
        .Where(other => other.HasStepped && other.Stage == RunStage.Training)
        .Select(other => context.Peers.Record(other.Id)).OfType<PeerRecord>()
        .Where(other => !other.IsUnreachable || transport.IsConnected(other.Id))
        .OrderBy(_ => context.Peers.NextRandom());
}
