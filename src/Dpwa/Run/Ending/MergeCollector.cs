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

/// <summary>
/// Computes the final model: judges the peers, downloads their residuals or weights, makes the mean the shared state, and seals it.
/// </summary>
internal sealed class MergeCollector(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, Replica replica, ModelTransfer transfer, ProfileJudge judge,
    OwnContribution own)
{
    /// <summary>
    /// With shared data, the residuals of this many peers are as good as those of all. It also limits concurrent downloads.
    /// </summary>
    private const int FewPeers = 3;

    /// <summary>All peers are asked if their residuals take no more than this many seconds.</summary>
    private const int FewSeconds = 3;

    /// <summary>The election ends because no worker declines more often than this.</summary>
    private const int MaxAbstentions = 2;

    /// <summary>The downloaded blocks may take this memory, or a byte per weight if that is more. Five residuals always fit.</summary>
    private const long MinBufferBytes = 256 << 20;

    private readonly ParameterLayout _layout = replica.Layout;

    /// <summary>The workers whose models this one has given up for a better one, with the verdict on that.</summary>
    private readonly List<(string Name, Verdict Better)> _replaced = [];

    /// <summary>The worker whose last model is the shared state.</summary>
    private string Owner => _replaced is [.., var last] ? last.Better.Peer.Name : context.Name;

    /// <summary>Returns the contents of the final model; null if this worker has declined, is cut off from a peer, or shuts down.</summary>
    /// <param name="needsAll">true to wait for every peer; false to leave out slow ones, and to ask only a few for residuals.</param>
    public async ValueTask<SealedModel?> RunAsync(bool needsAll)
    {
        List<Contributor> candidates = Candidates(needsAll);
        try
        {
            List<Verdict> verdicts = await JudgeAsync(candidates, needsAll).ConfigureAwait(false);
            if (Abstains(verdicts))
                return null;
            while (verdicts.Find(verdict => verdict.IsBetter) is { } better)
            {
                await CopyAsync(better).ConfigureAwait(false);
                candidates.Remove(better.Peer);
                verdicts = await JudgeAsync(candidates, needsAll).ConfigureAwait(false);
            }

            verdicts.ForEach(verdict => judge.Report(own.Profile!, verdict));
            int unasked = candidates.Count(peer => !peer.WasAsked);
            Contributor[]? included = await AverageAsync(verdicts, unasked, needsAll).ConfigureAwait(false);
            return included is null ? null : Seal(included, verdicts);
        }
        finally
        {
            candidates.ForEach(peer => peer.Dismiss());
        }
    }

    /// <summary>
    /// Returns the peers to ask, those with the most recent work first. The record of a large cluster lacks most workers, so each peer is
    /// asked unless it is known to have no model to give.
    /// </summary>
    private List<Contributor> Candidates(bool needsAll)
    {
        RecordView record = heartbeats.View;
        Dictionary<ulong, WorkerEntry> entries = record.Live.ToDictionary(peer => peer.Id);
        return
        [
            .. from peer in context.Peers.Ids.Select(context.Peers.Record).OfType<PeerRecord>()
               let entry = entries.GetValueOrDefault(peer.Id)
               where !record.IsGone(peer.Id) && _replaced.All(one => one.Better.Peer.Peer != peer)
               where entry is null or { Stage: RunStage.Finished or RunStage.Ready or RunStage.Fetching, Seal.Exists: false }
                   || (entry.Seal.Exists && entry.Seal == record.Self.Seal)
               let isOutOfReach = peer.IsUnreachable && !transport.IsConnected(peer.Id)
               where needsAll || !isOutOfReach || peer.Incarnation != 0
               orderby isOutOfReach, entry?.Recency descending
               select new Contributor(context, transport, heartbeats, _layout, peer),
        ];
    }

    /// <summary>Judges peers until enough have been accepted, or one is better than this worker.</summary>
    private async ValueTask<List<Verdict>> JudgeAsync(List<Contributor> candidates, bool needsAll)
    {
        if (candidates.Count > 0)
            own.Describe();
        bool asksAll = needsAll || own.Residual is null
            || candidates.Count * BlockCodec.ResidualBytesPerWeight * _layout.Elements <= FewSeconds * own.Residual.UsualRate;
        int wanted = asksAll ? candidates.Count : FewPeers, accepted = 0;
        List<Verdict> verdicts = [];
        for (int asked = 0; asked < candidates.Count && accepted < wanted && !verdicts.Exists(verdict => verdict.IsBetter);)
        {
            Contributor[] group = [.. candidates.Skip(asked).Take(wanted - accepted)];
            asked += group.Length;
            foreach (Contributor peer in await context
                .WhereAsync(group, Reachability.MaxAtOnce, peer => peer.TryFetchProfileAsync(), skipsSlow: !needsAll).ConfigureAwait(false))
            {
                verdicts.Add(judge.Judge(own, peer, supporters: accepted + _replaced.Count));
                accepted += verdicts[^1].IsAccepted ? 1 : 0;
            }
        }

        return verdicts;
    }

    /// <summary>
    /// Leaves the collection to the next worker if this one's model is worse than a peer's or far from most, or if only peers that are out
    /// of reach could still confirm it.
    /// </summary>
    private bool Abstains(List<Verdict> verdicts)
    {
        RecordView record = heartbeats.View;
        WorkerEntry self = record.Self;
        Verdict? better = verdicts.Find(verdict => verdict.IsBetter);
        int accepted = verdicts.Count(verdict => verdict.IsAccepted);
        bool isUnconfirmed = accepted == 0 && verdicts.Count > 0 && record.Live
            .Any(peer => peer.Stage is RunStage.Finished or RunStage.Ready && verdicts.All(verdict => verdict.Peer.Name != peer.Name));
        bool isInDoubt = isUnconfirmed || verdicts.Count(verdict => verdict.IsOutlier) > 1 + accepted;
        if (self.Seal.Exists || self.Abstentions >= (better is not null ? MaxAbstentions : isInDoubt ? 1 : 0))
            return false;
        if (better is not null && self.Abstentions == 0)
            judge.Report(own.Profile!, better);

        // A worker that reaches more peers is a better judge, even if its own model is stale.
        int reach = isUnconfirmed ? verdicts.Count : self.Reach;
        heartbeats.Publish(entry => entry with { Stage = RunStage.Ready, Abstentions = entry.Abstentions + 1, Reach = reach });
        return true;
    }

    /// <summary>Replaces this worker's model with a better one, because no other worker can collect in its place.</summary>
    private async ValueTask CopyAsync(Verdict better)
    {
        var request = new DownloadRequest(DownloadRequest.ForFinalMerge, FetchPurpose.Read);
        using DownloadedModel model = await transfer.DownloadAsync(better.Peer.Peer, request).ConfigureAwait(false);
        var evidence = new OutlierEvidence(better.Peer.Peer.Id, ClockRatio: double.PositiveInfinity) { IsAgreed = true };
        if (model.Body is null || !transfer.Commit(model, new(ExchangeAction.AdoptFinal), evidence).IsApplied)
            return;
        own.Residual?.IsPrivate = true;
        _replaced.Add((Owner, better));
    }

    /// <summary>Makes the mean the shared state. Returns the peers that it includes in full; null if nothing has been changed.</summary>
    private async ValueTask<Contributor[]?> AverageAsync(List<Verdict> verdicts, int unasked, bool needsAll)
    {
        Contributor[] peers = [.. verdicts.Where(verdict => verdict.IsAccepted).Select(verdict => verdict.Peer)];
        if (peers.Length == 0)
            return IsCutOff(peers, verdicts) ? null : peers;
        if (own.Residual is not null && peers.Where(peer => !peer.SendsResidual).ToArray() is [_, ..] dense)
            context.Log.Visible.MergeNeedsWeights(NamesOf(dense));

        // An anchor changes in place anyway. A snapshot of another method may have readers.
        using Snapshot? last = replica.LeaseNewest();
        using IncomingPayload? spare = own.Residual is null ? replica.TryRent() : null;
        if (last is null || (own.Residual is null ? spare?.Memory : last) is not { } result)
            return null;

        var mean = new BlockMean(last, own.Residual, result, unasked);
        double bytes = peers.Sum(peer => peer.Bytes), share = Math.Min(1, Math.Max(MinBufferBytes, _layout.Elements) / bytes);
        var progress = new TransferProgress(context, NamesOf(peers), DownloadRequest.ForFinalMerge, bytes);
        for (int first = 0, end; first < _layout.Blocks.Length; first = end)
        {
            end = Math.Min(_layout.Blocks.Length, first + (int)Math.Ceiling(share * _layout.Blocks.Length));
            Contributor[] complete = await context
                .WhereAsync(peers, FewPeers, peer => peer.TryFetchBlocksAsync(first, end, progress), skipsSlow: !needsAll && first == 0)
                .ConfigureAwait(false);
            if (first == 0 && IsCutOff(complete, verdicts))
                return null;
            foreach (Contributor slow in peers.Except(complete))
                slow.Dismiss();

            // A part of a residual is useful, but whole models may be too far apart to be averaged in some blocks only.
            (ReadOnlyMemory<byte>[] Blocks, bool IsResidual)[] arrived =
                [.. complete.Union(peers.Where(peer => peer.SendsResidual)).Select(peer => (peer.TakeBlocks(), peer.SendsResidual))];
            for (int i = 0; i < end - first; i++)
                mean.Write(first + i, arrived.Where(one => i < one.Blocks.Length).Select(one => (one.Blocks[i], one.IsResidual)));
            peers = complete;
        }

        replica.PublishMean(result, peers.Select(peer => peer.Profile!.Ledger));
        return peers;
    }

    /// <summary>
    /// Workers that are cut off from each other must not each seal a model. After the first seal, it is too late for that.
    /// </summary>
    private bool IsCutOff(Contributor[] included, List<Verdict> verdicts)
    {
        RecordView record = heartbeats.View;
        IEnumerable<Contributor> settled = included.Concat(verdicts.Where(verdict => !verdict.IsAccepted).Select(verdict => verdict.Peer));
        return context.IsClosing
            || (!record.Self.Seal.Exists && record.CutOff.ExceptBy(settled.Select(one => one.Name), one => one.Name).Any());
    }

    /// <summary>A model that replaces a lost one keeps its seal, by which the workers recognize each other's saves.</summary>
    private SealedModel Seal(Contributor[] included, List<Verdict> verdicts)
    {
        WorkerEntry self = heartbeats.View.Self;
        Ledger ledger = replica.Clock.SharedLedger(new());
        uint nonce = context.Nonce(replica.Newest?.Sequence ?? 0);
        Seal seal = self.Seal.Exists ? self.Seal : new(EndRules.ProgressOf(ledger), 1 + included.Length, self.Rank, nonce, ledger.IsFull);
        ILookup<bool, string> wasStale =
            _replaced.ToLookup(one => one.Better.Distance.Outcome != CommitOutcome.AppliedToOutlier, one => one.Name);
        return new(
            seal,
            [Owner, .. included.Select(peer => peer.Name)],
            [.. wasStale[false], .. verdicts.Where(one => one.IsOutlier || one.Peer.IsMalformed).Select(one => one.Peer.Name)],
            [.. wasStale[true], .. verdicts.Where(one => one.IsStale).Select(one => one.Peer.Name)])
        {
            Ledger = ledger,
            IsSparse = own.Residual is not null,
        };
    }

    private static string NamesOf(Contributor[] peers) =>
        peers.Length > FewPeers ? $"{peers.Length} peers" : string.Join(", ", peers.Select(peer => peer.Name));
}
