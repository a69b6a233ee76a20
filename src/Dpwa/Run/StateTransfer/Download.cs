using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Tensors;
using Dpwa.Transport;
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

    /// <summary>Called with the ledger of the peer's first response, before any range has <see cref="Arrived"/>.</summary>
    public Action<ModelInfo, Ledger>? Began { get; init; }

    /// <summary>Called on any thread with each range that is complete, the memory, and the description of the model.</summary>
    public Action<ByteRange, Snapshot, ModelInfo>? Arrived { get; init; }

    /// <summary>
    /// For an anchor that all workers share, returns true if another peer's fits the one that is being downloaded; otherwise, null.
    /// </summary>
    public Func<ModelInfo, Ledger, bool>? AcceptsHelper { get; init; }

    /// <summary>Returns true if this worker needs only the pieces whose initial values differ from those of a model.</summary>
    public Func<ModelInfo, bool> NeedsOnlyStartOf { get; init; } = static _ => false;

    /// <summary>This worker's last anchor, which it has given up; null for the shared state, if there is one.</summary>
    public Snapshot? Own { get; init; }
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
    PeerRecord peer,
    DownloadRequest wanted)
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
    private TimeSpan _progressedAt;
    private Failure _failure;
    private volatile bool _hasFailed;

    /// <summary>The time since which other peers respond although this one does not; null if they do not.</summary>
    private TimeSpan? _othersRespondSince;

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
        if (_hasFailed)
        {
            body.Dispose();
            return new(_failure, default, null, _source.Ledger);
        }

        double meanwhile = !isSmall || wanted.Purpose == FetchPurpose.Copy ? await _source.EndAsync().ConfigureAwait(false) : 0;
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
        while (_hashes.Count is var first && first < _layout.Pieces.Length)
        {
            long start = _layout.Pieces[first].Offset;
            var range = new ByteRange(start, Math.Min(_layout.PayloadLength, start + PieceHashes.MaxRange));
            if (!await RetryAsync(() => _source.FetchHashesAsync(range, _hashes)).ConfigureAwait(false))
                return;
            needsOnlyStart ??= wanted.NeedsOnlyStartOf(_source.Info!.Value);
            foreach (Piece piece in _layout.Pieces[first.._hashes.Count])
            {
                ulong own = PieceHashes.Of(piece.In(memory));
                ulong initial = wanted.Own is null ? own : ownInitial.ElementAtOrDefault(piece.Number);
                PieceHash theirs = _hashes[piece.Number];
                if (own == theirs.Current || (needsOnlyStart.Value && initial != 0 && initial == theirs.Initial))
                    wanted.Arrived?.Invoke(piece.Padded, memory, _source.Info!.Value);
                else
                    _missing.Add(piece.Padded);
            }
        }
    }

    /// <summary>
    /// Fetches from the peer alone at first, with helpers if that takes long, and alone again for what they have dropped.
    /// </summary>
    private async ValueTask FetchMissingAsync(Snapshot memory)
    {
        var progress = new TransferProgress(context, context.NameOf(peer.Id), wanted.Reason, _missing.Bytes);
        await FromPeerAsync(until: context.Now + heartbeats.Interval).ConfigureAwait(false);
        if (!_hasFailed && wanted.AcceptsHelper is not null && _missing.Bytes > MaxHelpers * _source.FragmentBytes)
        {
            await context.WhereAsync([peer, .. Helpers()], 1 + MaxHelpers, one => one == peer ? FromPeerAsync() : FromHelperAsync(one))
                .ConfigureAwait(false);
        }

        await FromPeerAsync().ConfigureAwait(false);

        async Task<bool> FromPeerAsync(TimeSpan? until = null)
        {
            while (!_hasFailed && _missing.Bytes > 0 && !(context.Now > until))
                await RetryAsync(() => FetchNextAsync(_source, static (_, _) => true)).ConfigureAwait(false);
            return !_hasFailed;
        }

        // A helper is not worth a retry.
        async Task<bool> FromHelperAsync(PeerRecord other)
        {
            var helper = new DownloadSource(context, transport, replica, other, new(wanted.Purpose), new(heartbeats.Interval, other));
            int fragments = 0;
            while (!_hasFailed && _missing.Bytes > 0
                && (await FetchNextAsync(helper, wanted.AcceptsHelper).ConfigureAwait(false)).Text is null)
            {
                if (fragments++ == 0)
                    progress.AddSource(context.NameOf(other.Id));
            }

            if (helper.Info is not null)
                context.RunInBackground(() => helper.EndAsync().AsTask());
            return fragments > 0;
        }

        async ValueTask<Failure> FetchNextAsync(DownloadSource source, Func<ModelInfo, Ledger, bool> fits)
        {
            if (_missing.Take(fixedFragment ?? source.FragmentBytes) is not { } range)
                return default;
            bool hasArrived = false;
            try
            {
                Failure failure = await source.FetchAsync(range, memory).ConfigureAwait(false);
                if (failure.Exists || !fits(source.Info!.Value, source.Ledger))
                    return !failure.Exists ? new(FailureKind.NothingNewer, "its model does not fit") : failure;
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
    }

    private IEnumerable<PeerRecord> Helpers() => heartbeats.View.Live
        .Where(other => other is { Steps: > 0, Stage: RunStage.Training } && other.Id != peer.Id)
        .Select(other => context.Peers.Record(other.Id)).OfType<PeerRecord>()
        .Where(other => !other.IsUnreachable || transport.IsConnected(other.Id))
        .OrderBy(_ => context.Peers.NextRandom());

    /// <summary>Repeats a request to the peer until it succeeds. Returns false if the download is given up.</summary>
    private async ValueTask<bool> RetryAsync(Func<ValueTask<Failure>> ask)
    {
        for (int attempt = 1; _source.Info is null || (!context.IsClosing && wanted.IsWanted()); attempt++)
        {
            Failure failure = await ask().ConfigureAwait(false);
            bool waits = failure.Exists && _source.Info is not null && WaitsForOutage();
            _progressedAt = !failure.Exists || waits ? context.Now : _progressedAt;
            if (!failure.Exists)
                return true;

            // A stale worker that gives up at once trains on, and soon has too much work of its own to count as stale.
            if (_source.Info is null && attempt == 1 && failure.Kind is FailureKind.Checksum or FailureKind.Broken)
                continue;
            if (_source.Info is null)
                return Fail(failure);
            if (failure.Kind == FailureKind.NotReady)
                return Fail(new(FailureKind.Broken, $"{context.Describe(peer.Id)} no longer has the model that it was sending"));
            bool isGone = (!waits && heartbeats.View.IsGone(peer.Id)) || context.Peers.Find(peer.Id) is null;
            if (!failure.IsTransient || isGone || context.Now > _progressedAt + context.Deadline)
                return Fail(failure);
            await context.PauseAsync(context.Options.Timeout / 10).ConfigureAwait(false);
        }

        return Fail(new(FailureKind.Leaving, "the download was canceled"));
    }

    private bool Fail(Failure failure)
    {
        _failure = failure;
        _hasFailed = true;
        return false;
    }

    /// <summary>Returns true if the peer is silent and may return. A copy does not wait if other peers could provide the model.</summary>
    private bool WaitsForOutage()
    {
        bool isSilent = heartbeats.Liveness.MayBeInOutage(peer.Id);
        bool hasOthers = isSilent && wanted.Purpose == FetchPurpose.Copy
            && heartbeats.View.Live.Any(other => other.Heartbeat > 0 && !heartbeats.Liveness.MayBeInOutage(other.Id));
        _othersRespondSince = hasOthers ? _othersRespondSince ?? context.Now : null;
        if (isSilent && !hasOthers && heartbeats.View.Silent.Any(silent => silent.Id == peer.Id))
        {
            context.Log.Visible.Once("silent", context.NameOf(peer.Id))?
                .WaitsForSilent(context.NameOf(peer.Id), "download of its model", context.Options.OutageTimeout.TotalSeconds);
        }

        // After an outage, the peers reconnect one after the other.
        return isSilent && !(context.Now > _othersRespondSince + 2 * context.Options.Timeout);
    }
}
