using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;

namespace Dpwa.Run.Ending;

/// <summary>The verdict on a peer's last model, compared with the collector's.</summary>
/// <param name="Peer">The peer.</param>
/// <param name="Action">Tells which of the two is stale, if any.</param>
/// <param name="Distance">Tells which is an outlier, if any.</param>
internal sealed record Verdict(Contributor Peer, ExchangeAction Action, CommitResult Distance)
{
    public bool IsStale => Action == ExchangeAction.KeepOwn;

    public bool IsOutlier => !Distance.IsApplied;

    /// <summary>Whether it is the collector's own model that is stale or an outlier.</summary>
    public bool IsBetter => !IsOutlier && (Action == ExchangeAction.Adopt || Distance.Outcome == CommitOutcome.AppliedToOutlier);

    public bool IsAccepted => !IsStale && !IsOutlier && !IsBetter;
}

/// <summary>Judges the workers of the final merge by their profiles, before any weights are downloaded.</summary>
internal sealed class ProfileJudge(WorkerContext context, Replica replica, ModelComparison comparison, DecisionLog decisions)
{
    /// <summary>Judges a peer, and decides whether its residual is enough.</summary>
    /// <param name="collector">The collector's model.</param>
    /// <param name="peer">The peer.</param>
    /// <param name="supporters">
    /// The number of peers whose models agree with the collector's, which it then has no reason to distrust.
    /// </param>
    public Verdict Judge(OwnContribution collector, Contributor peer, int supporters)
    {
        ModelProfile own = collector.Profile!, theirs = peer.Profile!;
        ExchangeAction action = Staleness.DecideInMerge(own.History, theirs.History, comparison.Pace, context.Options);
        if (action == ExchangeAction.KeepOwn)
            return new(peer, action, default);

        peer.SendsResidual = own.HasResidual && !collector.Residual!.HasStaleAnchor && theirs.HasResidual
            && !own.Info.Version.InitialWeights.DifferFrom(theirs.Info.Version.InitialWeights)
            && theirs.Ledger.WorkMissingIn(own.Ledger) <= Staleness.SlackOf(comparison.Pace, context.Options);
        OutlierEvidence evidence = comparison.EvidenceFor(theirs.Info, theirs.Info.Sender) with { Majority = -supporters };
        return new(peer, action, replica.JudgeFinal(own.DistanceTo(theirs), evidence));
    }

    /// <summary>Logs a verdict that takes effect.</summary>
    public void Report(ModelProfile own, Verdict verdict)
    {
        WorkerLog log = context.Log.Visible;
        string peer = verdict.Peer.Name;
        ModelProfile theirs = verdict.Peer.Profile!;
        if (verdict.IsAccepted && own.Info.Version.Loads != theirs.Info.Version.Loads)
            log.Once("merged load")?.MergeMixesLoaded(own.Info.Version.IsLoadedAfter(theirs.Info.Version) ? context.Name : peer);
        if (verdict.IsOutlier)
            log.MergeRejects(peer, DecisionLog.Times(verdict.Distance.TimesUsual));
        else if (verdict.Distance.Outcome == CommitOutcome.AppliedToOutlier)
            log.Once("own outlier")?.MergeReplacesOutlier(context.Name, peer, DecisionLog.Times(verdict.Distance.TimesUsual));
        else
            decisions.Met(verdict.Action, own.Info, theirs.Info);
    }
}
