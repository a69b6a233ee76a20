using Dpwa.Configuration;
using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.FinalMerge;

/// <summary>Computes the final model in the saver: judges the peers, downloads their residuals or weights, and averages.</summary>
/// <remarks>
/// The mean starts from the saver's own model. If that turns out to be stale or an outlier, the saver first copies a
/// better peer's model, and then judges the other peers again.
/// </remarks>
internal sealed class FinalAverage(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, MergeMembers members, Replica replica, SnapshotDownload transfer,
    ProfileJudge judge, OwnContribution own, FinalDownload download)
{
    /// <summary>With shared data, the residuals of this many peers are as good as those of all. It also limits the downloads.</summary>
    private const int FewPeers = 3;

    /// <summary>All peers are asked if their residuals take no more than this many seconds.</summary>
    private const int FewSeconds = 3;

    /// <summary>The number of profiles that are requested at the same time, and that vote on an outlier.</summary>
    private const int MaxProfiles = 8;

    /// <summary>The downloaded blocks may take this memory, or a byte per weight if that is more. Five residuals always fit.</summary>
    private const long MinBufferBytes = 256 << 20;

    private readonly ParameterLayout _layout = replica.Layout;

    /// <summary>The verdicts on this worker, and on the peers whose models it has copied or has failed to copy.</summary>
    private readonly Dictionary<ulong, Contribution> _ownerVerdicts = new() { [context.Id] = Contribution.Merged };

    /// <summary>The worker whose model is the shared state now.</summary>
    private ulong _owner = context.Id;

    /// <summary>This worker's residual, if it has copied a peer's model only because its anchor had gaps; otherwise, null.</summary>
    private Residual? _formerResidual;

    /// <summary>Makes the mean the shared state. Returns the verdicts on the workers that were judged; null if there is no mean.</summary>
    /// <param name="needsAll">true to wait for every peer; false to leave out slow ones, and to ask only a few for residuals.</param>
    /// <param name="mayWrite">Called before the shared state changes. Returns false to leave it as it is.</param>
    public async Task<Dictionary<ulong, Contribution>?> RunAsync(bool needsAll, Func<bool> mayWrite)
    {
        List<Contributor> peers = Candidates();
        while (true)
        {
            Replacement? replacement = await JudgeAsync(peers, needsAll).ConfigureAwait(false);
            if (replacement is null)
                break;
            await CopyAsync(replacement.Source, replacement.Reason).ConfigureAwait(false);
            peers.Remove(replacement.Source);
        }

        bool isWritten = await TryAverageAsync(peers, needsAll, mayWrite).ConfigureAwait(false);
        foreach (Contributor peer in peers)
            peer.Dismiss();

        if (_formerResidual is not null)
            _ownerVerdicts[context.Id] = Contribution.Merged;
        if (!isWritten)
            return null;
        return peers.ToDictionary(one => one.Peer.Id, one => one.Verdict).Concat(_ownerVerdicts).ToDictionary();
    }

    /// <summary>
    /// Returns the peers to ask, first those with a direct route and the most steps. The membership table of a large cluster lacks most
    /// workers, so each peer is asked unless it is known to have no model to give.
    /// </summary>
    private List<Contributor> Candidates()
    {
        MergeView view = members.View;
        return
        [
            .. from peer in context.Peers.Ids.Except(_ownerVerdicts.Keys).Select(context.Peers.Record).OfType<PeerRecord>()
               let entry = view.FindAwaited(peer.Id)
               where !view.IsGone(peer.Id) && entry is null or { Stage: not RunStage.Training, HoldsModel: false }
               orderby peer.IsUnreachable && !transport.IsConnected(peer.Id), entry?.Steps descending
               select new Contributor(context, transport, heartbeats, members, _layout, peer),
        ];
    }

    /// <summary>Judges peers until enough are accepted. Returns null unless this worker's model must be replaced.</summary>
    private async Task<Replacement?> JudgeAsync(List<Contributor> peers, bool needsAll)
    {
        foreach (Contributor peer in peers)
            peer.Verdict = Contribution.NotCollected;

        int wanted = PeersToAsk(peers.Count, needsAll);
        int asked = 0;
        while (asked < peers.Count && wanted > 0)
        {
            Contributor[] group = [.. peers.Skip(asked).Take(wanted)];
            asked += group.Length;
            Contributor[] described = await context
                .WhereAsync(group, MaxProfiles, peer => peer.TryFetchProfileAsync(), skipsSlow: !needsAll).ConfigureAwait(false);

            // The most complete model comes first, so that this worker copies only one.
            foreach (Contributor peer in described.OrderByDescending(peer => peer.Profile!.Contender.Progress))
            {
                IEnumerable<Contributor> voters = peers.Where(one => one.Profile is not null).Take(MaxProfiles);
                (Contribution ownVerdict, Contribution peerVerdict) = judge.Judge(own, peer, voters);
                peer.Verdict = peerVerdict;
                if (ownVerdict != Contribution.Merged)
                    return new Replacement(peer, ownVerdict);
                if (peerVerdict == Contribution.Merged)
                    wanted--;
            }
        }

        return null;
    }

    private int PeersToAsk(int peers, bool needsAll)
    {
        if (needsAll || own.Residual is null)
            return peers;
        double bytesOfAll = peers * BlockCodec.ResidualBytesPerWeight * _layout.Elements;
        return bytesOfAll <= FewSeconds * own.Residual.UsualRate ? peers : FewPeers;
    }

    /// <summary>Replaces this worker's model and residual with those of a healthy peer.</summary>
    private async Task CopyAsync(Contributor better, Contribution why)
    {
        using DownloadedModel? model = await better.TryDownloadAsync(transfer).ConfigureAwait(false);
        var evidence = new OutlierEvidence(better.Peer.Id, ClockRatio: double.PositiveInfinity) { IsAgreed = true };
        CommitResult? commit = model is null ? null : transfer.Commit(model, new ExchangePlan(ExchangeAction.AdoptFinal), evidence);
        if (commit is not { IsApplied: true })
        {
            context.Log.MergeCannotCopy(better.Name);
            _ownerVerdicts[better.Peer.Id] = Contribution.Silent;
            return;
        }

        if (_owner == context.Id && why == Contribution.Stale && judge.ShareAnchor(own, better.Profile!))
            _formerResidual = own.Residual;

        // If this worker has rejected a peer's final model, it has measured that against an outlier. It then yields to that peer.
        if (_owner == context.Id && why == Contribution.Outlier)
            download.WithdrawRejection();
        _ownerVerdicts[_owner] = why;
        _owner = better.Peer.Id;
        _ownerVerdicts[better.Peer.Id] = Contribution.Merged;
        own.Residual = await better.TryFetchResidualAsync().ConfigureAwait(false);
        if (own.Residual is null)
            _formerResidual = null;
        own.Describe();
    }

    private async Task<bool> TryAverageAsync(List<Contributor> candidates, bool needsAll, Func<bool> mayWrite)
    {
        Contributor[] peers = [.. candidates.Where(peer => peer.Verdict == Contribution.Merged)];
        if (peers is [] && _formerResidual is null)
            return !context.IsClosing && mayWrite();
        if (own.Residual is not null && Array.FindAll(peers, peer => !peer.SendsResidual) is [_, ..] dense)
            context.Log.MergeNeedsWeights(NamesOf(dense));

        // With sparse gossip, the mean overwrites the anchor, which changes in place anyway. With other methods, peers
        // may still be reading the last snapshot, so the mean needs memory of its own.
        using Snapshot? last = replica.LeaseNewest();
        using IncomingPayload? spare = own.Residual is null ? replica.TryRent() : null;
        Snapshot? result = own.Residual is null ? spare?.Memory : last;
        if (last is null || result is null)
            return false;

        var mean = new BlockMean(last, own.Residual, result, unasked: candidates.Count(peer => !peer.WasAsked))
        {
            Former = _formerResidual,
        };
        Contributor[]? merged = await DownloadIntoAsync(mean, peers, needsAll, mayWrite).ConfigureAwait(false);
        if (merged is null)
            return false;
        replica.PublishMean(result, LedgerOfMean(merged));
        return true;
    }

    /// <summary>Downloads and averages the blocks, in as many rounds as the limit on memory requires.</summary>
    /// <returns>The peers that have delivered all their blocks; null if the merge was abandoned.</returns>
    private async Task<Contributor[]?> DownloadIntoAsync(BlockMean mean, Contributor[] peers, bool needsAll, Func<bool> mayWrite)
    {
        double bytes = peers.Sum(peer => peer.Bytes);
        double sharePerRound = Math.Min(1, Math.Max(MinBufferBytes, _layout.Elements) / bytes);
        int blocksPerRound = (int)Math.Ceiling(sharePerRound * _layout.Blocks.Length);
        var progress = new TransferProgress(context, NamesOf(peers), DownloadRequest.ForFinalMerge, bytes);
        for (int first = 0; first < _layout.Blocks.Length; first += blocksPerRound)
        {
            int end = Math.Min(_layout.Blocks.Length, first + blocksPerRound);
            Contributor[] complete = await context
                .WhereAsync(peers, FewPeers, peer => peer.TryFetchBlocksAsync(first, end, progress), skipsSlow: !needsAll && first == 0)
                .ConfigureAwait(false);
            if (context.IsClosing)
                return null;

            // The first round is the last chance to yield to another saver, because it overwrites the model.
            bool mayContinue = first > 0 || mayWrite();
            if (!mayContinue)
                return null;

            foreach (Contributor failed in peers.Except(complete))
            {
                failed.Dismiss();
                failed.Verdict = failed.IsMalformed ? Contribution.Outlier : Contribution.NotCollected;
            }

            // A part of a residual is useful, but whole models may be too far apart to be averaged in some blocks only.
            WriteBlocks(mean, first, end, complete.Union(peers.Where(peer => peer.SendsResidual)));
            peers = complete;
        }

        return peers;
    }

    private static void WriteBlocks(BlockMean mean, int first, int end, IEnumerable<Contributor> peers)
    {
        (ReadOnlyMemory<byte>[] Blocks, bool IsResidual)[] arrived = [.. peers.Select(peer => (peer.TakeBlocks(), peer.SendsResidual))];
        for (int i = 0; i < end - first; i++)
            mean.Write(first + i, arrived.Where(one => i < one.Blocks.Length).Select(one => (one.Blocks[i], one.IsResidual)));
    }

    private Ledger LedgerOfMean(Contributor[] peers)
    {
        Ledger ledger = replica.Ledgers.SharedLedger(copy: new Ledger());
        foreach (Contributor peer in peers)
        {
            if (peer.SendsResidual)
                ledger.AddUnsentOf(peer.Profile!.Ledger);
            else
                ledger.Join(peer.Profile!.Ledger);
        }

        if (own.KeptGaps is { } kept && ledger is { IsAllRead: true, IsFull: false })
            context.Log.MergeKeepsOldGaps(100.0 * ledger.Abandon(kept) / ledger.SamplesRead);

        return ledger;
    }

    private static string NamesOf(Contributor[] peers) => Words.Workers([.. peers.Select(peer => peer.Name)]);

    /// <summary>A peer whose model replaces this worker's, and the verdict on the model that it replaces.</summary>
    private sealed record Replacement(Contributor Source, Contribution Reason);
}
