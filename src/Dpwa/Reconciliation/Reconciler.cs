using Dpwa.Progress;

namespace Dpwa.Reconciliation;

/// <summary>Decides which of two models goes on: the mean of both, this worker's, or the peer's.</summary>
/// <remarks>
/// The model that is ahead wins, and the other is replaced if it lacks more of the winner's steps than is tolerated. All steps are
/// counted over all workers. The functions are pure, and docs/internals/rules.md describes them in one table.
/// </remarks>
internal static partial class Reconciler
{
    /// <summary>A number of steps that is not worth a copy. At the start, each worker may be this far ahead.</summary>
    public const int FewSteps = 10;

    /// <summary>The steps of each worker that a model may normally lack.</summary>
    private const int NormalLag = 32;

    /// <summary>The number of exchanges for which two workers may miss each other by chance.</summary>
    private const int MissedExchanges = 4;

    /// <summary>
    /// A model has the weight 1/N in the mean. So each step that a copy would discard outweighs this many times N missed ones.
    /// </summary>
    private const int DiscardWeight = 2;

    /// <summary>The gap, in multiples of the allowed lag, that is too large however many steps a copy would discard.</summary>
    private const int LongOutage = 4;

    /// <summary>The share of the steps taken apart within which two models that are seen with a delay count as equal.</summary>
    private const double TieShare = 1.0 / 16;

    /// <summary>
    /// The share of the plan that a late worker may miss without a copy. The learning rate decays before it has caught up.
    /// </summary>
    private const double MaxMissedPlan = 0.1;

    /// <summary>The round trips after which a peer's packet shows that it has heard of a step. Packets queue on a full link.</summary>
    private const int RoundTripsOfLag = 8;

    /// <summary>A pause that any process can have on a busy machine. With very short steps, it replaces the normal lag.</summary>
    private static readonly TimeSpan Jitter = TimeSpan.FromMilliseconds(500);

    /// <summary>Returns what this worker does: <c>Average</c>, <c>KeepOwn</c>, or <c>Adopt</c> the peer's model.</summary>
    public static ExchangeAction Decide(in Contender own, in Contender peer, Situation at)
    {
        if (at.Options.Bootstrap == BootstrapSource.None)
            return ExchangeAction.Average;

        // After an outage, the steps of the other workers arrive before their heartbeats.
        at = at with { LiveWorkers = Math.Max(at.LiveWorkers, RanksThatTrainedApart(own.Ledger, peer.Ledger)) };

        bool keepsOwn = Outranks(own, peer, at);
        (Contender winner, Contender loser) = keepsOwn ? (own, peer) : (peer, own);

        // Workers that were added with AddPeer share one step counter. A packet has aged on its way, so each worker seems to be
        // ahead of the other, and both would ignore each other forever. That lead counts as no gap.
        bool mayBeDelay = keepsOwn && at.Occasion == Occasion.Packet && AreAlikeOnOneCounter(winner.Ledger, loser.Ledger);
        double gap = mayBeDelay ? 0 : GapOf(winner, loser, at);
        if (MayBeAveraged(winner, loser, at) && gap <= ToleranceFor(winner, loser, at))
            return ExchangeAction.Average;

        // The loser waits for the measurement. The winner takes the loser's packets, because on a slow link, no copy will follow.
        if (AwaitsCostOfCopy(winner, loser, at))
            return keepsOwn ? ExchangeAction.Average : ExchangeAction.KeepOwn;
        return keepsOwn ? ExchangeAction.KeepOwn : ExchangeAction.Adopt;
    }

    /// <summary>Returns true if two models have started from different weights despite <c>bootstrap: first</c>.</summary>
    public static bool NeedStartOfFirst(in ModelVersion one, in ModelVersion other, DpwaOptions options) =>
        options.Bootstrap == BootstrapSource.First && one.InitialWeights.DifferFrom(other.InitialWeights);

    /// <summary>Returns the staleness bound: the steps of all workers that a model may lack although nothing has failed.</summary>
    private static double StalenessBound(in Situation at)
    {
        double stepsOfDelay = at.StepTime > TimeSpan.Zero ? (Jitter + RoundTripsOfLag * at.RoundTrip) / at.StepTime : 0;

        // A worker that never begins an exchange still answers those of its peers.
        double stepsPerExchange = at.Options.ExchangeEvery * Math.Min(1 / at.Options.FetchProbability, NormalLag);
        return WorkersIn(at) * (Math.Max(NormalLag, stepsOfDelay) + MissedExchanges * (stepsPerExchange - 1));
    }

    /// <summary>Like <see cref="NeedStartOfFirst"/>, and also true if the packets of the method need equal initial weights.</summary>
    private static bool NeedSameStart(in ModelVersion one, in ModelVersion other, in Situation at)
    {
        if (at is { Occasion: Occasion.Packet, Method: MethodKind.Sparse or MethodKind.CommonModel })
            return one.InitialWeights.DifferFrom(other.InitialWeights);
        return NeedStartOfFirst(one, other, at.Options);
    }

    /// <summary>Returns true if this worker's model wins; otherwise, false. Near a tie, the preferred model does.</summary>
    private static bool Outranks(in Contender own, in Contender peer, in Situation at)
    {
        if (HasOnlyOneMissedMessages(own, peer, at) && own.Progress.IsComplete == peer.Progress.IsComplete)
            return peer.Version.IsIncomplete;

        bool needsSameStart = NeedSameStart(own.Version, peer.Version, at);
        bool isOwnPreferred = needsSameStart ? HasPreferredStart(own.Version, peer.Version) : HasLowestRank(own.Ledger, peer.Ledger);
        (Contender preferred, Contender other) = isOwnPreferred ? (own, peer) : (peer, own);

        // The margin depends only on the preferred model. So a delay can make both sides keep their models, but never both copy.
        double margin = needsSameStart ? LagAtStart(WorkersIn(at), at) : 0;
        if (at.Occasion == Occasion.Packet)
            margin += TieShare * preferred.Ledger.StepsUnknownTo(other.Ledger);

        // If both do keep theirs, each ignored packet widens the margin on both sides, until the one that is not preferred yields.
        margin += Math.Min(at.IgnoredPackets, margin);

        bool isPreferredBeaten = other.Progress.IsAheadBy(preferred.Progress, margin);
        return isOwnPreferred != isPreferredBeaten;
    }

    /// <summary>Returns false if the loser must be replaced however few steps it lacks.</summary>
    private static bool MayBeAveraged(in Contender winner, in Contender loser, in Situation at)
    {
        if (NeedSameStart(winner.Version, loser.Version, at))
            return false;
        if (at.Occasion != Occasion.FinalMerge || loser.HasHarmlessGaps)
            return true;

        // Nothing repairs the final model, so it is not diluted with one that has lost packets.
        if (at.Method == MethodKind.Sparse)
            return !winner.Progress.IsComplete || loser.Progress.IsComplete;
        return winner.Version.IsIncomplete || !loser.Version.IsIncomplete;
    }

    /// <summary>Returns true if a copy is put off for a few packets, because the time that it would take is not known yet.</summary>
    private static bool AwaitsCostOfCopy(in Contender winner, in Contender loser, in Situation at)
    {
        if (!at.IsMeasuringLink || at.Method != MethodKind.Sparse)
            return false;
        return at.IgnoredPackets < FewSteps && !NeedSameStart(winner.Version, loser.Version, at);
    }

    /// <summary>Returns the winner's steps that the loser lacks.</summary>
    private static double GapOf(in Contender winner, in Contender loser, in Situation at)
    {
        // During the training, lost packets do not count. Otherwise, a slow receiver would copy again and again.
        double gap = winner.Ledger.StepsUnknownTo(loser.Ledger);
        bool countsLostPackets = at.Occasion == Occasion.FinalMerge && !loser.HasHarmlessGaps;
        return countsLostPackets ? Math.Max(gap, winner.Progress.LeadOver(loser.Progress)) : gap;
    }

    /// <summary>Returns the gap up to which the loser goes on: the normal lag, plus what a copy would cost.</summary>
    private static double ToleranceFor(in Contender winner, in Contender loser, in Situation at)
    {
        double lag = AllowedLag(winner.Ledger, loser.Ledger, at);

        // With sparse gossip, the steps during a download are discarded too. The final merge has none.
        bool isSparse = at.Method == MethodKind.Sparse;
        double costOfDownload = isSparse && at.Occasion != Occasion.FinalMerge ? at.StepsPerTransfer : 0;
        double costOfDiscard = CostOfDiscard(winner, loser, at);

        // A fresh copy has aged during its transfer, and its first exchanges take as long.
        double graceOfCopy = MissedExchanges * loser.Grace;
        return lag + graceOfCopy + costOfDownload + costOfDiscard;
    }

    private static double AllowedLag(Ledger winner, Ledger loser, in Situation at)
    {
        bool isFinalMerge = at.Occasion == Occasion.FinalMerge;
        if (at.Method == MethodKind.Sparse)
        {
            // A plan has a worker's first steps repeated. Without one, a weight that has settled in them is never sent again.
            bool losesFirstSteps = !isFinalMerge && !winner.Plan.Exists && KnowDifferentWorkers(winner, loser);
            return losesFirstSteps ? FewSteps : StalenessBound(at);
        }

        if (AreAlikeOnOneCounter(winner, loser))
            return StalenessBound(at);

        if (!HasMet(loser, winner))
            return LagAtStart(winner.Contributors, at);

        // The peers of a complete model train on until a swap brings them the news.
        if (isFinalMerge && loser.IsComplete)
            return StalenessBound(at) + LagOfSwaps(at);
        return at.Method == MethodKind.AnyLag && !isFinalMerge ? double.PositiveInfinity : StalenessBound(at);
    }

    /// <summary>Returns what the steps that only the loser has add to the tolerance.</summary>
    private static double CostOfDiscard(in Contender winner, in Contender loser, in Situation at)
    {
        double limit = MaxCostOfDiscard(winner, loser, at);

        // After an outage, the first peer to average with the returning worker seems far ahead of those that have trained just as long.
        if (at.Occasion == Occasion.Exchange && HasKeptTraining(loser, winner))
            return limit;

        // A packet advances that peer's clock too, so the clocks cannot tell.
        if (at.Occasion == Occasion.Packet && at.Method != MethodKind.Sparse && HasMet(loser.Ledger, winner.Ledger))
            return limit;
        return Math.Min(limit, DiscardWeight * WorkersIn(at) * loser.Ledger.StepsUnknownTo(winner.Ledger));
    }

    /// <summary>Returns true if the loser has trained for over half of the time in which it has missed steps; otherwise, false.</summary>
    /// <remarks>The clock of a worker that pauses falls behind by the mean steps of those who train on.</remarks>
    private static bool HasKeptTraining(in Contender loser, in Contender winner)
    {
        long missedSteps = 0;
        int missedRanks = 0;
        for (int rank = 0; rank < Ledger.Counters; rank++)
        {
            long lead = (long)winner.Ledger.Steps[rank] - loser.Ledger.Steps[rank];
            if (lead <= FewSteps)
                continue;
            missedSteps += lead;
            missedRanks++;
        }

        if (missedRanks == 0 || loser.Version.Clock <= FewSteps)
            return false;
        double lagAfterPause = (double)missedSteps / missedRanks;
        return winner.Version.Clock - loser.Version.Clock < lagAfterPause / 2;
    }

    /// <summary>Returns how much the loser's own steps may add to the tolerance.</summary>
    private static double MaxCostOfDiscard(in Contender winner, in Contender loser, in Situation at)
    {
        // Nobody is left to repeat the samples, so the mean is better than either of two incomplete models.
        bool isSparse = at.Method == MethodKind.Sparse;
        bool hasOwnData = winner.Ledger.Plan.Terms.Data == DataKind.Own;
        if (at.Occasion == Occasion.FinalMerge && !winner.Progress.IsComplete && (!isSparse || hasOwnData))
            return double.PositiveInfinity;

        double untilLongOutage = (LongOutage - 1) * StalenessBound(at);
        if (!isSparse)
            return untilLongOutage + LagOfSwaps(at);

        // Sparse gossip loses those steps with or without a copy. But it protects loaded weights, and calms a flapping link.
        return HasFailedAgain(winner, loser) || loser.Version.Loads != winner.Version.Loads ? untilLongOutage : 0;
    }

    /// <summary>Swaps over a slow link bring so many steps at once that even healthy workers are this far apart.</summary>
    private static double LagOfSwaps(in Situation at) => MissedExchanges * WorkersIn(at) * at.StepsPerTransfer;

    /// <summary>Returns true if the loser's link has failed again since a copy, so that it will probably undo the next one too.</summary>
    /// <remarks>If the winner lacks even the steps in that copy, this is still the same outage, after which groups meet in turn.</remarks>
    private static bool HasFailedAgain(in Contender winner, in Contender loser)
    {
        long sinceCopy = loser.Ledger.ContainedSteps - loser.StepsOfLastCopy;
        return loser.StepsOfLastCopy > 0 && loser.Ledger.StepsUnknownTo(winner.Ledger) <= sinceCopy + FewSteps;
    }

    /// <summary>Returns true if a model has been mixed with others, and shares steps with another one; otherwise, false.</summary>
    /// <remarks>A restarted worker counts its steps from 0 again, so its own steps do not show that it has met the others.</remarks>
    private static bool HasMet(Ledger model, Ledger other) => model.Contributors > 1 && model.StepsUnknownTo(other) < model.ContainedSteps;

    /// <summary>Returns the steps of some workers that a model may lack if it has never met theirs.</summary>
    private static double LagAtStart(double workers, in Situation at) =>
        workers * (FewSteps + MissedExchanges * (at.Options.ExchangeEvery - 1));

    /// <summary>Except with sparse gossip, the ledger does not show missed messages, because later ones bring it up to date.</summary>
    private static bool HasOnlyOneMissedMessages(in Contender own, in Contender peer, in Situation at) =>
        at.Occasion == Occasion.FinalMerge && own.Version.IsIncomplete != peer.Version.IsIncomplete;

    /// <summary>Orders initial weights alike on all workers: those of rank 0 are preferred, or else those with the larger hash.</summary>
    private static bool HasPreferredStart(in ModelVersion own, in ModelVersion peer) =>
        (own.IsFromFirst, own.InitialWeights.AtFirstStep).CompareTo((peer.IsFromFirst, peer.InitialWeights.AtFirstStep)) > 0;

    /// <summary>Returns true if this worker's side includes the lowest rank that has trained while the two were apart.</summary>
    private static bool HasLowestRank(Ledger own, Ledger peer)
    {
        for (int rank = 0; rank < Ledger.Counters; rank++)
        {
            long lead = (long)own.Steps[rank] - peer.Steps[rank];
            if (lead != 0)
                return lead > 0;
        }

        return false;
    }

    /// <summary>Returns the number of ranks of which one model has heard more steps than the other.</summary>
    private static int RanksThatTrainedApart(Ledger one, Ledger other)
    {
        int ranks = 0;
        for (int rank = 0; rank < Ledger.Counters; rank++)
        {
            if (one.Steps[rank] != other.Steps[rank])
                ranks++;
        }

        return ranks;
    }

    /// <summary>Returns true if the ledgers cannot show whether two models have met, and the loser has over half of the steps.</summary>
    /// <remarks>Workers that have started alone all have rank 0, and those without a rank can get the same counter by chance.</remarks>
    private static bool AreAlikeOnOneCounter(Ledger winner, Ledger loser)
    {
        if (winner.Contributors != 1 || loser.Contributors != 1)
            return false;
        bool isSameCounter = winner.Received.IndexOfAnyExcept(0u) == loser.Received.IndexOfAnyExcept(0u);
        return isSameCounter && winner.StepsUnknownTo(loser) < loser.ContainedSteps;
    }

    /// <summary>Returns true if one model has more than a few steps of a worker that the other has never heard of.</summary>
    private static bool KnowDifferentWorkers(Ledger one, Ledger other)
    {
        for (int rank = 0; rank < Ledger.Counters; rank++)
        {
            if (Math.Min(one.Steps[rank], other.Steps[rank]) == 0 && Math.Max(one.Steps[rank], other.Steps[rank]) > FewSteps)
                return true;
        }

        return false;
    }

    /// <summary>Workers that share a step counter count as one.</summary>
    private static int WorkersIn(in Situation at) => Math.Clamp(at.LiveWorkers, 2, Ledger.Counters);
}
