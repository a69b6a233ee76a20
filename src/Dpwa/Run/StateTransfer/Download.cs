using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Tensors;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.StateTransfer;

/// <summary>The result of a download.</summary>
/// <param name="Failure">The failure, or <c>default</c> on success.</param>
/// <param name="Info">The description of the model that came with the last fragment.</param>
/// <param name="Body">The model; null after a failure.</param>
/// <param name="Ledger">The work that it contains.</param>
/// <param name="WorkMeanwhile">The steps that the peer's model has gained during the transfer.</param>
internal sealed record DownloadedModel(Failure Failure, ModelInfo Info, IncomingPayload? Body, Ledger Ledger, double WorkMeanwhile = 0)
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
internal sealed class Download(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, Replica replica, ulong[] ownInitial, uint? fixedFragment,
    PeerRecord peer, DownloadRequest wanted)
{
    /// <summary>
    /// The number of further peers that send parts of an anchor, because home links upload more slowly than they download.
    /// </summary>
    private const int MaxHelpers = 3;

    private readonly ParameterLayout _layout = replica.Layout;
    private readonly DownloadSource _source =
        new(context, transport, replica, peer, new(wanted.Purpose, wanted.Sequence), new(heartbeats.Interval, peer))
        {
            Began = wanted.Began,
        };
    private readonly MissingRanges _missing = new();
    private readonly List<PieceHash> _hashes = [];

    private DownloadRetries Retries => field ??= new(context, heartbeats, peer.Id, _source, wanted);

    private bool NeedsMore => !Retries.HasFailed && _missing.Bytes > 0;

    /// <summary>Returns the model or the failure. The caller disposes the result.</summary>
    public async ValueTask<DownloadedModel> RunAsync()
    {
        if (replica.TryRent() is not { } body)
            return new(SnapshotClient.NoMemory(context.Describe(peer.Id)), default, null, _source.Ledger);
        bool isSmall = _layout.PayloadLength <= (fixedFragment ?? _source.FragmentBytes);
        if (isSmall)
            _missing.Add(_layout.Whole);
        else
            await CompareAsync(body.Memory).ConfigureAwait(false);
        await FetchMissingAsync(body.Memory).ConfigureAwait(false);
        if (Retries.HasFailed)
        {
            body.Dispose();
            return new(Retries.Failure, default, null, _source.Ledger);
        }

        double meanwhile = 0;
        if (!isSmall || wanted.Purpose == FetchPurpose.Copy)
            meanwhile = await _source.EndAsync().ConfigureAwait(false);
        return new(default, _source.Info!.Value, body, _source.Ledger, meanwhile) { Hashes = _hashes };
    }

    /// <summary>
    /// Finds the pieces that are missing. Before the first step, the memory already contains this worker's weights. Any other content only
    /// makes the hashes differ.
    /// </summary>
    private async ValueTask CompareAsync(Snapshot memory)
    {
        using (Snapshot? newest = replica.LeaseNewest())
            (wanted.Own ?? newest)?.CopyTo(memory);
        bool? needsOnlyStart = null;
        while (_hashes.Count < _layout.Pieces.Length)
        {
            int first = _hashes.Count;
            long start = _layout.Pieces[first].Offset;
            var range = new ByteRange(start, Math.Min(_layout.PayloadLength, start + PieceHashes.MaxRange));
            await Retries.RunAsync(() => _source.FetchHashesAsync(range, _hashes)).ConfigureAwait(false);
            if (Retries.HasFailed)
                return;
            needsOnlyStart ??= wanted.NeedsOnlyStartOf(_source.Info!.Value);
            foreach (Piece piece in _layout.Pieces[first.._hashes.Count])
            {
                if (CanKeep(piece, memory, needsOnlyStart.Value))
                    wanted.Arrived?.Invoke(piece.Padded, memory, _source.Info!.Value);
                else
                    _missing.Add(piece.Padded);
            }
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
        ulong initial = wanted.Own is null ? own : ownInitial.ElementAtOrDefault(piece.Number);
        return initial != 0 && initial == theirs.Initial;
    }

    /// <summary>
    /// Fetches from the peer alone at first, with helpers if that takes long, and alone again for what they have dropped.
    /// </summary>
    private async ValueTask FetchMissingAsync(Snapshot memory)
    {
        var progress = new TransferProgress(context, context.NameOf(peer.Id), wanted.Reason, _missing.Bytes);
        await FetchFromPeerAsync(memory, progress, until: context.Now + heartbeats.Interval).ConfigureAwait(false);
        if (Retries.HasFailed)
            return;
        if (wanted.AcceptsHelper is not null && _missing.Bytes > MaxHelpers * _source.FragmentBytes)
            await context.WhereAsync([peer, .. Helpers()], 1 + MaxHelpers, FetchFromAsync).ConfigureAwait(false);
        await FetchFromAsync(peer).ConfigureAwait(false);

        Task<bool> FetchFromAsync(PeerRecord source) => source == peer
            ? FetchFromPeerAsync(memory, progress, until: TimeSpan.MaxValue)
            : FetchFromHelperAsync(source, memory, progress);
    }

    /// <summary>Fetches fragments from the main peer. Returns false if the download has been given up.</summary>
    private async Task<bool> FetchFromPeerAsync(Snapshot memory, TransferProgress progress, TimeSpan until)
    {
        while (NeedsMore && context.Now <= until)
            await Retries.RunAsync(() => FetchNextAsync(_source, memory, progress)).ConfigureAwait(false);
        return !Retries.HasFailed;
    }

    /// <summary>Fetches fragments from a helper until its first failure. Returns true if it has sent any.</summary>
    private async Task<bool> FetchFromHelperAsync(PeerRecord other, Snapshot memory, TransferProgress progress)
    {
        var helper = new DownloadSource(context, transport, replica, other, new(wanted.Purpose), new(heartbeats.Interval, other));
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

        if (helper.Info is not null)
            context.RunInBackground(() => helper.EndAsync().AsTask());
        return hasHelped;
    }

    /// <summary>Fetches one missing fragment. If that fails, the fragment is missing again, so that any source can take it.</summary>
    private async ValueTask<Failure> FetchNextAsync(DownloadSource source, Snapshot memory, TransferProgress progress)
    {
        if (_missing.Take(fixedFragment ?? source.FragmentBytes) is not { } range)
            return default;
        bool hasArrived = false;
        try
        {
            Failure failure = await source.FetchAsync(range, memory).ConfigureAwait(false);
            if (failure.Exists)
                return failure;
            bool isHelper = source != _source;
            if (isHelper && !wanted.AcceptsHelper!(source.Info!.Value, source.Ledger))
                return new(FailureKind.NothingNewer, "its model does not fit");

            wanted.Arrived?.Invoke(range, memory, source.Info!.Value);
            progress.Add(range.Length);
            hasArrived = true;
            return default;
        }
        finally
        {
            if (!hasArrived)
                _missing.Add(range);
        }
    }

    private IEnumerable<PeerRecord> Helpers() => heartbeats.View.Live
        .Where(other => other is { Steps: > 0, Stage: RunStage.Training } && other.Id != peer.Id)
        .Select(other => context.Peers.Record(other.Id)).OfType<PeerRecord>()
        .Where(other => !other.IsUnreachable || transport.IsConnected(other.Id))
        .OrderBy(_ => context.Peers.NextRandom());
}
