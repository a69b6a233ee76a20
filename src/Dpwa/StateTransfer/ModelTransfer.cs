using Dpwa.Membership;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.StateTransfer;

/// <summary>
/// Downloads and commits a peer's whole model: for a late join, for a stale model, and in the final merge. The model passes
/// through <see cref="Replica.Commit"/> like any exchange, and reaches the live model with the next sync.
/// </summary>
internal sealed class ModelTransfer(
    RpcEndpoint endpoint, Heartbeats heartbeats, Replica replica, ReplicaClock clock, WorkerPolicies policies, ModelComparison comparison)
{
    /// <summary>Downloads a peer's model. The caller disposes the result.</summary>
    public ValueTask<DownloadedModel> DownloadAsync(PeerRecord peer, DownloadRequest request) =>
        new Download(endpoint, heartbeats, replica, policies.FixedBudget, peer, request).RunAsync();

    /// <summary>
    /// Returns true if the link to a peer is so slow that a similar model should be sent as differences; otherwise, false.
    /// </summary>
    public bool PrefersDifferencesFrom(PeerRecord peer) =>
        policies.PrefersDifferencesInMerge(peer.Speed) && DifferenceTransfer.Supports(replica.Layout) && !SharesMemoryWith(peer);

    /// <summary>Returns true if a peer's model is read through shared memory; otherwise, false.</summary>
    public bool SharesMemoryWith(PeerRecord peer) => endpoint.Connections.Find(peer, isForExchange: false) is { Memory: not null };

    /// <summary>Replaces the shared state with a model that has arrived, unless it is an outlier or has been overtaken.</summary>
    public CommitResult Adopt(DownloadedModel model)
    {
        Encounter encounter = comparison.EncounterWith(model.Header, model.Header.Sender);
        CommitResult result = Commit(model, new(ExchangeAction.Adopt, model.Body!.Range), encounter);
        if (result.IsApplied)
            clock.Grace = model.WorkMeanwhile;
        return result;
    }

    /// <summary>Combines the shared state with a model that has arrived.</summary>
    public CommitResult Commit(DownloadedModel model, in ExchangePlan plan, in Encounter encounter)
    {
        using Snapshot? own = replica.LeaseNewest();
        return replica.Commit(plan, model.Body!, model.Header, model.Ledger, own, encounter);
    }
}
