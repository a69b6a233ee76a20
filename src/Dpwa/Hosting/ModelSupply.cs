using Dpwa.Cluster.Membership;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;

namespace Dpwa.Hosting;

/// <summary>Offers a worker's model to a relay that keeps the run, and to <c>dpwa pull</c>. Both fetch it themselves.</summary>
internal sealed class ModelSupply(MethodParts parts)
{
    /// <summary>The time for which the saver waits without progress. A relay may be restarting, or writing a large file.</summary>
    private static readonly TimeSpan MaxStall = TimeSpan.FromMinutes(1);

    private volatile MergeResult? _result;
    private TimeSpan? _progressedAt;

    public ModelOffer Offer
    {
        get
        {
            var offer = new ModelOffer(parts.Heartbeats.Id.Number, parts.Clock.Work);
            if (_result is not { Saves: true, HasFinalModel: true })
                return parts.Replica.Newest is null || parts.Clock.Version.IsIncomplete ? default : offer;
            WorkerEntry self = parts.Heartbeats.View.Self;
            return offer with { Seal = self.Seal, Revision = 2 * self.Rank + (parts.Server.Returned is null ? 0 : 1) };
        }
    }

    public Manifest Describe()
    {
        ModelOffer offer = Offer;
        Snapshot? final = offer.IsFinal ? parts.Server.Returned ?? parts.Replica.Newest : null;
        return new(
            offer, parts.Heartbeats.Stamp, final?.Sequence ?? 0, parts.Schedules.State, parts.Live.InfiniteTensor ?? "",
            parts.Replica.Layout, parts.Heartbeats.Counts());
    }

    /// <summary>Sets the result of a run that has ended for good, or null when the worker trains again.</summary>
    public void SetResult(MergeResult? result)
    {
        _result = result;
        _progressedAt = null;
        parts.Server.Returned = null;
    }

    /// <summary>Offers the live weights as the final model, because a trainer may have loaded its best checkpoint.</summary>
    public void TakeLiveModel()
    {
        if (!parts.Context.Options.HasToken || !Offer.IsFinal || parts.Server.Returned is not null || parts.Live.IsUnchanged())
            return;
        using IncomingPayload? spare = parts.Replica.TryRent();
        if (spare is null || !parts.Live.TryCopyTo(spare))
        {
            parts.Context.Log.Visible.OffersMergedModel();
            return;
        }

        parts.Clock.Stamp(spare.Memory);
        spare.Memory.Sequence = ulong.MaxValue;
        spare.Memory.IsAnchor = false;
        parts.Server.Returned = spare.Memory.Lease();
    }

    /// <summary>Returns true while a saver must stay for a relay whose saved model is given; otherwise, false.</summary>
    public bool IsAwaited(ModelOffer? saved)
    {
        if (Offer is not { IsFinal: true } final || saved is not { } kept || !final.Supersedes(kept))
            return false;
        if (_progressedAt is null || parts.Server.Pinned.IsDownloading(Relay.Id))
            _progressedAt = parts.Context.Now;
        parts.Context.Log.Visible.Once("uploads")?.StaysForRelay();
        if (parts.Context.Now < _progressedAt + MaxStall)
            return true;
        parts.Context.Log.Visible.Once("not kept")?.RelayLacksFinalModel();
        return false;
    }
}
