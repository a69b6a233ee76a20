using Dpwa.Progress;

namespace Dpwa.Reconciliation;

/// <summary>The steps that are discarded when one model replaces another.</summary>
/// <param name="Steps">Their number, summed over the workers.</param>
/// <param name="Fate">The word that the log uses for these steps, such as "repeated" or "lost".</param>
internal readonly record struct DiscardedSteps(long Steps, string Fate)
{
    /// <summary>Returns the steps that a model would lose to a copy of a peer's.</summary>
    public static DiscardedSteps Of(Ledger own, Ledger peer) => new(own.StepsUnknownTo(peer), FateIn(peer.Plan.Exists));

    /// <summary>Returns the fate of discarded steps in a run. Only a run with a plan reads their samples again.</summary>
    public static string FateIn(bool hasPlan) => hasPlan ? "repeated" : "lost";
}
