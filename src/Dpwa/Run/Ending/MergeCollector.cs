using Dpwa.Cluster.Membership;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Run.Ending;

/// <summary>
/// Computes the final mean: downloads the last model of each reachable peer, averages them into the shared state, and seals
/// the result. Models have equal weights, and stale models and outliers are excluded.
/// </summary>
internal sealed class MergeCollector(
    RpcEndpoint endpoint, Heartbeats heartbeats, Replica replica, ModelTransfer transfer, ModelComparison comparison, DecisionLog decisions)
{
    /// <summary>
    /// The number of download attempts before a live peer's model is excluded, and the lower number if connecting times
    /// out.
    /// </summary>
    private const int MaxAttempts = 8, MaxSilentAttempts = 2;

    private readonly List<string> _contributors = [endpoint.Name], _outliers = [], _stale = [];

    /// <summary>Returns the contents of the mean; null if this worker has shut down, or has been cut off from a peer.</summary>
    public async ValueTask<SealedModel?> RunAsync()
    {
        // The record of a large cluster lacks most workers, so each peer is asked unless it is known to have no model to give.
        RecordView record = heartbeats.View;
        IEnumerable<ulong> absent = record.Gone.Concat(record.Live.Where(peer => peer.Stage != RunStage.Ready)).Select(peer => peer.Id);
        IEnumerable<PeerRecord> candidates = endpoint.Peers.Ids.Except(absent).Select(endpoint.Peers.Record).OfType<PeerRecord>();
        foreach (PeerRecord[] group in candidates.Chunk(Reachability.MaxAtOnce).TakeWhile(_ => !endpoint.IsClosing))
        {
            PeerRecord[] connected = [.. group.Where(peer => endpoint.Connections.IsConnected(peer.Id))];
            PeerRecord[] dialed = await Reachability.AmongAsync(endpoint, [.. group.Except(connected)]).ConfigureAwait(false);

            // Include known peers that are not connected now, because they reconnect when they learn that this worker is
            // collecting.
            foreach (PeerRecord peer in connected.Union(dialed).Union(group.Where(peer => peer.Incarnation != 0 && IsReady(peer))))
                await CollectAsync(peer).ConfigureAwait(false);
        }

        using Snapshot? mean = replica.LeaseNewest();
        bool isCutOff = !heartbeats.View.CutOff.All(peer => _contributors.Concat(_outliers).Concat(_stale).Contains(peer.Name));
        if (mean is null || endpoint.IsClosing || isCutOff)
            return null;
        uint nonce = endpoint.Nonce(mean.Sequence);
        double progress = mean.Ledger.Plan.Exists ? mean.Ledger.Coverage : mean.Ledger.Work;
        var seal = new Seal(progress, _contributors.Count, record.Self.Rank, nonce, mean.Ledger.IsFull);
        return new(seal, _contributors, _outliers, _stale);

        bool IsReady(PeerRecord peer) => Array.Exists(record.Live, entry => entry.Id == peer.Id);
    }

    private async ValueTask CollectAsync(PeerRecord peer)
    {
        var request = new DownloadRequest(DownloadRequest.ForFinalMerge, FetchPurpose.Merge);
        for (int attempt = 1; ; attempt++)
        {
            using DownloadedModel model = await transfer.DownloadAsync(peer, request).ConfigureAwait(false);
            if (model.Body is not null)
            {
                Add(model, endpoint.NameOf(peer.Id));
                return;
            }

            attempt = heartbeats.MayBeInOutage(peer.Id) ? 0 : attempt;
            int attempts = model.Failure.Kind == FailureKind.ConnectTimedOut ? MaxSilentAttempts : MaxAttempts;
            if (!model.Failure.MayPass || attempt >= attempts || heartbeats.View.IsGone(peer.Id) || endpoint.IsClosing)
                return;
            await endpoint.PauseAsync(endpoint.Options.Timeout / 10).ConfigureAwait(false);
        }
    }

    /// <summary>Averages the mean so far with one more model, unless one of the two is stale or an outlier.</summary>
    private void Add(DownloadedModel model, string peer)
    {
        using Snapshot? mean = replica.LeaseNewest();
        if (mean is null)
            return;
        (ModelInfo own, ModelInfo theirs) = (replica.Clock.InfoOf(mean, endpoint.Now), model.Info);
        ExchangeAction action = Staleness.DecideInMerge(
            new(mean.Version, mean.Ledger), new(theirs.Version, model.Ledger), comparison.Pace, endpoint.Options);
        if (action == ExchangeAction.Donate)
        {
            _stale.Add(peer);
            return;
        }

        // A local jump discredits only this worker's own model, not a mean that includes others.
        Encounter encounter = comparison.EncounterWith(theirs, theirs.Sender);
        bool isOwnModel = _contributors is [var only] && only == endpoint.Name;
        encounter = encounter with { HasJumped = encounter.HasJumped && isOwnModel, Majority = 1 - _contributors.Count };
        double factor = action == ExchangeAction.Adopt ? 1 : 1.0 / (_contributors.Count + 1);
        CommitResult result = transfer.Commit(model, new(ExchangeAction.Merge) { Factor = factor }, encounter);
        Report(result, action, own, theirs, peer);

        if (result.IsApplied && (action == ExchangeAction.Adopt || result.Outcome == CommitOutcome.AppliedToOutlier))
        {
            (result.Outcome == CommitOutcome.AppliedToOutlier ? _outliers : _stale).AddRange(_contributors);
            _contributors.Clear();
        }

        (result.IsApplied ? _contributors : _outliers).Add(peer);
    }

    private void Report(in CommitResult result, ExchangeAction action, in ModelInfo own, in ModelInfo theirs, string peer)
    {
        WorkerLog log = endpoint.Log.Visible;
        if (result.IsApplied && own.Version.Loads != theirs.Version.Loads)
            log.Once("merged load")?.MergeMixesLoaded(own.Version.IsLoadedAfter(theirs.Version) ? endpoint.Name : peer);
        if (result.Outcome == CommitOutcome.Rejected)
            log.MergeRejects(peer, DecisionLog.Times(result.TimesUsual));
        else if (result.Outcome == CommitOutcome.AppliedToOutlier)
            log.MergeReplacesOutlier(string.Join(", ", _contributors), peer, DecisionLog.Times(result.TimesUsual));
        else if (result.IsApplied)
            decisions.Met(action, own, theirs);
    }
}
