using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Replication;

namespace Dpwa.Methods.OneWay;

/// <summary>Prepares the model of a one-way method for the final merge, or hands its residual over if the worker leaves.</summary>
internal sealed class OneWayEnd(
    WorkerContext context, Heartbeats heartbeats, Replica replica, LiveModel live, MethodRunner runner, BlockStaging staging,
    AnchorDownload download, AnchorReplacement replacement, PeerPresence presence, OneWayStreams streams, bool sharesAnchor)
{
    /// <summary>The time for which a worker that leaves sends its residual. Clouds give at least 30 seconds of notice.</summary>
    private static readonly TimeSpan TimeToHandOver = TimeSpan.FromSeconds(2);

    private TimeSpan _finishedAt;

    /// <inheritdoc cref="IPeerUpdates.IsSending"/>
    public bool IsSending => streams.Neighbors?.IsSending(_finishedAt) is true;

    /// <summary>Prepares the last model.</summary>
    /// <param name="stepsToMix">The steps in which the workers publish as many values as the model has.</param>
    public LastModel? TryFinish(int stepsToMix)
    {
        if (!TrySettleAnchor())
            return LastModel.NotFinite;

        // A change since the last step is a constraint or a mask, which the peers' updates would violate.
        live.AwaitDevice();
        bool isConstrained = HasChangedSinceLastStep();
        if (!TryOverwriteAnchorWithWeights(isConstrained, stepsToMix))
            return LastModel.NotFinite;

        runner.IsConnecting = false;
        runner.SendLedger();
        replacement.HasUnsent = false;
        _finishedAt = context.Now;
        if (isConstrained)
            Freeze();

        // Even with a frozen model, this worker must go on forwarding.
        return LastModel.KeepsGossiping;
    }

    public async Task HandOverAsync()
    {
        if (runner.Residual is null)
            return;
        if (streams.Neighbors is not { Sources: > 0 } neighbors || !runner.HasAnchor)
        {
            context.Log.CannotHandOver("it no longer exchanges updates with a peer");
            return;
        }

        replica.Ledgers.ReleaseBacklog();
        bool hasFitted = runner.PublishResidual(neighbors.Budget(TimeToHandOver), PeerPresence.StepsToMix);
        TimeSpan sentAt = context.Now;
        while (neighbors.IsSending(sentAt) && context.Now < sentAt + 2 * TimeToHandOver)
            await context.PauseAsync(EndProtocol.ShortPause).ConfigureAwait(false);

        // A stream that breaks drops its queue, so an empty queue alone proves nothing.
        if (neighbors.Sources == 0)
            context.Log.CannotHandOver("it has lost its connection");
        else if (!hasFitted || neighbors.IsSending(sentAt))
            context.Log.CannotHandOver("a link is too slow");
        else
            heartbeats.Publish(static self => self with { Resets = self.Resets - 1 });
    }

    /// <summary>Makes the anchor an ordinary snapshot for the final merge.</summary>
    public void Freeze()
    {
        using Snapshot? anchor = runner.Release();
        if (anchor is not null)
            replica.FreezeAnchor(anchor);
    }

    /// <summary>Ends all that could still replace the anchor: a download and a load. Returns false if there is no anchor then.</summary>
    private bool TrySettleAnchor()
    {
        download.HasTrainingEnded = true;
        download.Cancel();
        staging.TakeDevice();
        streams.Open();
        replacement.TakeLoad();
        replacement.TakeReplacement();
        if (runner.HasAnchor)
            return true;
        return replacement.TryCreate();
    }

    /// <summary>Samples the weights, and returns true if the program has changed them after the last step.</summary>
    private bool HasChangedSinceLastStep()
    {
        // If the last step has not been read from the device, the samples would show that step's own change.
        if (live.Queue is { HasSkippedStep: true })
            return false;
        return staging.Sample() > 0;
    }

    /// <summary>
    /// Sets the anchor to the last live model, and keeps their difference as the residual. Returns false if the model is not finite
    /// and cannot be restored.
    /// </summary>
    private bool TryOverwriteAnchorWithWeights(bool isConstrained, int stepsToMix)
    {
        live.Queue?.Discard();
        if (runner.HasFoundNotFinite && live.Recovers)
            runner.ResetAll();
        replica.Ledgers.JoinLedgers(streams.IsModelIncomplete);
        runner.Residual = NewResidual(isConstrained, stepsToMix);

        // The first call makes room for the residual, and the second for those of the peers.
        runner.Trim();
        staging.Finish(takesChanges: !isConstrained);
        runner.Trim();
        return !runner.HasFoundNotFinite || live.Recovers;
    }

    /// <summary>Creates an empty residual for the final merge; null if there is no shared anchor, or no peer.</summary>
    private Residual? NewResidual(bool isConstrained, int stepsToMix)
    {
        if (!sharesAnchor || context.Peers.Count == 0)
            return null;
        bool wasAlone = presence.WasAlone;
        ReplicaLedgers ledgers = replica.Ledgers;
        return new Residual(replica.Layout)
        {
            IsPrivate = isConstrained || (wasAlone && presence.IsAnchorPrivate),
            HasStaleAnchor = wasAlone,
            OldGaps = context.Options.Policies.KeepOldGaps ? ledgers.LastingGaps.Before(ledgers.Step - stepsToMix) : null,
            UsualRate = streams.Neighbors?.UsualRate() ?? 0,
        };
    }
}
