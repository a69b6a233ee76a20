using Dpwa.Run.Policies;
using Dpwa.Run.Replicas;
using Dpwa.Transport.Rpc;

namespace Dpwa.Methods;

/// <summary>Counts a worker's steps, and decides which ones are local (<c>exchange_every</c>, <c>fetch_probability</c>).</summary>
internal sealed class LocalSteps(RpcEndpoint endpoint, ReplicaClock clock, WorkerPolicies policies)
{
    /// <summary>true if the next step may exchange; false if it is local because of <c>exchange_every</c>.</summary>
    public bool ExchangesNext => (clock.Round + 1) % endpoint.Options.ExchangeEvery == 0;

    /// <summary>Counts the start of a step. Returns true if the step exchanges; otherwise, false.</summary>
    public bool Begin()
    {
        bool isDue = ExchangesNext && !endpoint.IsClosing;
        clock.Step();
        policies.StepBegan(endpoint.Now);
        double probability = endpoint.Options.FetchProbability;
        return isDue && (probability >= 1 || endpoint.Peers.NextRandom() < probability);
    }
}
