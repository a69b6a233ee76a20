using Dpwa.Execution;
using Dpwa.Policies;
using Dpwa.Replication;

namespace Dpwa.Methods;

/// <summary>Counts a worker's steps, and decides which ones are local (<c>exchange_every</c>, <c>fetch_probability</c>).</summary>
internal sealed class LocalSteps(WorkerContext context, ReplicaLedgers ledgers, WorkerPolicies policies)
{
    /// <summary>true if the next step may exchange; false if it is local because of <c>exchange_every</c>.</summary>
    public bool ExchangesNext => (ledgers.Step + 1) % context.Options.ExchangeEvery == 0;

    /// <summary>Counts the start of a step. Returns true if the step exchanges; otherwise, false.</summary>
    public bool Begin()
    {
        bool isDue = ExchangesNext && !context.IsClosing;
        ledgers.BeginStep();
        policies.StepBegan(context.Now);
        double probability = context.Options.FetchProbability;
        if (!isDue)
            return false;
        return probability >= 1 || context.Peers.NextRandom() < probability;
    }
}
