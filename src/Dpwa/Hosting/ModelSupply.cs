using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Hosting;

/// <summary>Offers a worker's model to a relay that keeps the run, and to <c>dpwa pull</c>. Both fetch it themselves.</summary>
/// <remarks>
/// An <i>offer</i> is a short description of a model, from which the relay can tell whether it supersedes the one that it
/// keeps. During training, a worker offers its current model. After the merge, <see cref="EndedRun"/> sets the result, and
/// the saver offers the final model and stays until the relay has it or stalls. Requests read the offer concurrently with
/// the training thread.
/// </remarks>
internal sealed class ModelSupply(MethodParts parts)
{
    /// <summary>The time for which the saver waits without progress. A relay may be restarting, or writing a large file.</summary>
    private static readonly TimeSpan MaxStall = TimeSpan.FromMinutes(1);

    private volatile FinalModel? _final;
    private volatile bool _isInterrupted;
    private TimeSpan? _progressedAt;

    /// <summary>The model that this worker can give out now; <c>default</c> if it has none that is worth keeping.</summary>
    public ModelOffer Offer
    {
        get
        {
            var offer = new ModelOffer(parts.Heartbeats.Id.Number, parts.History.ContainedSteps);
            WorkerEntry self = parts.Heartbeats.View.Self;
            if (_final is { } final && self is { Stage: RunStage.Saver or RunStage.Resigned, HoldsModel: true })
                return OfferOfMean(offer, final, self.Rank);
            if (parts.Replica.Newest is null || parts.History.Version.IsIncomplete)
                return default;
            return offer;
        }
    }

    /// <summary>Returns the description of the <see cref="Offer"/>, which a relay reads before it downloads the model.</summary>
    public Manifest Describe()
    {
        ModelOffer offer = Offer;
        Snapshot? final = offer.IsMerged ? parts.Server.Returned ?? parts.Replica.Newest : null;
        RunDescription run = parts.Entry.Describe();
        MembershipMessage counts = run.Record;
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
    public void SendMainState()
    {
        if (parts.Context.Peers.Relay is not { Keeps: true } relay)
            return;
        byte[] record = MembershipFormat.Encode(new([], null, null) { MainState = parts.Heartbeats.View.MainState });
        parts.Context.RunInBackground(
            () => parts.Transport.GetAsync(relay.Record, new RawMessage(MessageType.MainStateRequest, record), maxBody: 0).AsTask());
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
        if (!parts.Context.Options.HasToken || !Offer.IsFinal)
            return;
        bool isOfferedAlready = parts.Server.Returned is not null || parts.Live.IsUnchanged();
        if (isOfferedAlready)
            return;

        using IncomingPayload? spare = parts.Replica.TryRent();
        if (spare is null || !parts.Live.TryCopyTo(spare))
        {
            parts.Context.Log.Visible.OffersMergedModel();
            return;
        }

        parts.History.CopyTo(spare.Memory);
        spare.Memory.Sequence = ulong.MaxValue;
        spare.Memory.IsAnchor = false;
        parts.Server.Returned = spare.Memory.Lease();
    }

    /// <summary>Returns true while the saver must stay, so that the relay can download the mean; otherwise, false.</summary>
    /// <param name="saved">The model that the relay has saved; null if no relay keeps the run.</param>
    /// <param name="givesUp">true to warn that the relay lacks the model, instead of waiting.</param>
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

    private ModelOffer OfferOfMean(ModelOffer offer, FinalModel final, int rank)
    {
        if (_isInterrupted)
            return offer with { ContainedSteps = parts.History.SharedLedger(new()).StepsOfInterruptedMean, Revision = 1 };

        // Each rank has two revisions: one for the mean, and a higher one for the weights from TakeLiveModel.
        int revision = 2 * rank;
        if (parts.Server.Returned is not null)
            revision++;
        return offer with { Final = final.Id, Revision = revision };
    }
}
