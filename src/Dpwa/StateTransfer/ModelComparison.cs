using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;

namespace Dpwa.StateTransfer;

/// <summary>Collects the inputs about a peer's model for <see cref="Staleness"/> and the <see cref="OutlierFilter"/>.</summary>
/// <remarks>
/// The policies know nothing about the cluster. This class gives them the number of live workers, the duration of steps
/// and swaps, and the time since two workers last met. A <i>swap</i> is an exchange of whole models, and the
/// <i>slack</i> is the number of steps by which a model may normally lag. The class has no state of its own.
/// </remarks>
internal sealed class ModelComparison(WorkerContext context, Heartbeats heartbeats, ReplicaHistory history, WorkerPolicies policies)
{
    /// <summary>The number of swaps for which two workers may miss each other by chance.</summary>
    private const int UsualSwapsApart = 4;

    /// <summary>The steps of the smaller side, in multiples of a worker's slack, from which a swap replaces its model.</summary>
    private const int SlacksOfLongOutage = 4;

    public ClusterPace Pace => new(heartbeats.Liveness.LiveWorkers, policies.StepTime);

    /// <summary>Decides whether an exchange is an average or a state transfer, and in which direction.</summary>
    public ExchangeAction Decide(
        in ModelVersion own, Ledger ownLedger, in ModelInfo theirs, Ledger theirLedger, bool allowsLag = false, TimeSpan swap = default)
    {
        // A worker that has loaded weights keeps away from its peers on purpose.
        if (!allowsLag && own.Loads == theirs.Version.Loads && WereParted(ownLedger, theirLedger, Pace))
            return Reunion.Decide(ownLedger, theirLedger);

        var ownHistory = new ModelHistory(own, ownLedger, history.Grace);
        var peerHistory = new ModelHistory(theirs.Version, theirLedger, theirs.Grace);
        return Staleness.Decide(ownHistory, peerHistory, Pace with { Swap = swap }, context.Options, allowsLag);
    }

    /// <summary>Returns true if an outage has kept two models apart for so long that only one of them should go on.</summary>
    public bool WereParted(Ledger own, Ledger theirLedger, ClusterPace pace)
    {
        if (context.Options.Bootstrap == BootstrapSource.None || !Reunion.HaveDiverged(own, theirLedger, pace, context.Options))
            return false;
        if (history.IsSparse)
            return true;

        // Swaps over a slow link bring so much work at once that even neighbors with a fast one are far apart.
        double slowestSwapSeconds = context.Peers.Ids.Max(peer => context.Peers.Record(peer)?.SwapSeconds) ?? 0;
        if (slowestSwapSeconds == 0)
            return false;
        long stepsApart = Math.Min(own.StepsUnknownTo(theirLedger), theirLedger.StepsUnknownTo(own));

        // An average keeps the work of both sides, so it is better after a short outage, and on a link that flaps.
        if (stepsApart <= SlacksOfLongOutage * Staleness.SlackPerWorker(pace, context.Options))
            return false;
        return stepsApart * policies.StepTime.TotalSeconds > UsualSwapsApart * pace.Workers * slowestSwapSeconds;
    }

    /// <summary>Returns the outlier filter's context for a model that includes the models of <paramref name="peers"/>.</summary>
    public OutlierEvidence EvidenceFor(in ModelInfo theirs, params ReadOnlySpan<ulong> peers)
    {
        double ownClock = history.Version.Clock;
        long step = history.Step;
        double stepsApart = Math.Abs(theirs.Clock - ownClock);
        foreach (ulong peer in peers)
        {
            // The more peers a worker has, the more rarely it meets each one. But the others mix the two models in between,
            // so the steps since the last meeting are divided by the number of peers.
            long lastMetInStep = context.Peers.Record(peer)?.MetInStep ?? step;
            double unmixedSteps = (step - lastMetInStep) / Math.Max(1.0, context.Peers.Count);
            stepsApart = Math.Max(stepsApart, unmixedSteps);
        }

        double clockRatio = theirs.Clock / Math.Max(1, ownClock);
        return new OutlierEvidence(theirs.Sender, stepsApart, clockRatio, policies.HasJumped) { PeerHasJumped = theirs.HasJumped };
    }
}
