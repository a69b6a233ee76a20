using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;

namespace Dpwa.FinalMerge;

/// <summary>Judges the workers of the final merge by their profiles, before any weights are downloaded.</summary>
/// <remarks>
/// No training follows the merge, so nothing would repair the harm of one stale or diverged model in the mean. The saver
/// therefore compares each peer's ledger and sketch of the weights with its own. Either of the two may be left out.
/// </remarks>
internal sealed class ProfileJudge(
    WorkerContext context, MergeMembers members, Replica replica, PeerComparison comparison, DecisionLog decisions)
{
    private Situation Situation => comparison.Situation with
    {
        Occasion = Occasion.FinalMerge,
        LiveWorkers = members.View.Awaited.Length + 1,
        StepsPerTransfer = comparison.StepsPerSwap,
    };

    /// <summary>Returns the verdicts on the saver's model and on a peer's. At least one of them is merged.</summary>
    /// <param name="saver">The model of the saver.</param>
    /// <param name="peer">The peer. This also decides whether its residual is enough.</param>
    /// <param name="voters">A few peers. If the two models are far apart, the one that more of them are close to is right.</param>
    public (Contribution Own, Contribution Peer) Judge(OwnContribution saver, Contributor peer, IEnumerable<Contributor> voters)
    {
        MergeProfile own = saver.Profile!;
        MergeProfile theirs = peer.Profile!;
        RangeSet? keptGaps = saver.KeptGaps;
        peer.SendsResidual = ShareAnchor(saver, theirs) && !Reconciler.NeedsWeightsOf(Without(keptGaps, own.Ledger), theirs.Ledger);
        Contender ownHistory = own.Contender with { HasHarmlessGaps = peer.SendsResidual && keptGaps is not null };
        ExchangeAction action = Reconciler.Decide(ownHistory, theirs.Contender with { HasHarmlessGaps = peer.SendsResidual }, Situation);
        OutlierEvidence evidence = comparison.EvidenceFor(theirs.Info) with { Majority = Votes(theirs) - Votes(own) };
        CommitResult result = action == ExchangeAction.KeepOwn ? default : replica.JudgeFinal(own.DistanceTo(theirs), evidence);
        if (!result.IsApplied)
        {
            context.Log.MergeRejects(peer.Name, DecisionLog.Times(result.TimesUsual));
            return (Contribution.Merged, Contribution.Outlier);
        }

        if (result.Outcome == CommitOutcome.AppliedToOutlier)
        {
            context.Log.MergeReplacesOutlier(context.Name, peer.Name, DecisionLog.Times(result.TimesUsual));
            return (Contribution.Outlier, Contribution.Merged);
        }

        LogDecision(action, saver, peer);
        return action switch
        {
            ExchangeAction.Adopt => (Own: Contribution.Stale, Peer: Contribution.Merged),
            ExchangeAction.KeepOwn => (Own: Contribution.Merged, Peer: Contribution.Stale),
            _ => (Own: Contribution.Merged, Peer: Contribution.Merged),
        };

        // A third worker votes for a model if it is closer to that than half the distance between the two.
        int Votes(MergeProfile model) =>
            voters.Count(voter => voter != peer && 4 * voter.Profile!.DistanceTo(model).Squared < own.DistanceTo(theirs).Squared);
    }

    /// <summary>Returns true if the residual of either worker can be added to the other's anchor; otherwise, false.</summary>
    public bool ShareAnchor(OwnContribution saver, MergeProfile theirs)
    {
        MergeProfile own = saver.Profile!;
        if (!own.HasResidual || !theirs.HasResidual || saver.Residual!.HasStaleAnchor)
            return false;
        bool hasSameStart = !own.Info.Version.InitialWeights.DifferFrom(theirs.Info.Version.InitialWeights);
        return hasSameStart && !Reconciler.IsStale(own.Ledger, theirs.Ledger, Situation);
    }

    private void LogDecision(ExchangeAction action, OwnContribution saver, Contributor peer)
    {
        MergeProfile own = saver.Profile!;
        MergeProfile theirs = peer.Profile!;
        if (action == ExchangeAction.Adopt && ShareAnchor(saver, theirs))
            context.Log.MergeStartsFromPeer(peer.Name);
        else
            decisions.Met(action, own.Info, theirs.Info, DiscardedSteps.Of(own.Ledger, theirs.Ledger) with { Fate = "left out" });

        if (action == ExchangeAction.Average && own.Info.Version.Loads != theirs.Info.Version.Loads)
        {
            string loadedBy = own.Info.Version.IsLoadedAfter(theirs.Info.Version) ? context.Name : peer.Name;
            context.Log.Once("merged load")?.MergeMixesLoaded(loadedBy);
        }
    }

    /// <summary>Returns a copy of a ledger, as if the model had the samples of some of its gaps.</summary>
    private static Ledger Without(RangeSet? gaps, Ledger ledger)
    {
        var copy = new Ledger();
        copy.CopyFrom(ledger);
        if (gaps is not null)
            copy.Gaps.ExceptWith(gaps);
        return copy;
    }
}
