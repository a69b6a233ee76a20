using Dpwa.Progress;

namespace Dpwa.Reconciliation;

/// <summary>Decides between the models of two groups of workers that have both kept training during an outage.</summary>
/// <remarks>
/// Sparse gossip never sends an update again, and the mean of such models has only a part of each one's progress. So the model with more
/// work wins. The other group copies it with its ledger, and that group's samples are read again.
/// </remarks>
internal static class Reunion
{
    /// <summary>The share of the steps taken apart within which two models count as having equal work.</summary>
    private const double TieShare = 1.0 / 16;

    /// <summary>Returns true if each model has many steps that the other has not heard of; otherwise, false.</summary>
    public static bool HaveDiverged(Ledger own, Ledger peer, ClusterPace pace, DpwaOptions options)
    {
        long onlyOwnWork = own.StepsUnknownTo(peer);
        long onlyPeerWork = peer.StepsUnknownTo(own);
        return Math.Max(onlyOwnWork, onlyPeerWork) > Staleness.SlackOf(pace, options)
            && Math.Min(onlyOwnWork, onlyPeerWork) > Staleness.SlackPerWorker(pace, options);
    }

    /// <summary>Returns the action for this worker, which the peer follows.</summary>
    public static ExchangeAction Decide(Ledger own, Ledger peer) => Decide(own, peer, lead: 0);

    /// <summary>Returns the action for this worker, while the peer decides for itself from a delayed view.</summary>
    /// <remarks>
    /// With equal work, the delay would make each believe that it is ahead. So the group with the lowest rank wins a tie. Near the limit
    /// of a tie, the delay can still make both keep their models, so the other group yields a step for each packet that it has ignored.
    /// </remarks>
    public static ExchangeAction DecideOneWay(Ledger own, Ledger peer, int ignoredPackets)
    {
        double tie = TieShare * Math.Min(own.StepsUnknownTo(peer), peer.StepsUnknownTo(own));
        if (HasLowestRank(own, peer))
            return Decide(own, peer, lead: -tie);
        return Decide(own, peer, lead: tie + Math.Min(ignoredPackets, tie));
    }

    /// <summary>Returns true if a model has more work than a copy that was to replace it, by a clear lead; otherwise, false.</summary>
    public static bool HasOvertaken(Ledger own, Ledger copy) =>
        !copy.IsFull && own.ContainedSteps > copy.ContainedSteps + 2 * TieShare * copy.StepsUnknownTo(own);

    /// <summary>This worker keeps its model if only that is complete, or else if it is ahead by a number of steps.</summary>
    private static ExchangeAction Decide(Ledger own, Ledger peer, double lead)
    {
        bool keepsOwn = own.IsFull == peer.IsFull ? own.ContainedSteps >= peer.ContainedSteps + lead : own.IsFull;
        return keepsOwn ? ExchangeAction.KeepOwn : ExchangeAction.Adopt;
    }

    /// <summary>
    /// Returns true if this worker's group includes the lowest rank that has trained during the outage. A rank belongs to the group
    /// whose ledger knows clearly more of its steps.
    /// </summary>
    private static bool HasLowestRank(Ledger own, Ledger peer)
    {
        for (int rank = 0; rank < Ledger.Counters; rank++)
        {
            long lead = (long)own.Steps[rank] - peer.Steps[rank];
            if (Math.Abs(lead) > Staleness.FewSteps)
                return lead > 0;
        }

        return false;
    }
}

/// <summary>The steps that are discarded when one model replaces another.</summary>
/// <param name="Steps">Their number, summed over the workers.</param>
/// <param name="Fate">The word that the log uses for these steps, such as "repeated" or "lost".</param>
internal readonly record struct DiscardedSteps(long Steps, string Fate)
{
    /// <summary>Returns the work that a model would lose to a copy of a peer's.</summary>
    public static DiscardedSteps Of(Ledger own, Ledger peer) => new(own.StepsUnknownTo(peer), FateIn(peer.Plan.Exists));

    /// <summary>Returns the fate of discarded steps in a run. Only a run with a plan reads their samples again.</summary>
    public static string FateIn(bool hasPlan) => hasPlan ? "repeated" : "lost";
}
