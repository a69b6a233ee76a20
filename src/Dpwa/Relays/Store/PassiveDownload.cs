using System.Numerics.Tensors;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.StateTransfer;

namespace Dpwa.Relays.Store;

/// <summary>Downloads a model into a <see cref="PassiveCopy"/> that nobody reads, and publishes it.</summary>
/// <remarks>
/// <para>Unlike a <see cref="Download"/>, it needs no second copy of the model, and no heartbeats to decide when to give up.</para>
/// <para>
/// It fetches in <i>rounds</i> of one fragment from each source, so that the caller can apply broadcasts to the memory in between. An
/// anchor changes during the download, so the copy gets the ledger that came with the first fragment.
/// </para>
/// </remarks>
/// <param name="context">This side.</param>
/// <param name="manifest">The model.</param>
/// <param name="copy">The memory.</param>
internal sealed class PassiveDownload(WorkerContext context, Manifest manifest, PassiveCopy copy)
{
    private const int MaxSources = 4;

    private static readonly Failure NoSource = new(FailureKind.Leaving, "no worker has that model any more");

    private readonly MissingRanges _missing = new();
    private readonly Dictionary<PullClient, Source> _sources = [];
    private readonly Ledger _firstLedger = new();

    /// <summary>The steps that all recent sources have. A later fragment without them would undo their broadcasts.</summary>
    private readonly Ledger _common = new();
    private ModelInfo? _first;

    /// <summary>Returns false to give up.</summary>
    public Func<bool> IsWanted { get; init; } = static () => true;

    /// <summary>Called after each round with the bytes so far, the model, and a ledger with the steps that all sources have.</summary>
    public Action<long, ModelInfo, Ledger>? Arrived { get; init; }

    /// <summary>Returns the workers that share the anchor which is being downloaded, so that any of them can send a part.</summary>
    public Func<IEnumerable<PullClient>>? Sharers { get; init; }

    /// <summary>Whether several sources send at once, each with most of its upload.</summary>
    public bool IsUrgent { get; init; }

    /// <summary>The gaps that the caller must add to the copy, once it has applied the broadcasts.</summary>
    public HelperGaps HelperGaps { get; } = new();

    /// <summary>Returns the failure, if any.</summary>
    /// <param name="origin">The worker or relay that has sent the manifest.</param>
    public async ValueTask<Failure> RunAsync(PullClient origin)
    {
        DateTimeOffset began = context.Time.GetUtcNow();
        TimeSpan progressedAt = context.Now;
        _missing.Add(copy.Memory.Layout.Whole);
        while (_missing.Bytes > 0)
        {
            if (!IsWanted())
                return new Failure(FailureKind.Leaving, "the download was canceled");

            Source[] round = ChooseSources(origin);
            Source[] useful = await context.WhereAsync(round, MaxSources, FetchAsync).ConfigureAwait(false);

            // A response arrives on its connection's thread, which the caller must not block.
            await context.PauseAsync(useful is [] ? origin.Pause : TimeSpan.Zero).ConfigureAwait(false);
            if (useful is not [])
            {
                progressedAt = context.Now;
                Record(useful[0], origin);
                continue;
            }

            Failure failure = round.Select(source => source.Failure).FirstOrDefault(one => one.Exists, NoSource);
            if (context.Now >= progressedAt + Patience(failure, origin))
                return failure;
        }

        ModelOffer offer = manifest.Offer with { ContainedSteps = _firstLedger.ContainedSteps };
        copy.Publish(manifest with { Offer = offer }, _first!.Value, _firstLedger, began);
        Source[] pinning = [.. _sources.Values.Where(source => !source.Failure.Exists)];
        await context.WhereAsync(pinning, MaxSources, EndAsync).ConfigureAwait(false);
        await context.PauseAsync(TimeSpan.Zero).ConfigureAwait(false);
        return default;
    }

    private static async Task<bool> EndAsync(Source source)
    {
        await source.Download.EndAsync().ConfigureAwait(false);
        return true;
    }

    /// <summary>Returns the time without progress after which a failure ends the download.</summary>
    private TimeSpan Patience(Failure failure, PullClient origin)
    {
        if (failure.IsTransient)
            return origin.Deadline;

        // Another worker may only be a few packets behind the source that was lost.
        bool hasOthers = Sharers is not null && _first is not null && failure.Kind != FailureKind.OtherModel;
        return hasOthers ? 2 * origin.Timeout : TimeSpan.Zero;
    }

    /// <summary>Prefers the sources that have failed least recently, and among those the ones in use.</summary>
    private Source[] ChooseSources(PullClient origin)
    {
        if (Sharers is null || _first is null)
            return [SourceOf(origin)];

        // A silent source delays a whole round, so one that has failed rests while others work.
        Source[] sources = [.. Sharers().Select(SourceOf).OrderBy(source => source.FailedAt).ThenBy(source => source.Number)];
        int rested = sources.Count(source => source.FailedAt is not { } failedAt || context.Now >= failedAt + origin.Pause);
        return [.. sources.Take(IsUrgent ? Math.Clamp(rested, 1, MaxSources) : 1)];
    }

    private Source SourceOf(PullClient client)
    {
        // A worker that has restarted or has replaced its anchor must be asked anew.
        bool isKnown = _sources.TryGetValue(client, out Source? source);
        if (isKnown && source!.Failure.Kind != FailureKind.NotReady)
            return source;

        var request = new FetchRequest(IsUrgent ? FetchPurpose.Copy : FetchPurpose.Read, manifest.Sequence);
        return _sources[client] = new Source(client.Open(copy, request), source?.Number ?? _sources.Count) { FailedAt = source?.FailedAt };
    }

    private async Task<bool> FetchAsync(Source source)
    {
        if (_missing.Take(source.Download.FragmentBytes) is not { } range)
            return false;
        source.Failure = await source.Download.FetchAsync(range, copy.Memory).ConfigureAwait(false);
        if (!source.Failure.Exists)
        {
            source.AwaitedSince ??= context.Now;
            source.Failure = Sharers is null ? default : CheckFit(source.Download);
        }

        if (!source.Failure.Exists)
        {
            source.AwaitedSince = context.Now;
            return true;
        }

        source.FailedAt = context.Now;
        _missing.Add(range);
        return false;
    }

    /// <summary>Returns the failure if a source's last fragment does not fit the earlier ones.</summary>
    private Failure CheckFit(DownloadSource source)
    {
        if (_first is not { } first)
            return default;
        ModelInfo info = source.Info!.Value;
        if (!info.Version.HasStartOf(first.Version))
            return new Failure(FailureKind.OtherModel, "its model has been replaced");

        var at = new Situation(context.Options, MethodKind.Sparse, LiveWorkers: context.Peers.WorkerCount);
        bool isFirstAnchor = (info.Sender, info.Incarnation, info.Sequence) == (first.Sender, first.Incarnation, first.Sequence);
        if (!source.Ledger.KnowsStepsOf(_common) || !(isFirstAnchor || Reconciler.MaySupplyPartOf(_firstLedger, source.Ledger, at)))
            return new Failure(FailureKind.NothingNewer, "its model lacks steps that the copy has");
        HelperGaps.Note(info.Sender, source.Ledger, _firstLedger);
        return default;
    }

    private void Record(Source sender, PullClient origin)
    {
        if (_first is null)
        {
            _first = sender.Download.Info;
            _firstLedger.CopyFrom(sender.Download.Ledger);
            _common.CopyFrom(_firstLedger);
        }

        // On a slow link, workers hear of each other's steps later than this side. One that lags gets time to catch up.
        uint[] least = sender.Download.Ledger.Steps.ToArray();
        foreach (Source source in _sources.Values.Where(source => context.Now < source.AwaitedSince + 2 * origin.Timeout))
            TensorPrimitives.Min<uint>(least, source.Download.Ledger.Steps, least);
        TensorPrimitives.Max<uint>(_common.Steps, least, _common.Steps);
        Arrived?.Invoke(copy.Memory.Length - _missing.Bytes, _first!.Value, _common);
    }

    /// <param name="Download">The requests.</param>
    /// <param name="Number">Its place in the order in which the sources were found.</param>
    private sealed record Source(DownloadSource Download, int Number)
    {
        /// <summary>The result of the last request.</summary>
        public Failure Failure { get; set; }

        public TimeSpan? FailedAt { get; set; }

        /// <summary>The time of its last useful fragment, or else of its first response.</summary>
        public TimeSpan? AwaitedSince { get; set; }
    }
}
