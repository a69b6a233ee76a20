using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.StateTransfer;

namespace Dpwa.Hosting;

/// <summary>Offers the result of a final merge to the relay that keeps the run. The saver stays until that has it, or stalls.</summary>
internal sealed class FinalOffer(
    WorkerContext context, Heartbeats heartbeats, Replica replica, LiveModel live, SnapshotServer server, RendezvousSessions? relays)
{
    /// <summary>The time for which the saver waits without progress. A relay may be restarting, or writing a large file.</summary>
    private static readonly TimeSpan MaxStall = TimeSpan.FromMinutes(1);

    /// <summary>The time after which the user is told why the worker has not exited yet, if no upload shows that.</summary>
    private static readonly TimeSpan LongUpload = TimeSpan.FromSeconds(15);

    /// <summary>The number of times that a saver can replace the final weights.</summary>
    private const int MaxChanges = 999;

    private volatile FinalModel? _final;
    private volatile int _changes;
    private volatile bool _isInterrupted;
    private TimeSpan? _progressedAt;
    private TimeSpan? _awaitedSince;
    private ProgressPace? _pace;
    private double _share;

    /// <summary>The description of the result; null if there is none, or it has been withdrawn.</summary>
    public FinalModel? Model => _final;

    /// <summary>The offer; null unless this worker has the result as the saver.</summary>
    public ModelOffer? Offer
    {
        get
        {
            WorkerEntry self = heartbeats.View.Self;
            bool isSaver = self.HoldsModel && self.Stage is RunStage.Saver or RunStage.Resigned;
            return isSaver && _final is { } final ? OfferOfMean(final, self.Rank) : null;
        }
    }

    /// <summary>Whether this worker offers a final model that a relay or <c>dpwa pull</c> may download.</summary>
    public bool IsForRelay => context.Options.HasToken && Offer is { IsFinal: true };

    /// <summary>The weights that are offered.</summary>
    public Snapshot? Weights => server.Returned ?? replica.Newest;

    /// <summary>The model that the relay has saved; null if no relay keeps the run.</summary>
    public ModelOffer? SavedByRelay => relays?.Saved;

    /// <summary>The time for which the saver has stayed only for the relay.</summary>
    public TimeSpan UploadTime { get; private set; }

    /// <summary>Called with the part of the model, from 0 to 1, whenever the relay has downloaded more of it.</summary>
    public Action<double>? Uploaded { get; set; }

    /// <summary>Sets the result of the merge. Unless it is final, other workers may continue from it.</summary>
    public void Set(FinalModel? final, bool isFinal)
    {
        _isInterrupted = !isFinal;
        _final = final;
        _progressedAt = null;
        _awaitedSince = null;
        _pace = null;
        _changes = 0;
        server.Returned = null;
    }

    /// <summary>Ends the offer, because the worker trains again.</summary>
    public void Withdraw() => Set(final: null, isFinal: false);

    /// <summary>Offers the live weights as the final model if they have changed, as when the program has loaded its best ones.</summary>
    /// <exception cref="InvalidOperationException">The program has converted or freed its tensors.</exception>
    public void TakeLiveModel()
    {
        if (!IsForRelay)
            return;
        bool isOfferedAlready = server.Returned is { } offered ? live.IsEqualTo(offered) : live.IsUnchanged();
        if (isOfferedAlready)
            return;

        using IncomingPayload? spare = _changes < MaxChanges ? replica.TryRent() : null;
        if (spare is null || !live.TryCopyTo(spare))
        {
            context.Log.OffersMergedModel();
            return;
        }

        // No snapshot of the training has such a sequence number, so a download that is under way cannot mix the two.
        replica.Ledgers.CopyTo(spare.Memory);
        spare.Memory.Sequence = ulong.MaxValue - (ulong)_changes;
        spare.Memory.IsAnchor = false;
        server.Returned = spare.Memory.Lease();
        _changes++;
        _progressedAt = null;
    }

    /// <summary>Returns true while the saver must stay, so that the relay can download the mean; otherwise, false.</summary>
    /// <param name="isOutOfTime">true to wait only for a relay that can be reached.</param>
    public bool IsAwaited(bool isOutOfTime)
    {
        if (Offer is not { } final || SavedByRelay is not { } kept || !final.Supersedes(kept))
            return false;
        if (_progressedAt is null || server.Pinned.IsDownloading(Relay.Id))
            _progressedAt = context.Now;
        _awaitedSince ??= context.Now;
        UploadTime = context.Now - _awaitedSince.Value;
        ShowProgress();
        bool givesUp = isOutOfTime && relays?.ReachableSince is null;
        if (context.Now < _progressedAt + MaxStall && !givesUp)
            return true;
        context.Log.Once("not kept")?.RelayLacksFinalModel();
        return false;
    }

    private void ShowProgress()
    {
        double bytes = replica.Layout.PayloadLength;
        double share = server.Pinned.OffsetOf(Relay.Id, Weights) / bytes;
        if (share == 0)
        {
            if (_pace is null && UploadTime > LongUpload)
                context.Log.Once("uploads")?.StaysForRelay();
            return;
        }

        if (share != _share)
            Uploaded?.Invoke(share);
        _share = share;
        _pace ??= new ProgressPace(context.Now, share);
        if (_pace.SecondsLeftIfDue(share, context.Now) is { } left)
            context.Log.UploadsToRelay(Math.Floor(100 * share), bytes / 1e6, left);
    }

    private ModelOffer OfferOfMean(FinalModel final, int rank)
    {
        var offer = new ModelOffer(heartbeats.Id.Number, replica.Ledgers.ContainedSteps);
        if (_isInterrupted)
            return offer with { ContainedSteps = replica.Ledgers.SharedLedger(new Ledger()).StepsOfInterruptedMean, Revision = 1 };

        // The weights of a saver that has taken over supersede all those of its predecessor.
        return offer with { Final = final.Id, Revision = rank * (MaxChanges + 1) + _changes };
    }
}
