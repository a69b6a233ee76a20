using Dpwa.Progress;

namespace Dpwa.Reconciliation;

// The same order and margins, for a model that cannot be averaged: the relay's, a download, a final one, or the source of a join.
internal static partial class Reconciler
{
    /// <summary>Returns true if a model lacks more of another's steps than the staleness bound; otherwise, false.</summary>
    public static bool IsStale(Ledger model, Ledger other, in Situation at) => other.StepsUnknownTo(model) > StalenessBound(at);

    /// <summary>Returns true if a model has more steps of its own than the lag and a slow link explain; otherwise, false.</summary>
    public static bool HasTrainedApart(Ledger model, Ledger other, in Situation at) =>
        model.StepsUnknownTo(other) > StalenessBound(at) + LagOfSwaps(at);

    /// <summary>Returns true if a worker that trains should copy the relay's model, with which it cannot average.</summary>
    /// <param name="knownSteps">The steps that the worker has heard of. Those that it has only missed are no reason for a copy.</param>
    /// <param name="relay">The relay's model.</param>
    /// <param name="at">The situation.</param>
    public static bool CopiesRelay(long knownSteps, ProgressKey relay, in Situation at) =>
        at.Options.Bootstrap != BootstrapSource.None && IsFarAhead(relay, ProgressKey.OfSteps(knownSteps), at);

    /// <summary>Returns true if the relay's model follows the training of a live one; otherwise, false.</summary>
    /// <remarks>The relay gets each packet first. So a model that lags has stopped, and one far ahead is of an earlier run.</remarks>
    public static bool KeepsStep(Ledger relay, Ledger live, in Situation at) =>
        !relay.IsAllRead && live.StepsUnknownTo(relay) <= FewSteps && !IsStale(live, relay, at);

    /// <summary>Returns true if a worker that joins should copy a peer's model; otherwise, false.</summary>
    /// <param name="own">The worker's model, which has steps if it comes from a checkpoint.</param>
    /// <param name="peer">The peer's model.</param>
    /// <param name="catchesUp">Whether the peers' packets will bring it most of what it lacks.</param>
    /// <param name="plannedSteps">The steps of all workers in the plan; null if they are not known.</param>
    /// <param name="at">The situation.</param>
    public static bool CopiesAtJoin(in ModelInfo own, in ModelInfo peer, bool catchesUp, long? plannedSteps, in Situation at)
    {
        double lead = ProgressKey.Of(peer).LeadOver(ProgressKey.Of(own));

        // The clock is the mean of the steps of those who have trained the model.
        double lagAtStart = LagAtStart(workers: Math.Max(1, peer.ContainedSteps / Math.Max(1, peer.Clock)), at);
        if (own.ContainedSteps == 0 && !catchesUp)
            return lead > lagAtStart;

        double shareOfPlan = MaxMissedPlan * plannedSteps ?? double.PositiveInfinity;
        return lead > Math.Max(lagAtStart, Math.Min(WorkersIn(at) * NormalLag, shareOfPlan));
    }

    /// <summary>Returns true if another model has about the steps and samples of a copy, so that it may supply parts of it.</summary>
    public static bool MaySupplyPartOf(Ledger copy, Ledger helper, in Situation at)
    {
        bool isBehind = IsFarAhead(ProgressKey.Of(copy), ProgressKey.Of(helper), at);
        bool hasLargeGaps = helper.MissingSamples - copy.MissingSamples > StalenessBound(at) * copy.SamplesPerStep;
        return !isBehind && !IsStale(helper, copy, at) && !hasLargeGaps;
    }

    /// <summary>Returns true if one model lacks more samples than another, beyond the tolerance of a ledger; otherwise, false.</summary>
    public static bool LacksClearlyMore(long missing, long missingInOther, Ledger ledger) => missing - missingInOther > ledger.Tolerance;

    /// <summary>Returns true if a peer's anchor has samples that the final model needs, so that its residual is not enough.</summary>
    public static bool NeedsWeightsOf(Ledger own, Ledger peer)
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

    /// <summary>Returns true if a model has overtaken the copy that was to replace it, by more than a tie; otherwise, false.</summary>
    public static bool HasOvertaken(Ledger own, Ledger copy) =>
        ProgressKey.Of(own).IsAheadBy(ProgressKey.Of(copy), margin: 2 * TieShare * copy.StepsUnknownTo(own));

    /// <summary>Returns true if a copy has steps that a model lacks, and has not been overtaken by it; otherwise, false.</summary>
    public static bool AddsSteps(Ledger own, Ledger copy)
    {
        if (ProgressKey.Of(copy).IsAheadOf(ProgressKey.Of(own)))
            return true;
        return copy.StepsUnknownTo(own) > 0 && !HasOvertaken(own, copy);
    }

    /// <summary>Returns true if a model is ahead of one that was described a moment ago, by more than a tie; otherwise, false.</summary>
    public static bool IsClearlyAhead(ProgressKey model, ProgressKey other) =>
        model.LeadOver(other) > 2 * TieShare * other.Amount;

    /// <summary>Returns true if a model is ahead of another by more than the staleness bound; otherwise, false.</summary>
    public static bool IsFarAhead(ProgressKey model, ProgressKey other, in Situation at) => model.LeadOver(other) > StalenessBound(at);

    /// <summary>Returns true if a model is ahead of another by more than a few steps; otherwise, false.</summary>
    public static bool IsStepsAhead(ProgressKey model, ProgressKey other) => model.LeadOver(other) > FewSteps;

    /// <summary>Returns true if a model is further ahead than two workers that start together can be; otherwise, false.</summary>
    public static bool HasStartedEarlier(ProgressKey model, ProgressKey other) => model.LeadOver(other) >= 2 * FewSteps;

    /// <summary>Returns true if no more steps than the staleness bound have gone into either of two models; otherwise, false.</summary>
    public static bool HaveJustStarted(in ModelInfo one, in ModelInfo other, in Situation at) =>
        Math.Max(one.ContainedSteps, other.ContainedSteps) <= StalenessBound(at);

    /// <summary>Returns true if a model is ahead of an announced final one by more than the staleness bound; otherwise, false.</summary>
    public static bool IsFarAheadOfFinal(Ledger own, ProgressKey final, in Situation at)
    {
        // With a plan, final models are measured by their share of it.
        var progress = ProgressKey.AsFinal(own);
        double amountPerStep = progress.Amount / Math.Max(1, own.ContainedSteps);
        return progress.LeadOver(final) > amountPerStep * StalenessBound(at);
    }
}
