using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Run.Ending;

/// <summary>Computes the final model in the saver: judges the peers, downloads their residuals or weights, and averages.</summary>
internal sealed class FinalAverage(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, Replica replica, ModelTransfer transfer, ProfileJudge judge,
    OwnContribution own)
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

    /// <summary>The workers whose models were to be the shared state. The last <see cref="_owner"/> still is.</summary>
    private readonly Dictionary<ulong, Contribution> _owners = new() { [context.Id] = Contribution.Merged };
    private ulong _owner = context.Id;

    /// <summary>This worker's residual, if it has copied a peer's model only because its anchor had gaps; otherwise, null.</summary>
    private Residual? _formerResidual;

    /// <summary>Makes the mean the shared state. Returns the verdicts on the workers that were judged; null if there is no mean.</summary>
    /// <param name="needsAll">true to wait for every peer; false to leave out slow ones, and to ask only a few for residuals.</param>
    /// <param name="mayWrite">Called before the shared state changes. Returns false to leave it as it is.</param>
    public async Task<Dictionary<ulong, Contribution>?> RunAsync(bool needsAll, Func<bool> mayWrite)
    {
        List<Contributor> peers = Candidates();
        while (await JudgeAsync(peers, needsAll).ConfigureAwait(false) is var (better, why))
        {
            await CopyAsync(better, why).ConfigureAwait(false);
            peers.Remove(better);
        }

        bool isWritten = await TryAverageAsync(peers, needsAll, mayWrite).ConfigureAwait(false);
        peers.ForEach(peer => peer.Dismiss());
        if (_formerResidual is not null)
            _owners[context.Id] = Contribution.Merged;
        return !isWritten ? null : new(peers.ToDictionary(one => one.Peer.Id, one => one.Verdict).Concat(_owners));
    }

    /// <summary>
    /// Returns the peers to ask, first those with a direct route and the most steps. The record of a large cluster lacks most workers,
    /// so each peer is asked unless it is known to have no model to give.
    /// </summary>
    private List<Contributor> Candidates()
    {
        RecordView record = heartbeats.View;
        return
        [
            .. from peer in context.Peers.Ids.Except(_owners.Keys).Select(context.Peers.Record).OfType<PeerRecord>()
               let entry = Array.Find(record.Live, live => live.Id == peer.Id)
               where !record.IsGone(peer.Id) && entry is null or { Stage: not RunStage.Training, HoldsModel: false }
               orderby peer.IsUnreachable && !transport.IsConnected(peer.Id), entry?.Steps descending
               select new Contributor(context, transport, heartbeats, _layout, peer),
        ];
    }

    /// <summary>Judges peers until enough are accepted. If this worker is stale or an outlier, returns a better peer, and why.</summary>
    private async Task<(Contributor, Contribution)?> JudgeAsync(List<Contributor> peers, bool needsAll)
    {
        bool asksAll = needsAll || own.Residual is null
            || peers.Count * BlockCodec.ResidualBytesPerWeight * _layout.Elements <= FewSeconds * own.Residual.UsualRate;
        peers.ForEach(peer => peer.Verdict = Contribution.NotCollected);
        for (int asked = 0, wanted = asksAll ? peers.Count : FewPeers; asked < peers.Count && wanted > 0;)
        {
            Contributor[] group = [.. peers.Skip(asked).Take(wanted)];
            asked += group.Length;
            Contributor[] described = await context
                .WhereAsync(group, MaxProfiles, peer => peer.TryFetchProfileAsync(), skipsSlow: !needsAll).ConfigureAwait(false);

            // The most complete model comes first, so that this worker copies only one.
            foreach (Contributor peer in described.OrderByDescending(peer => peer.Profile!.Ledger.Progress))
            {
                (Contribution mine, peer.Verdict) = judge.Judge(own, peer, peers.Where(one => one.Profile is not null).Take(MaxProfiles));
                if (mine != Contribution.Merged)
                    return (peer, mine);
                wanted -= peer.Verdict == Contribution.Merged ? 1 : 0;
            }
        }

        return null;
    }

    /// <summary>Replaces this worker's model and residual with those of a healthy peer.</summary>
    private async Task CopyAsync(Contributor better, Contribution why)
    {
        using DownloadedModel? model = await better.TryDownloadAsync(transfer).ConfigureAwait(false);
        var evidence = new OutlierEvidence(better.Peer.Id, ClockRatio: double.PositiveInfinity) { IsAgreed = true };
        if (model is null || !transfer.Commit(model, new(ExchangeAction.AdoptFinal), evidence).IsApplied)
        {
            context.Log.Visible.MergeCannotCopy(better.Name);
            _owners[better.Peer.Id] = Contribution.Silent;
            return;
        }

        if (_owner == context.Id && why == Contribution.Stale && judge.ShareAnchor(own, better.Profile!))
            _formerResidual = own.Residual;
        _owners[_owner] = why;
        _owner = better.Peer.Id;
        _owners[better.Peer.Id] = Contribution.Merged;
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
            context.Log.Visible.MergeNeedsWeights(NamesOf(dense));

        // An anchor changes in place anyway. A snapshot of another method may have readers.
        using Snapshot? last = replica.LeaseNewest();
        using IncomingPayload? spare = own.Residual is null ? replica.TryRent() : null;
        if (last is null || (own.Residual is null ? spare?.Memory : last) is not { } result)
            return false;

        var mean = new BlockMean(last, own.Residual, result, unasked: candidates.Count(peer => !peer.WasAsked))
        {
            Former = _formerResidual,
        };
        double bytes = peers.Sum(peer => peer.Bytes), share = Math.Min(1, Math.Max(MinBufferBytes, _layout.Elements) / bytes);
        var progress = new TransferProgress(context, NamesOf(peers), DownloadRequest.ForFinalMerge, bytes);
        for (int first = 0, end; first < _layout.Blocks.Length; first = end)
        {
            end = Math.Min(_layout.Blocks.Length, first + (int)Math.Ceiling(share * _layout.Blocks.Length));
            Contributor[] complete = await context
                .WhereAsync(peers, FewPeers, peer => peer.TryFetchBlocksAsync(first, end, progress), skipsSlow: !needsAll && first == 0)
                .ConfigureAwait(false);
            if (context.IsClosing || (first == 0 && !mayWrite()))
                return false;
            foreach (Contributor failed in peers.Except(complete))
            {
                failed.Dismiss();
                failed.Verdict = failed.IsMalformed ? Contribution.Outlier : Contribution.NotCollected;
            }

            // A part of a residual is useful, but whole models may be too far apart to be averaged in some blocks only.
            (ReadOnlyMemory<byte>[] Blocks, bool IsResidual)[] arrived =
                [.. complete.Union(peers.Where(peer => peer.SendsResidual)).Select(peer => (peer.TakeBlocks(), peer.SendsResidual))];
            for (int i = 0; i < end - first; i++)
                mean.Write(first + i, arrived.Where(one => i < one.Blocks.Length).Select(one => (one.Blocks[i], one.IsResidual)));
            peers = complete;
        }

        Ledger ledger = replica.Clock.SharedLedger(new());
        foreach (Contributor peer in peers)
        {
            if (peer.SendsResidual)
                ledger.AddUnsentOf(peer.Profile!.Ledger);
            else
                ledger.Join(peer.Profile!.Ledger);
        }

        replica.PublishMean(result, ledger);
        return true;
    }

    private static string NamesOf(Contributor[] peers) => SummaryText.List([.. peers.Select(peer => peer.Name)]);
}
