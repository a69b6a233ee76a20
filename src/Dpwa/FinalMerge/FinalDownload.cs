using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Reconciliation;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.FinalMerge;

/// <summary>Downloads the final model by the ordinary state transfer, from any peer that has it.</summary>
/// <remarks>
/// <see cref="EndProtocol"/> calls this class when the worker needs the weights of an announced final model. A <i>holder</i>
/// is a peer whose heartbeat says that it has them. After a failed attempt, the worker waits for the membership table to change,
/// and chooses a holder again. After a successful one, it becomes a holder itself, so that the saver need not serve all
/// peers.
/// </remarks>
internal sealed class FinalDownload(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, MergeMembers members, SnapshotDownload transfer,
    PeerComparison comparison)
{
    /// <summary>The final model that has turned out to be an outlier, if any.</summary>
    public FinalId Rejected { get; private set; }

    /// <summary>Lets the <see cref="Rejected"/> model be judged again.</summary>
    public void WithdrawRejection() => Rejected = default;

    /// <summary>Makes a final model the shared state. Returns false if it is rejected, lost, or out of reach.</summary>
    public async Task<bool> TryAsync(FinalModel final)
    {
        TimeSpan lastAnswerAt = context.Now;
        var request = new DownloadRequest("to get the final model", FetchPurpose.Read)
        {
            Arrived = (_, _, _) => lastAnswerAt = context.Now,
        };
        while (members.View is { Self.HoldsModel: false } view)
        {
            WorkerEntry? holder = ChooseHolder(view, final);
            bool isOverdue = context.Now > lastAnswerAt + context.Deadline + context.Options.OutageTimeout;
            if (holder is null || isOverdue || final.Id == Rejected || context.IsClosing)
                return false;

            using DownloadedModel? model = await DownloadFromAsync(holder, request).ConfigureAwait(false);

            // A holder serves one peer at a time, so waiting for a busy one does not count toward the timeout.
            if (model?.Failure.Kind == FailureKind.Busy)
                lastAnswerAt = context.Now;
            if (model?.Body is not null && model.Info.Incarnation == holder.Incarnation)
                Commit(model, final);
            else
                await heartbeats.WhenChangedAsync(view.Members).ConfigureAwait(false);
        }

        return true;
    }

    /// <summary>Returns a random peer that has the weights, preferably one that is connected; null if there is none.</summary>
    private WorkerEntry? ChooseHolder(MergeView view, FinalModel final) => view.Awaited
        .Where(peer => peer.HoldsModel && peer.Accepted == final.Id.Nonce)
        .MinBy(peer => (!transport.IsConnected(peer.Id), context.Peers.NextRandom()));

    private async ValueTask<DownloadedModel?> DownloadFromAsync(WorkerEntry holder, DownloadRequest request)
    {
        if (context.Peers.Record(holder.Id) is not { } source)
            return null;
        return await transfer.DownloadAsync(source, request).ConfigureAwait(false);
    }

    /// <summary>A mean that already accounts for this worker's model gets a weaker outlier check, so that all end alike.</summary>
    private void Commit(DownloadedModel model, FinalModel final)
    {
        OutlierEvidence evidence = comparison.EvidenceFor(model.Info) with
        {
            IsAgreed = final.Id.Workers > 1
                || final.Shares.GetValueOrDefault(context.Id).Contribution is Contribution.Outlier or Contribution.Stale,
            Majority = final.Id.Workers - 1,
        };
        CommitResult result = transfer.Commit(model, new ExchangePlan(ExchangeAction.AdoptFinal), evidence);
        if (result.IsApplied)
        {
            heartbeats.Publish(self => self with { HoldsModel = true });
            return;
        }

        Rejected = final.Id;
        context.Log.MergeRejects(context.NameOf(model.Info.Sender), DecisionLog.Times(result.TimesUsual));
    }
}
