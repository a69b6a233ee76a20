using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;

namespace Dpwa.Run.Ending;

/// <summary>Judges the workers of the final merge by their profiles, before any weights are downloaded.</summary>
internal sealed class ProfileJudge(WorkerContext context, Replica replica, ModelComparison comparison, DecisionLog decisions)
{
    /// <summary>Returns the verdicts on the main process's model and on a peer's. At least one of them is merged.</summary>
    /// <param name="main">The model of the main process.</param>
    /// <param name="peer">The peer. This also decides whether its residual is enough.</param>
    /// <param name="voters">A few peers. If the two models are far apart, the one that more of them are close to is right.</param>
    public (Contribution Own, Contribution Peer) Judge(OwnContribution main, Contributor peer, IEnumerable<Contributor> voters)
    {
        ModelProfile own = main.Profile!, theirs = peer.Profile!;
        WorkerLog log = context.Log.Visible;
        peer.SendsResidual = own.HasResidual && !main.Residual!.HasStaleAnchor && theirs.HasResidual
            && !own.Info.Version.InitialWeights.DifferFrom(theirs.Info.Version.InitialWeights)
            && theirs.Ledger.WorkMissingIn(own.Ledger) <= Staleness.SlackOf(comparison.Pace, context.Options);

        ExchangeAction action = Staleness.DecideInMerge(own.History, theirs.History, comparison.Pace, context.Options);
        OutlierEvidence evidence = comparison.EvidenceFor(theirs.Info, theirs.Info.Sender) with { Majority = Votes(theirs) - Votes(own) };
        CommitResult result = action == ExchangeAction.KeepOwn ? default : replica.JudgeFinal(own.DistanceTo(theirs), evidence);
        if (!result.IsApplied)
        {
            log.MergeRejects(peer.Name, DecisionLog.Times(result.TimesUsual));
            return (Contribution.Merged, Contribution.Outlier);
        }

        if (result.Outcome == CommitOutcome.AppliedToOutlier)
        {
            log.MergeReplacesOutlier(context.Name, peer.Name, DecisionLog.Times(result.TimesUsual));
            return (Contribution.Outlier, Contribution.Merged);
        }

        decisions.Met(action, own.Info, theirs.Info);
        if (action == ExchangeAction.Average && own.Info.Version.Loads != theirs.Info.Version.Loads)
            log.Once("merged load")?.MergeMixesLoaded(own.Info.Version.IsLoadedAfter(theirs.Info.Version) ? context.Name : peer.Name);
        return (StaleIf(ExchangeAction.Adopt), StaleIf(ExchangeAction.KeepOwn));

        Contribution StaleIf(ExchangeAction decided) => action == decided ? Contribution.Stale : Contribution.Merged;

        int Votes(ModelProfile model) =>
            voters.Count(voter => voter != peer && 4 * voter.Profile!.DistanceTo(model).Squared < own.DistanceTo(theirs).Squared);
    }
}
