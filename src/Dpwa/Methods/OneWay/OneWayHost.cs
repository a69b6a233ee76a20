using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Join;
using Dpwa.Monitoring;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Runs a <see cref="OneWayMethod"/> as a worker's method, from its first step to the final merge.</summary>
/// <remarks>
/// This class is the training thread's side. It opens the streams, shares each step's progress, and gives the worker a new anchor
/// when the program loads weights or a download has ended. <see cref="MethodRunner"/> owns the anchor and calls the method, and
/// <see cref="PacketReceiver"/> handles the peers' packets.
/// </remarks>
internal sealed class OneWayHost : IMethod
{
    /// <summary>The share of missed broadcasts beyond which a worker counts as a slow receiver.</summary>
    private const double MaxMissedShare = 0.5;

    /// <summary>The squared ratio to the step before beyond which loaded weights are not the same as before.</summary>
    private const double LoadThreshold = 5 * 5;

    /// <summary>The time for which a worker that leaves sends its residual. Clouds give at least 30 seconds of notice.</summary>
    private static readonly TimeSpan TimeToHandOver = TimeSpan.FromSeconds(2);

    private readonly MethodParts _parts;
    private readonly bool _sharesAnchor;
    private readonly MethodRunner _runner;
    private readonly BlockStaging _staging;
    private readonly AnchorDownload _download;
    private readonly CopyDecision _copies;
    private readonly PeerPresence _presence;
    private readonly PacketReceiver _receiver;

    /// <summary>null unless the method is sparse gossip.</summary>
    private readonly FastLinkAdvice? _advice;

    /// <summary>The streams of the current run; null before its first step, and after its end.</summary>
    private volatile IStreams? _streams;

    private StepKind _step;

    /// <summary>Whether the program has reported a load that has not been checked yet.</summary>
    private bool _mayBeLoaded;

    /// <summary>Whether this worker has taken a step since its anchor was created or replaced.</summary>
    private bool _hasUnsent;

    private TimeSpan _finishedAt;

    /// <param name="parts">The parts of the worker.</param>
    /// <param name="method">The method.</param>
    /// <param name="sharesAnchor">
    /// true if all workers have nearly the same anchor. The final merge then needs only their residuals, and a copy can come from several.
    /// </param>
    public OneWayHost(MethodParts parts, OneWayMethod method, bool sharesAnchor = false)
    {
        _parts = parts;
        Name = method.Name;
        _sharesAnchor = sharesAnchor;
        _runner = new(parts, method, sharesAnchor);
        parts.History.IsSparse = sharesAnchor;
        _staging = new(parts, _runner);
        _advice = sharesAnchor ? new FastLinkAdvice(parts.Context, parts.Heartbeats, parts.Policies) : null;

        var start = new MissedStart(parts);
        _download = new(parts, _runner, start, sharesAnchor);
        _copies = new(parts, start, sharesAnchor);
        _presence = new(parts, _runner, sharesAnchor);
        _receiver = new(parts, _runner, _download, _copies, start, _presence)
        {
            RequiresCommonModel = method.RequiresCommonModel,
            NeighborsInTraining = () => _download.HasTrainingEnded ? null : _streams?.Neighbors,
        };

        // After a resume, the peers may take several steps to connect.
        if (parts.History.Step > 1 && parts.Context.Peers.Count > 0)
            _presence.ExpectPeers();
    }

    /// <summary>The kind of the step that has begun and not ended yet.</summary>
    private enum StepKind
    {
        None,
        Local,
        Exchanging,
    }

    public string Name { get; }

    public bool IsSending => _streams?.Neighbors.IsSending(_finishedAt) is true;

    public Residual? Residual => _runner.Residual;

    /// <remarks>A residual fades while the workers publish a third of the weights, which takes a sixth of the time for a copy.</remarks>
    public int UnsentSteps
    {
        get
        {
            double onFastLink = Math.Max(Staleness.FewSteps, _runner.StepsPerVisit) * _parts.Context.Options.ExchangeEvery;
            return (int)Math.Max(onFastLink, _copies.StepsPerCopy / 6);
        }
    }

    private double MissedShare => _streams?.MissedShare ?? 0;

    /// <summary>The ledger of a shared anchor tells exactly what that lacks, so only other methods need this estimate.</summary>
    private bool IsIncomplete => !_sharesAnchor && MissedShare > MaxMissedShare;

    /// <summary>Takes over the model's device, and opens the streams of this run. Does nothing while they are open.</summary>
    public void Open()
    {
        _staging.TakeDevice();
        if (_streams is not null || _parts.Context.IsClosing)
            return;
        IStreams streams = _parts.CreateStreams(new(Name, _receiver.Receive, Opened: RepeatLastLedger, _parts.Contacts));
        _runner.Connect(streams.Neighbors);
        _presence.BeginConnecting();
        _streams = streams;
        streams.Start();
    }

    public void BeginStep(double loss)
    {
        Open();
        _download.HasTrainingEnded = false;
        _runner.Residual = null;
        if (_download.IsAnchorMissing)
            TryCreateAnchor();
        bool exchanges = _parts.Steps.Begin();
        if (exchanges && _runner.HasAnchor)
            _runner.Step();
        _step = exchanges ? StepKind.Exchanging : StepKind.Local;
    }

    public ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        _runner.ThrowIfFailed();
        bool isRestored = Share();
        _parts.Decisions.StagesAsynchronously = _parts.Live.Queue is { IsRunning: true };
        _parts.Decisions.Stepped();
        if (_streams is { } streams)
            _advice?.Stepped(streams.Neighbors);
        bool isAlone = _runner.Workers == 1 && _step == StepKind.Exchanging;
        _step = StepKind.None;
        UpdateResult quiet = isAlone ? StepResults.Nothing(UpdateOutcome.NoPeer, "no peer is connected") : StepResults.Nothing();
        return new(_parts.Results.Take(quiet) with { ModelWasReplaced = isRestored });
    }

    public LateJoin BeginJoin()
    {
        Open();
        return _parts.NewLateJoin(_download.CopyAsync, _receiver.RequiresCommonModel ? _copies.CatchesUpWith : null);
    }

    public void TakeJoinedModel()
    {
        _parts.Live.AwaitDevice();
        TakeReplacement();
        _staging.Update();
    }

    public void WeightsLoaded() => _mayBeLoaded = true;

    public LastModel? TryFinish()
    {
        if (!TrySettleAnchor())
            return LastModel.NotFinite;

        // A change since the last step is a constraint or a mask, which the peers' updates would violate.
        _parts.Live.AwaitDevice();
        bool isConstrained = HasChangedSinceLastStep();
        if (!TryOverwriteAnchorWithWeights(isConstrained))
            return LastModel.NotFinite;

        _runner.IsConnecting = false;
        _runner.SendLedger();
        _hasUnsent = false;
        _finishedAt = _parts.Context.Now;
        if (isConstrained)
            Freeze();

        // Even with a frozen model, this worker must go on forwarding.
        return LastModel.KeepsGossiping;
    }

    public async Task HandOverAsync()
    {
        WorkerContext context = _parts.Context;
        if (Residual is null)
            return;
        if (_streams?.Neighbors is not { Sources: > 0 } neighbors || !_runner.HasAnchor)
        {
            context.Log.Visible.CannotHandOver("it no longer exchanges updates with a peer");
            return;
        }

        bool hasFitted = _runner.PublishResidual(neighbors.Budget(TimeToHandOver), PeerPresence.StepsToMix);
        TimeSpan sentAt = context.Now;
        while (neighbors.IsSending(sentAt) && context.Now < sentAt + 2 * TimeToHandOver)
            await context.PauseAsync(RunEnd.ShortPause).ConfigureAwait(false);

        // A stream that breaks drops its queue, so an empty queue alone proves nothing.
        if (neighbors.Sources == 0)
            context.Log.Visible.CannotHandOver("it has lost its connection");
        else if (!hasFitted || neighbors.IsSending(sentAt))
            context.Log.Visible.CannotHandOver("a link is too slow");
        else
            _parts.Heartbeats.Publish(static self => self with { Resets = self.Resets - 1 });
    }

    public void StopUpdates()
    {
        Close();
        Freeze();
    }

    public ValueTask AnswerAsync(ICall call)
    {
        if (call.Message.Type != MessageType.StreamRequest)
            return MethodMismatch.RefuseAsync(call, Name);
        if (_streams is not { } streams)
            return call.RefuseAsync(RefusalReason.Busy);
        return streams.AnswerAsync(call);
    }

    public WorkerDecisions Describe(WorkerDecisions decisions) => decisions with
    {
        Method = Name,
        IsNonIid = false,
        WaitsForExchanges = false,
        StepsPerVisit = _runner.StepsPerVisit,
        SendRate = _runner.SendRate,
        MissedShare = MissedShare,
    };

    public void Close()
    {
        Interlocked.Exchange(ref _streams, null)?.Close();
        _download.Cancel();
        _runner.Connect(null);
        _runner.OutageSteps = 0;
    }

    public void Dispose() => _runner.Release()?.Dispose();

    /// <summary>Applies the peers' updates, and visits the blocks that are due. Returns true if the model has been restored.</summary>
    private bool Share()
    {
        if (_streams is null)
            return false;
        TakeLoad();
        if (!_runner.HasAnchor)
            return false;
        TakeReplacement();
        CountStep();
        bool isFinite = _staging.Step();
        if (!isFinite)
            return Recover();
        _parts.Live.Stepped();
        return false;
    }

    /// <summary>Updates the ledger, and the measures of how much of this model the peers have.</summary>
    private void CountStep()
    {
        _parts.History.JoinLedgers(IsIncomplete);
        if (_step != StepKind.None)
        {
            _parts.History.DiscountOwnStep(_runner.Workers);
            _hasUnsent = true;
        }

        _presence.Stepped(_streams?.Neighbors);

        // While the worker is alone, its anchor takes each step's progress at once, so no packet will ever carry it.
        if (_runner.IsAlone)
            _parts.History.ForgetUnsent();
        if (MissedShare > MaxMissedShare)
            _parts.Context.Log.Visible.Once("missed messages")?.MissesMessages();
    }

    /// <summary>Restores a model that is not finite from the anchor. Returns false if that is turned off.</summary>
    private bool Recover()
    {
        bool recovers = _parts.Live.Recovers;
        if (recovers)
        {
            _runner.ResetAll();
            _staging.Update();
        }

        _runner.HasFoundNotFinite = false;
        _parts.Live.LostStep(isRestored: recovers);
        return recovers;
    }

    private bool TryCreateAnchor()
    {
        Snapshot? anchor = _parts.Live.TryPublishAnchor(out bool isFinite);
        _download.IsModelLost = !isFinite && _parts.Live.Recovers && _parts.Context.Options.Bootstrap != BootstrapSource.None;
        if (anchor is null)
            return false;
        LoseUnsent();
        _runner.Begin(anchor);
        _staging.Update();
        return true;
    }

    /// <summary>Makes weights that the program has loaded the anchor, unless they are those that the model had anyway.</summary>
    private void TakeLoad()
    {
        if (!_mayBeLoaded)
            return;
        _mayBeLoaded = false;
        _parts.Live.AwaitDevice();
        if (!CheckLoadedWeights())
            return;

        _download.Cancel();
        _presence.AnchorLoaded();
        _hasUnsent = false;
        _parts.History.Load();
        _parts.Policies.Loaded(_parts.History.Step);
        _runner.Release()?.Dispose();
        TryCreateAnchor();
    }

    /// <summary>Compares loaded weights with the anchor. Returns true if they must replace it.</summary>
    private bool CheckLoadedWeights()
    {
        double usualStep = _parts.Live.Samples.LastStepSquaredNorm;
        if (!_runner.HasAnchor)
            return true;

        // If a download has ended since the last step, the load wins over the copied model.
        bool wasReplaced = _download.TakeReplaced();
        if (wasReplaced)
            return true;

        double step = _staging.Sample();
        double distance = _staging.Measure();
        if (!double.IsFinite(distance))
        {
            // Weights that are not finite cannot be an anchor, so they are restored from the old one.
            _runner.HasFoundNotFinite = true;
            return false;
        }

        bool isLikeStep = step <= LoadThreshold * usualStep;
        if (!isLikeStep)
            return true;
        return distance != 0 && !_parts.Replica.IsSmallChange(distance);
    }

    /// <summary>
    /// Gives the live model the ledger of an anchor that has just been copied. Its blocks are already marked for a reset.
    /// </summary>
    private void TakeReplacement()
    {
        if (!_download.TakeReplaced())
            return;
        _parts.History.Synced(isReplaced: true);
        if (_hasUnsent && _parts.History.Step > PeerPresence.MaxOutageSteps)
            _copies.Copied();
        _streams?.ResetMissedShare();
        _presence.AnchorCopied();
        LoseUnsent();
    }

    /// <summary>Tells the peers, for the summary, that a new anchor has ended the updates that were still to be sent.</summary>
    private void LoseUnsent()
    {
        _parts.History.ForgetUnsent();
        if (_hasUnsent)
            _parts.Heartbeats.Publish(static self => self with { Resets = self.Resets + 1 });
        _hasUnsent = false;
    }

    /// <summary>Ends all that could still replace the anchor: a download and a load. Returns false if there is no anchor then.</summary>
    private bool TrySettleAnchor()
    {
        _download.HasTrainingEnded = true;
        _download.Cancel();
        Open();
        TakeLoad();
        TakeReplacement();
        if (_runner.HasAnchor)
            return true;
        return TryCreateAnchor();
    }

    /// <summary>Samples the weights, and returns true if the program has changed them after the last step.</summary>
    private bool HasChangedSinceLastStep()
    {
        // If the last step has not been read from the device, the samples would show that step's own change.
        if (_parts.Live.Queue is { HasSkippedStep: true })
            return false;
        return _staging.Sample() > 0;
    }

    /// <summary>
    /// Sets the anchor to the last live model, and keeps their difference as the residual. Returns false if the model is not finite
    /// and cannot be restored.
    /// </summary>
    private bool TryOverwriteAnchorWithWeights(bool isConstrained)
    {
        if (isConstrained)
            _parts.Live.Queue?.Discard(isLost: false);
        else
            _parts.Live.Queue?.Flush();
        if (_runner.HasFoundNotFinite && _parts.Live.Recovers)
            _runner.ResetAll();
        _parts.History.JoinLedgers(IsIncomplete);
        _runner.Residual = NewResidual(isConstrained);

        // The first call makes room for the residual, and the second for those of the peers.
        _runner.Trim();
        _staging.Finish(takesChanges: !isConstrained);
        _runner.Trim();
        return !_runner.HasFoundNotFinite || _parts.Live.Recovers;
    }

    /// <summary>Creates an empty residual for the final merge; null if there is no shared anchor, or no peer.</summary>
    private Residual? NewResidual(bool isConstrained)
    {
        if (!_sharesAnchor || _parts.Context.Peers.Count == 0)
            return null;
        bool wasAlone = _presence.WasAlone;
        return new(_parts.Replica.Layout)
        {
            IsPrivate = isConstrained || (wasAlone && _presence.IsAnchorPrivate),
            HasStaleAnchor = wasAlone,
            UsualRate = _streams?.Neighbors.UsualRate() ?? 0,
        };
    }

    /// <summary>
    /// Sends the ledger again when a stream opens after the last step. A peer that has missed this worker's last packet would
    /// otherwise train on samples that have already been read.
    /// </summary>
    private void RepeatLastLedger()
    {
        if (_download.HasTrainingEnded)
            _runner.SendLedger();
    }

    /// <summary>Makes the anchor an ordinary snapshot for the final merge.</summary>
    private void Freeze()
    {
        using Snapshot? anchor = _runner.Release();
        if (anchor is not null)
            _parts.Replica.FreezeAnchor(anchor);
    }
}
