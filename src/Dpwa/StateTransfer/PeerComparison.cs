using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;

namespace Dpwa.StateTransfer;

/// <summary>Collects the inputs about a peer's model for the <see cref="Reconciler"/> and the <see cref="OutlierFilter"/>.</summary>
/// <remarks>
/// Those know nothing about the cluster. This class gives them the number of live workers, the duration of steps and swaps, and the
/// time since two workers last met. It has no state of its own.
/// </remarks>
internal sealed class PeerComparison(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, WorkerPolicies policies)
{
    /// <summary>The situation of an exchange, without what is known about the links.</summary>
    public Situation Situation => new(context.Options, ledgers.Method, heartbeats.Liveness.LiveWorkers, policies.StepTime);

    /// <summary>The steps that this worker takes during a swap with its slowest peer; 0 before the first swap.</summary>
    public double StepsPerSwap
    {
        get
        {
            TimeSpan step = policies.StepTime;
            return step > TimeSpan.Zero ? context.Peers.SlowestSwap / step : 0;
        }
    }

    private Situation SituationOfSwap => Situation with { StepsPerTransfer = StepsPerSwap };

    /// <summary>Decides whether a swap or a pull is an average or a state transfer, and in which direction.</summary>
    public ExchangeAction Decide(in ModelVersion own, Ledger ownLedger, in ModelInfo theirs, Ledger theirLedger)
    {
        var ownHistory = new Contender(own, ownLedger) { Grace = ledgers.Grace };
        var peerHistory = new Contender(theirs.Version, theirLedger) { Grace = theirs.Grace };
        return Reconciler.Decide(ownHistory, peerHistory, SituationOfSwap);
    }

    /// <summary>Returns the plan for an action that has been agreed on.</summary>
    /// <remarks>
    /// Each of two concurrent averages gives away half of the steps that only this worker has, so its model keeps none of them.
    /// After an outage, that is too much work for a ledger that still lists it. Only the first average is then applied.
    /// </remarks>
    public ExchangePlan PlanOf(ExchangeAction action, Ledger own, Ledger theirs)
    {
        var plan = new ExchangePlan(action);
        if (action == ExchangeAction.Average && Reconciler.HasTrainedApart(own, theirs, SituationOfSwap))
            return plan with { SupersedesSwaps = true };
        return plan;
    }

    /// <summary>Returns the outlier filter's context for a peer's model.</summary>
    public OutlierEvidence EvidenceFor(in ModelInfo theirs)
    {
        // The more peers a worker has, the more rarely it meets each one. But the others mix the two models in between,
        // so the steps since the last meeting are divided by the number of peers.
        long step = ledgers.Step;
        long lastMetInStep = context.Peers.Record(theirs.Sender)?.MetInStep ?? step;
        double unmixedSteps = (step - lastMetInStep) / Math.Max(1.0, context.Peers.Count);

        // One packet evens out the clocks, but does not bring the steps of lost ones.
        double ownClock = ledgers.Version.Clock;
        double stepsApart = Math.Max(Math.Abs(theirs.Clock - ownClock) + ledgers.MissedClock, unmixedSteps);
        double clockRatio = theirs.Clock / Math.Max(1, ownClock);
        return new OutlierEvidence(theirs.Sender, stepsApart, clockRatio, policies.HasJumped) { PeerHasJumped = theirs.HasJumped };
    }
}
