using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Transport;

namespace Dpwa.StateTransfer;

/// <summary>
/// Downloads and commits a peer's whole model: for a late join, for a stale model, and in the final merge. The model passes
/// through <see cref="Replica.Commit"/> like any exchange, and reaches the live model with the next sync.
/// </summary>
internal sealed class SnapshotDownload(
    WorkerContext context, ITransport transport, Heartbeats heartbeats, Replica replica, ReplicaLedgers ledgers, PeerComparison comparison,
    PieceHashes hashes)
{
    /// <summary>The size of each fragment in bytes in tests, whose models are tiny; otherwise, null.</summary>
    public uint? FixedFragment { get; set; }

    /// <summary>Downloads a peer's model. The caller disposes the result.</summary>
    public ValueTask<DownloadedModel> DownloadAsync(PeerRecord peer, DownloadRequest request) =>
        new Download(context, transport, heartbeats, replica, hashes.Initial, FixedFragment, peer, request).RunAsync();

    /// <summary>Downloads a peer's model, and makes it the shared state. Returns its description, or the failure.</summary>
    public async ValueTask<Response<ModelInfo>> CopyAsync(PeerRecord peer, DownloadRequest request)
    {
        using DownloadedModel model = await DownloadAsync(peer, request).ConfigureAwait(false);
        return Adopt(model);
    }

    /// <summary>Replaces the shared state with a downloaded model, unless it is an outlier or has been overtaken.</summary>
    public Response<ModelInfo> Adopt(DownloadedModel model)
    {
        ModelInfo source = model.Info;
        if (model.Body is null)
            return new(model.Failure);
        if (source.Step > CheckpointState.MaxStep)
            return Failed(FailureKind.BadState, $"has the invalid step count {source.Step:N0}");
        CommitResult result = Commit(model, new(ExchangeAction.Adopt), comparison.EvidenceFor(source));
        if (!result.IsApplied)
            return Failed(FailureKind.NothingNewer, "is not newer");
        hashes.Initial = [.. model.Hashes.Select(hash => hash.Initial)];
        ledgers.Grace = model.StepsMeanwhile;
        return new(default, source);

        Response<ModelInfo> Failed(FailureKind kind, string what) =>
            new(new(kind, $"the model of {context.Describe(source.Sender)} {what}"));
    }

    /// <summary>Combines the shared state with a model that has arrived.</summary>
    public CommitResult Commit(DownloadedModel model, in ExchangePlan plan, in OutlierEvidence evidence)
    {
        using Snapshot? own = replica.LeaseNewest();
        return replica.Commit(plan, model.Body!, model.Info, model.Ledger, own, evidence);
    }
}
