using Dpwa.Cluster.Membership;
using Dpwa.Cluster.Rendezvous;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Hosting;

/// <summary>Offers a worker's model to a relay that keeps the run, and to <c>dpwa pull</c>. Both fetch it themselves.</summary>
internal sealed class ModelSupply(MethodParts parts)
{
    /// <summary>The time for which the saver waits without progress. A relay may be restarting, or writing a large file.</summary>
    private static readonly TimeSpan MaxStall = TimeSpan.FromMinutes(1);

    private volatile FinalModel? _final;
    private volatile bool _isInterrupted;
    private TimeSpan? _progressedAt;

    public ModelOffer Offer
    {
        get
        {
            var offer = new ModelOffer(parts.Heartbeats.Id.Number, parts.Clock.Work);
            WorkerEntry self = parts.Heartbeats.View.Self;
            if (_final is not { } final || self.Stage is not (RunStage.Saver or RunStage.Resigned) || !self.HoldsModel)
                return parts.Replica.Newest is null || parts.Clock.Version.IsIncomplete ? default : offer;

            // The relay may have heard a few packets that this worker has missed, but the mean is better: it has the residuals.
            if (_isInterrupted)
                return offer with { Work = parts.Clock.SharedLedger(new()).KnownSteps, Revision = 1 };
            return offer with { Final = final.Id, Revision = 2 * self.Rank + (parts.Server.Returned is null ? 0 : 1) };
        }
    }

    public Manifest Describe()
    {
        ModelOffer offer = Offer;
        Snapshot? final = offer.IsMerged ? parts.Server.Returned ?? parts.Replica.Newest : null;
        RunDescription run = parts.Entry.Describe();
        RecordMessage counts = run.Record;
        if (offer.IsFinal && counts.Entries is [var (first, _), ..])
        {
            counts = counts with
            {
                Entries = [(first with { Announced = _final }, 0), .. counts.Entries.Skip(1)],
                Stop = parts.Heartbeats.View.Stop,
            };
        }

        return new(offer, final?.Sequence ?? 0, parts.Live.InfiniteTensor ?? "", parts.Replica.Layout, run with { Record = counts });
    }

    /// <summary>Tells the relay of a checkpoint now, because it reads a manifest only once in each of its intervals.</summary>
    public void SendWriter()
    {
        if (parts.Context.Peers.Relay is not { Keeps: true } relay)
            return;
        byte[] record = RecordFormat.Encode(new([], null, null) { Writer = parts.Heartbeats.View.Writer });
        parts.Context.RunInBackground(
            () => parts.Transport.GetAsync(relay.Record, new RawMessage(MessageType.WriterRequest, record), maxBody: 0).AsTask());
    }

    /// <summary>Sets the result of a merge, or null when the worker trains again. Unless it is final, others may continue.</summary>
    public void SetResult(FinalModel? final, bool isFinal = false)
    {
        _isInterrupted = !isFinal;
        _final = final;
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
    public bool IsAwaited(ModelOffer? saved, bool givesUp)
    {
        if (Offer is not { IsMerged: true } final || saved is not { } kept || !final.Supersedes(kept))
            return false;
        if (_progressedAt is null || parts.Server.Pinned.IsDownloading(Relay.Id))
            _progressedAt = parts.Context.Now;
        parts.Context.Log.Visible.Once("uploads")?.StaysForRelay();
        if (parts.Context.Now < _progressedAt + MaxStall && !givesUp)
            return true;
        parts.Context.Log.Visible.Once("not kept")?.RelayLacksFinalModel();
        return false;
    }
}
