using Dpwa.Cluster.Membership;
using Dpwa.Execution;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;

namespace Dpwa.Run.StateTransfer;

/// <summary>Collects the inputs about a peer's model for <see cref="Staleness"/> and the <see cref="OutlierFilter"/>.</summary>
internal sealed class ModelComparison(WorkerContext context, Heartbeats heartbeats, ReplicaClock clock, WorkerPolicies policies)
{
    /// <summary>The number of swaps for which two workers may miss each other by chance.</summary>
    private const int UsualSwapsApart = 4;

    /// <summary>The steps of the smaller side, in multiples of a worker's slack, from which a swap replaces its model.</summary>
    private const int SlacksOfLongOutage = 4;

    public ClusterPace Pace => new(heartbeats.Liveness.LiveWorkers, policies.StepTime);

    /// <summary>Decides whether an exchange is an average or a state transfer, and in which direction.</summary>
    public ExchangeAction Decide(
        in ModelVersion own, Ledger ownLedger, in ModelInfo theirs, Ledger theirLedger, bool allowsLag = false)
    {
        // A worker that has loaded weights keeps away from its peers on purpose.
        if (!allowsLag && own.Loads == theirs.Version.Loads && WereParted(ownLedger, theirLedger))
            return Reunion.Decide(ownLedger, theirLedger);
        return Staleness.Decide(
            new(own, ownLedger, clock.Grace), new(theirs.Version, theirLedger, theirs.Grace), Pace, context.Options, allowsLag);
    }

    /// <summary>Returns true if an outage has kept two models apart for so long that only one of them should go on.</summary>
    public bool WereParted(Ledger own, Ledger theirLedger)
    {
        if (context.Options.Bootstrap == BootstrapSource.None || !Reunion.HaveDiverged(own, theirLedger, Pace, context.Options))
            return false;
        if (clock.IsSparse)
            return true;

        // Swaps over a slow link bring so much work at once that even neighbors with a fast one are far apart.
        double swap = context.Peers.Ids.Max(peer => context.Peers.Record(peer)?.SwapSeconds) ?? 0;
        if (swap == 0)
            return false;
        long apart = Math.Min(own.WorkUnknownTo(theirLedger), theirLedger.WorkUnknownTo(own));

        // An average keeps the work of both sides, so it is better after a short outage, and on a link that flaps.
        if (apart <= SlacksOfLongOutage * Staleness.SlackPerWorker(Pace, context.Options))
            return false;
        return apart * policies.StepTime.TotalSeconds > UsualSwapsApart * Pace.Workers * swap;
    }

    /// <summary>Returns the outlier filter's context for a model that includes the models of <paramref name="peers"/>.</summary>
    public OutlierEvidence EvidenceFor(in ModelInfo theirs, params ReadOnlySpan<ulong> peers)
    {
        // Divide by the number of peers: a worker meets each one only that often, and other peers mix their models in
        // between.
        double own = clock.Version.Clock;
        long step = clock.Step;
        double apart = Math.Abs(theirs.Clock - own);
        foreach (ulong peer in peers)
            apart = Math.Max(apart, (step - (context.Peers.Record(peer)?.MetInStep ?? step)) / Math.Max(1.0, context.Peers.Count));
        return new(theirs.Sender, apart, theirs.Clock / Math.Max(1, own), policies.HasJumped) { PeerHasJumped = theirs.HasJumped };
    }
}
