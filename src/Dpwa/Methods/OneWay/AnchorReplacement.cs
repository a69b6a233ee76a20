using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Policies;
using Dpwa.Replication;

namespace Dpwa.Methods.OneWay;

/// <summary>Gives a worker a new anchor: at its first step, when the program has loaded weights, and when a download has ended.</summary>
/// <remarks>Only the training thread calls this class, because a new anchor must match the live model.</remarks>
internal sealed class AnchorReplacement(
    WorkerContext context, Heartbeats heartbeats, Replica replica, LiveModel live, WorkerPolicies policies, MethodRunner runner,
    BlockStaging staging, AnchorDownload download, CopyDecision copies, PeerPresence presence, OneWayStreams streams)
{
    /// <summary>The squared ratio to the step before beyond which loaded weights are not the same as before.</summary>
    private const double LoadThreshold = 5 * 5;

    /// <summary>Whether unsent updates have been given up before, as for a download that has then failed.</summary>
    private bool _hasLostUnsent;

    /// <summary>Whether the program has reported a load that has not been checked yet.</summary>
    public bool MayBeLoaded { get; set; }

    /// <summary>Whether this worker has taken a step since its anchor was created or replaced.</summary>
    public bool HasUnsent { get; set; }

    /// <summary>Restores a model that is not finite from the anchor. Returns false if that is turned off.</summary>
    public bool Recover()
    {
        bool recovers = live.Recovers;
        if (recovers)
        {
            runner.ResetAll();
            staging.Update();
            replica.Ledgers.MarkReplaced();
        }

        runner.HasFoundNotFinite = false;
        live.LostStep(isRestored: recovers);
        return recovers;
    }

    /// <summary>
    /// Does at once what the visits would do with values that are not finite. A parameter restores the whole model, and any other tensor
    /// only itself. Returns true in the first case.
    /// </summary>
    /// <exception cref="InvalidOperationException">There are such values, and the anchor is being downloaded.</exception>
    public bool RecoverIfNotFinite()
    {
        HashSet<int> tensors = live.FindNotFinite();
        if (tensors.Count == 0)
            return false;

        live.StopDevice();
        if (!runner.HasAnchor)
        {
            throw new InvalidOperationException(
                "Cannot save the model: it contains a NaN or an infinity, and this worker is still downloading a peer's model to "
                    + "replace it. Keep the last checkpoint, and save again later.");
        }

        TakeReplacement();
        if (tensors.Any(tensor => replica.Layout.Tensors[tensor].Role == TensorRole.Parameter))
            return Recover();

        for (int block = 0; block < runner.Blocks.Length; block++)
        {
            if (tensors.Contains(runner.Blocks[block].Index))
                runner.Reset(block);
        }

        staging.Update();
        return false;
    }

    /// <inheritdoc cref="IMethod.TryUndoChanges"/>
    public bool TryUndoChanges()
    {
        live.AwaitDevice();
        if (!runner.HasAnchor)
            return false;

        // A change like that of a step is a constraint, or a step that a device has not reported yet.
        double usualStep = live.Samples.LastStepSquaredNorm;
        if (staging.Sample() <= LoadThreshold * usualStep)
            return true;

        MayBeLoaded = false;
        live.StopDevice();
        runner.ResetAll();
        staging.Update();
        replica.Ledgers.DropUnsent();
        LoseUnsent();
        return true;
    }

    public bool TryCreate()
    {
        Snapshot? anchor = live.TryPublishAnchor(out bool isFinite);
        download.IsModelLost = !isFinite && live.Recovers && context.Options.Bootstrap != BootstrapSource.None;
        if (anchor is null)
            return false;
        LoseUnsent();
        runner.Begin(anchor);
        staging.Update();
        return true;
    }

    /// <summary>Makes weights that the program has loaded the anchor, unless they are those that the model had anyway.</summary>
    public void TakeLoad()
    {
        if (!MayBeLoaded)
            return;
        MayBeLoaded = false;
        live.AwaitDevice();
        if (!CheckLoadedWeights())
            return;

        download.Cancel();
        presence.AnchorLoaded();
        HasUnsent = false;
        replica.Ledgers.Load();
        policies.Loaded(replica.Ledgers.Step);
        runner.Release()?.Dispose();
        TryCreate();
    }

    /// <summary>
    /// Gives the live model the ledger of an anchor that has just been copied. Its blocks are already marked for a reset.
    /// </summary>
    public void TakeReplacement()
    {
        if (!download.TakeReplaced())
            return;
        replica.Ledgers.Synced(isReplaced: true);
        bool hasTrained = HasUnsent || _hasLostUnsent;
        if (hasTrained && replica.Ledgers.Step > PeerPresence.MaxOutageSteps)
            copies.StepsOfLastCopy = replica.Ledgers.ContainedSteps;
        streams.ResetMissedShare();
        presence.AnchorCopied();
        LoseUnsent();
    }

    /// <summary>Compares loaded weights with the anchor. Returns true if they must replace it.</summary>
    private bool CheckLoadedWeights()
    {
        double usualStep = live.Samples.LastStepSquaredNorm;
        if (!runner.HasAnchor)
            return true;

        // If a download has ended since the last step, the load wins over the copied model.
        bool wasReplaced = download.TakeReplaced();
        if (wasReplaced)
            return true;

        double step = staging.Sample();
        double distance = staging.Measure();
        if (!double.IsFinite(distance))
        {
            // Weights that are not finite cannot be an anchor, so they are restored from the old one.
            runner.HasFoundNotFinite = true;
            return false;
        }

        bool isLikeStep = step <= LoadThreshold * usualStep;
        if (!isLikeStep)
            return true;
        return distance != 0 && !replica.IsSmallChange(distance);
    }

    /// <summary>Tells the peers, for the summary, that a new anchor has ended the updates that were still to be sent.</summary>
    private void LoseUnsent()
    {
        replica.Ledgers.ForgetUnsent();
        if (HasUnsent)
            heartbeats.Publish(static self => self with { Resets = self.Resets + 1 });
        _hasLostUnsent |= HasUnsent;
        HasUnsent = false;
    }
}
