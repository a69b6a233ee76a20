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
    WorkerContext context, MergeMembers members, Replica replica, ModelComparison comparison, DecisionLog decisions)
{
    private ClusterPace Pace => comparison.Pace with { Workers = members.View.Awaited.Length + 1 };

    private double Slack => Staleness.SlackOf(Pace, context.Options);

    /// <summary>Returns the verdicts on the saver's model and on a peer's. At least one of them is merged.</summary>
    /// <param name="saver">The model of the saver.</param>
    /// <param name="peer">The peer. This also decides whether its residual is enough.</param>
    /// <param name="voters">A few peers. If the two models are far apart, the one that more of them are close to is right.</param>
    public (Contribution Own, Contribution Peer) Judge(OwnContribution saver, Contributor peer, IEnumerable<Contributor> voters)
    {
        ModelProfile own = saver.Profile!;
        ModelProfile theirs = peer.Profile!;
        WorkerLog log = context.Log.Visible;
        peer.SendsResidual = ShareAnchor(saver, theirs) && !NeedsWeights(own.Ledger, theirs.Ledger);
        ExchangeAction action = Decide(own, theirs, peer.SendsResidual);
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

        LogDecision(action, saver, peer);
        return action switch
        {
            ExchangeAction.Adopt => (Own: Contribution.Stale, Peer: Contribution.Merged),
            ExchangeAction.KeepOwn => (Own: Contribution.Merged, Peer: Contribution.Stale),
            _ => (Own: Contribution.Merged, Peer: Contribution.Merged),
        };

        // A third worker votes for a model if it is closer to that than half the distance between the two.
        int Votes(ModelProfile model) =>
            voters.Count(voter => voter != peer && 4 * voter.Profile!.DistanceTo(model).Squared < own.DistanceTo(theirs).Squared);
    }

    /// <summary>Returns true if the residual of either worker can be added to the other's anchor; otherwise, false.</summary>
    public bool ShareAnchor(OwnContribution saver, ModelProfile theirs)
    {
        ModelProfile own = saver.Profile!;
        if (!own.HasResidual || !theirs.HasResidual || saver.Residual!.HasStaleAnchor)
            return false;
        bool hasSameStart = !own.Info.Version.InitialWeights.DifferFrom(theirs.Info.Version.InitialWeights);
        return hasSameStart && theirs.Ledger.StepsUnknownTo(own.Ledger) <= Slack;
    }

    private void LogDecision(ExchangeAction action, OwnContribution saver, Contributor peer)
    {
        ModelProfile own = saver.Profile!;
        ModelProfile theirs = peer.Profile!;
        WorkerLog log = context.Log.Visible;
        if (action == ExchangeAction.Adopt && ShareAnchor(saver, theirs))
            log.MergeStartsFromPeer(peer.Name);
        else
            decisions.Met(action, own.Info, theirs.Info, DiscardedSteps.Of(own.Ledger, theirs.Ledger) with { Fate = "left out" });

        if (action == ExchangeAction.Average && own.Info.Version.Loads != theirs.Info.Version.Loads)
        {
            string loadedBy = own.Info.Version.IsLoadedAfter(theirs.Info.Version) ? context.Name : peer.Name;
            log.Once("merged load")?.MergeMixesLoaded(loadedBy);
        }
    }

    /// <summary>Returns true if a peer's anchor has work that the final model needs, so that its residual is not enough.</summary>
    private static bool NeedsWeights(Ledger own, Ledger peer)
    {
        var withResidual = new Ledger();
        withResidual.CopyFrom(own);
        withResidual.AddUnsentOf(peer);
        if (withResidual.IsFull)
            return false;
        var withWeights = new Ledger();
        withWeights.CopyFrom(own);
        withWeights.Join(peer);

        // A preempted run has no time for whole models, and reads its gaps again when it is resumed.
        bool isLastChance = withWeights.IsAllRead || own.Plan.Terms.Data == DataKind.Own;
        bool closesGaps = withWeights.IsFull || withWeights.Samples > withResidual.Samples + own.Tolerance;
        return isLastChance && closesGaps;
    }

    /// <summary>Decides whether both models go into the mean. The most complete one is never diluted with one that lacks much.</summary>
    private ExchangeAction Decide(ModelProfile own, ModelProfile theirs, bool sendsResidual)
    {
        ExchangeAction action = Staleness.DecideInMerge(own.History, theirs.History, Pace, context.Options);
        bool haveMetAnybody = own.Info.Version.Lineage != 0 || theirs.Info.Version.Lineage != 0;
        if (action != ExchangeAction.Average || !haveMetAnybody || context.Options.Bootstrap == BootstrapSource.None)
            return action;

        // If neither model is complete, each has something to add. Nobody is left to repeat the samples of the one
        // that would be left out, so their mean is better.
        bool isAnyComplete = own.Ledger.IsFull || theirs.Ledger.IsFull;
        bool isSparseWithCommonData = replica.History.IsSparse && own.Ledger.Plan.Terms.Data != DataKind.Own;
        if (!isAnyComplete && !isSparseWithCommonData)
            return ExchangeAction.Average;
        if (comparison.WereParted(own.Ledger, theirs.Ledger, Pace))
            return Reunion.Decide(own.Ledger, theirs.Ledger);
        if (!replica.History.IsSparse)
            return ExchangeAction.Average;

        // With sparse gossip, a model can lack work even without an outage, because lost packets are not sent again.
        if (IsOnlyComplete(theirs.Ledger, own.Ledger) || HasMissedMore(own.Ledger, theirs.Ledger))
            return ExchangeAction.Adopt;
        if (!sendsResidual && HasMissedMore(theirs.Ledger, own.Ledger))
            return ExchangeAction.KeepOwn;
        return ExchangeAction.Average;
    }

    /// <summary>A model that has abandoned its gaps counts as complete too, so the missing samples are compared as well.</summary>
    private static bool IsOnlyComplete(Ledger model, Ledger other)
    {
        if (!model.IsFull || other.MissingSamples <= model.MissingSamples)
            return false;
        return other.Gaps.Length > other.Tolerance || other.MissingSamples > model.MissingSamples + other.Tolerance;
    }

    /// <summary>Returns true if lost packets have left a model far less complete than another; otherwise, false.</summary>
    private bool HasMissedMore(Ledger model, Ledger other) =>
        other.ContainedSteps > model.ContainedSteps + Slack && other.Progress > model.Progress;
}
