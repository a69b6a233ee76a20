using System.Net;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Run.Ending;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Makes a <see cref="OneWayMethod"/> a whole method: it follows the life of the run, and decides which packets count.</summary>
internal sealed class OneWayHost : IMethod
{
    /// <summary>The share of missed broadcasts beyond which a worker counts as a slow receiver.</summary>
    private const double MaxMissedShare = 0.5;

    /// <summary>The share of the plan that a late worker may have missed without copying a model.</summary>
    private const double MaxMissedPlan = 0.1;

    /// <summary>The squared ratio to the step before beyond which loaded weights are not the same as before.</summary>
    private const double LoadThreshold = 5 * 5;

    /// <summary>The steps after which the workers have published as many values as the model has, so that anchors agree again.</summary>
    private const int StepsToMix = 50;

    /// <summary>
    /// The steps without peers for which a shared anchor waits, so that their progress is published afterwards. Then it follows the
    /// weights, because a late joiner copies it, and a NaN falls back to it.
    /// </summary>
    private const int MaxOutageSteps = 50;

    /// <summary>The time for which a worker that leaves sends its residual. Clouds give at least 30 seconds of notice.</summary>
    private static readonly TimeSpan TimeToHandOver = TimeSpan.FromSeconds(2);

    private static readonly Pool<Ledger> Ledgers = new(static () => new());

    private readonly MethodParts _parts;
    private readonly bool _requiresCommonModel, _sharesAnchor;
    private readonly MethodRunner _runner;
    private readonly BlockStaging _staging;
    private readonly MissedStart _start;
    private readonly AnchorDownload _download;
    private readonly CopyDecision _copies;

    /// <summary>The streams of the current run; null before its first step, and after its end.</summary>
    private volatile IStreams? _streams;

    private bool _isInStep, _isLocal, _mayBeLoaded;

    /// <summary>The recent steps without peers. Each step with peers makes up for one.</summary>
    private int _stepsAlone;

    /// <summary>Whether the anchor took the progress of those steps, so that the residual lacks it.</summary>
    private bool _isAnchorPrivate;

    /// <summary>Whether this worker has taken a step since its anchor was created or replaced.</summary>
    private bool _hasUnsent;

    /// <summary>Whether a packet has arrived in this run, which shows that a peer has begun to train.</summary>
    private volatile bool _hasReceived;

    private long _stepsSinceFirstPacket;
    private TimeSpan _openedAt, _finishedAt;

    /// <param name="parts">The parts of the worker.</param>
    /// <param name="method">The method.</param>
    /// <param name="sharesAnchor">
    /// true if all workers have nearly the same anchor. The final merge then needs only their residuals, and a copy can come from several.
    /// </param>
    public OneWayHost(MethodParts parts, OneWayMethod method, bool sharesAnchor = false)
    {
        _parts = parts;
        Name = method.Name;
        _requiresCommonModel = method.RequiresCommonModel;
        _runner = new(parts, method, sharesAnchor);
        _sharesAnchor = parts.Clock.IsSparse = sharesAnchor;
        _staging = new(parts, _runner);
        _start = new(parts);
        _download = new(parts, _runner, _start, _sharesAnchor);
        _copies = new(parts, _start, _sharesAnchor);

        // After a resume, the peers may take several steps to connect.
        _runner.OutageSteps = parts.Clock.Step > 1 && parts.Context.Peers.Count > 0 ? AllowedOutageSteps : 0;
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

    private INeighbors? NeighborsInTraining => _download.HasTrainingEnded ? null : _streams?.Neighbors;

    private double MissedShare => _streams?.MissedShare ?? 0;

    /// <summary>The ledger of a shared anchor tells exactly what that lacks, so only other methods need this estimate.</summary>
    private bool IsIncomplete => !_sharesAnchor && MissedShare > MaxMissedShare;

    private int AllowedOutageSteps => _sharesAnchor && _parts.Context.Options.OutageTimeout > TimeSpan.Zero ? MaxOutageSteps : 0;

    /// <summary>Takes over the model's device, and opens the streams of this run. Does nothing while they are open.</summary>
    public void Open()
    {
        _staging.TakeDevice();
        if (_streams is not null || _parts.Context.IsClosing)
            return;
        IStreams streams = _parts.CreateStreams(new(Name, Receive, Opened: RepeatLastLedger, _parts.Contacts));
        _runner.Connect(streams.Neighbors);
        _runner.IsConnecting = _sharesAnchor;
        _hasReceived = false;
        _stepsSinceFirstPacket = 0;
        _openedAt = _parts.Context.Now;
        (_streams = streams).Start();
    }

    public void BeginStep(double loss)
    {
        Open();
        _download.HasTrainingEnded = false;
        _runner.Residual = null;
        if (_download.IsAnchorMissing)
            TryCreateAnchor();
        _isLocal = !_parts.Steps.Begin();
        if (!_isLocal && _runner.HasAnchor)
            _runner.Step();
        _isInStep = true;
    }

    public ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        _runner.ThrowIfFailed();
        bool isRestored = _streams is not null && Share();
        _parts.Decisions.StagesAsynchronously = _parts.Live.Queue is { IsRunning: true };
        _parts.Decisions.Stepped();
        bool isAlone = _runner.Workers == 1 && _isInStep && !_isLocal;
        _isInStep = false;
        UpdateResult quiet = isAlone ? StepResults.Nothing(UpdateOutcome.NoPeer, "no peer is connected") : StepResults.Nothing();
        return new(_parts.Results.Take(quiet) with { ModelWasReplaced = isRestored });
    }

    public LateJoin BeginJoin()
    {
        Open();
        return _parts.NewLateJoin(_download.CopyAsync, CatchesUpWith);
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
        bool isConstrained = _parts.Live.Queue is not { HasSkippedStep: true } && _staging.Sample() > 0;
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

        bool hasFitted = _runner.PublishResidual(neighbors.Budget(TimeToHandOver), StepsToMix);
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

    public ValueTask AnswerAsync(ICall call) =>
        call.Message.Type != MessageType.StreamRequest ? MethodMismatch.RefuseAsync(call, Name)
        : _streams is { } streams ? streams.AnswerAsync(call)
        : call.RefuseAsync(RefusalReason.Busy);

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
        TakeLoad();
        if (!_runner.HasAnchor)
            return false;
        TakeReplacement();
        CountStep();
        if (!_staging.Step())
            return Recover();
        _parts.Live.Stepped();
        return false;
    }

    /// <summary>Updates the ledger, and the measures of how much of this model the peers have.</summary>
    private void CountStep()
    {
        _parts.Clock.JoinLedgers(IsIncomplete);
        if (_isInStep)
            _parts.Clock.DiscountOwnStep(_runner.Workers);
        if (_hasReceived)
            _stepsSinceFirstPacket++;
        _runner.IsConnecting = _runner.IsConnecting && AwaitsPeers();
        _stepsAlone = Math.Clamp(_stepsAlone + (_runner.Workers == 1 ? 1 : -1), 0, StepsToMix);
        if (_runner.Workers > 1)
            _runner.OutageSteps = AllowedOutageSteps;
        else if (_runner.OutageSteps > 0 && --_runner.OutageSteps == 0)
            _parts.Context.Log.TrainsAlone(MaxOutageSteps);
        _isAnchorPrivate = _stepsAlone > 0 && (_isAnchorPrivate || _runner.IsAlone);
        _hasUnsent |= _isInStep;

        // The anchor follows these steps, so no packet will ever stand for them.
        if (_runner.IsAlone)
            _parts.Clock.ForgetUnsent();
        if (MissedShare > MaxMissedShare)
            _parts.Context.Log.Visible.Once("missed messages")?.MissesMessages();
    }

    /// <summary>Returns true if the first updates are still held back, because some peers would miss them.</summary>
    private bool AwaitsPeers()
    {
        WorkerContext context = _parts.Context;
        if (context.Peers.Count == 0 || _parts.Clock.Step >= MaxOutageSteps || context.Now >= _openedAt + 2 * context.Options.Timeout)
            return false;

        // A peer that comes later may copy the anchor, which must then have this worker's progress.
        if (_runner.Workers == 1)
            return _parts.Clock.Step < Staleness.FewSteps;

        // A peer that is still joining has its streams, but drops all packets.
        if (_stepsSinceFirstPacket == 0)
            return true;

        // Only a direct stream is known to be open, so routes through another worker get a few steps.
        bool reachesAll = _runner.Workers > context.Peers.Count && context.Peers.Ids.All(id => _streams?.Neighbors.SendsTo(id) is true);
        return !reachesAll && _stepsSinceFirstPacket < Staleness.FewSteps;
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
        double usual = _parts.Live.Samples.LastStep;
        if (_runner.HasAnchor && !_download.TakeReplaced())
        {
            // Weights that are not finite cannot be an anchor, so they are restored from the old one.
            double step = _staging.Sample();
            double distance = _staging.Measure();
            _runner.HasFoundNotFinite |= !double.IsFinite(distance);
            if (!double.IsFinite(distance) || (step <= LoadThreshold * usual && IsSmall(distance)))
                return;
        }

        _download.Cancel();
        _stepsAlone = StepsToMix;
        _isAnchorPrivate = true;
        _hasUnsent = false;
        _parts.Clock.Load();
        _parts.Policies.Loaded(_parts.Clock.Step);
        _runner.Release()?.Dispose();
        TryCreateAnchor();

        bool IsSmall(double squared) => squared == 0 || _parts.Replica.IsSmallChange(squared);
    }

    /// <summary>
    /// Gives the live model the ledger of an anchor that has just been copied. Its blocks are already marked for a reset.
    /// </summary>
    private void TakeReplacement()
    {
        if (!_download.TakeReplaced())
            return;
        _parts.Clock.Synced(isReplaced: true);
        if (_hasUnsent && _parts.Clock.Step > MaxOutageSteps)
            _copies.Copied();
        _streams?.ResetMissedShare();
        _stepsAlone = 0;
        LoseUnsent();
    }

    /// <summary>Tells the peers, for the summary, that a new anchor has ended the updates that were still to be sent.</summary>
    private void LoseUnsent()
    {
        _parts.Clock.ForgetUnsent();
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
        return _runner.HasAnchor || TryCreateAnchor();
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
        _parts.Clock.JoinLedgers(IsIncomplete);
        bool wasAlone = _stepsAlone >= Math.Min(Staleness.FewSteps, _parts.Clock.Step / 2);
        _runner.Residual = !_sharesAnchor || _parts.Context.Peers.Count == 0 ? null : new(_parts.Replica.Layout)
        {
            IsPrivate = isConstrained || (wasAlone && _isAnchorPrivate),
            HasStaleAnchor = wasAlone,
            UsualRate = _streams?.Neighbors.UsualRate() ?? 0,
        };

        // The first call makes room for the residual, and the second for those of the peers.
        _runner.Trim();
        _staging.Finish(takesChanges: !isConstrained);
        _runner.Trim();
        return !_runner.HasFoundNotFinite || _parts.Live.Recovers;
    }

    /// <summary>A peer that has missed this worker's last packet would otherwise train on samples that have already been read.</summary>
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

    /// <summary>
    /// A worker with the same initial weights that is not stale gets most of the peers' progress from their messages. That is not
    /// enough for rank 0, whose anchor becomes the final model: a weight that changed only at the start is never sent again.
    /// </summary>
    private bool CatchesUpWith(ModelInfo peer)
    {
        // Within one machine, as after a staggered start, a copy costs next to nothing.
        if (_parts.Context.Options.MaxUpload is null && _parts.Context.Peers.Find(peer.Sender)?.Host == IPAddress.Loopback.ToString())
            return false;
        ModelInfo own = _parts.Clock.Info;
        bool hasSameStart = !own.Version.InitialWeights.DifferFrom(peer.Version.InitialWeights);
        bool isComparable = (own.Version.InitialWeights == default) == (peer.Version.InitialWeights == default);

        // In a short run, the learning rate would decay before the two models agree.
        bool hasMissedMuch = peer.Work - own.Work > MaxMissedPlan * _parts.PlannedWork();
        return _requiresCommonModel && !hasMissedMuch && hasSameStart && isComparable && !(_sharesAnchor && own.Version.IsFromFirst)
            && peer.Work - own.Work <= Staleness.SlackOf(_parts.Comparison.Pace, _parts.Context.Options);
    }

    private bool Receive(ulong origin, PeerRecord neighbor, ReadOnlySpan<byte> packet)
    {
        Ledger ledger = Ledgers.Rent();
        try
        {
            var messages = new WireReader(packet);
            ModelInfo theirs = PacketFormat.ReadStatus(ref messages, ledger) with { Sender = origin };
            if (!PacketFormat.HasValidMessages(messages, _runner.Blocks.Length))
                return false;
            _hasReceived = true;
            if (_download.TryReceive(theirs, ledger, messages) is { } inCopy)
                return !inCopy.IsMalformed;

            ModelInfo own = _parts.Policies.Annotate(_parts.Clock.Info, _parts.Clock.Step);
            if (_download.IsModelLost)
                _download.Begin(neighbor);
            if (!_runner.HasAnchor || LoadIsolation.KeepsApart(own, theirs))
                return true;

            // Staleness is judged before the ledgers merge, which would hide it.
            ExchangeAction action = _requiresCommonModel
                ? _copies.Decide(own, theirs, ledger, NeighborsInTraining)
                : ExchangeAction.Average;
            if (action == ExchangeAction.Adopt)
                _download.Begin(neighbor);
            if (action != ExchangeAction.Average)
                return true;
            Reception reception = _runner.Receive(origin, messages);
            Note(reception, own, theirs, ledger, packet.Length);
            return !reception.IsMalformed;
        }
        finally
        {
            Ledgers.Return(ledger);
        }
    }

    private void Note(in Reception reception, in ModelInfo own, in ModelInfo theirs, Ledger ledger, int bytes)
    {
        if (reception.IsApplied)
        {
            if (NeighborsInTraining is { } neighbors)
                _copies.Applied(neighbors);
            _parts.Clock.Received(theirs, ledger, _runner.Workers);
            _parts.Policies.Averaged(theirs, peerStep: null);
            _parts.Results.Received(theirs, bytes);
            _parts.Context.Peers.Record(theirs.Sender)?.MetInStep = _parts.Clock.Step;
        }

        // A diverging peer has all of its own updates, but its model must not count as the most complete one.
        if (reception.IsSuspect)
        {
            _parts.Clock.Peers.Remove(theirs.Sender);
            _start.Distrust(theirs);
        }
        else if (reception.IsApplied)
        {
            _parts.Clock.Peers.Set(theirs.Sender, ledger, _parts.Clock.Step);
        }

        // A diverging peer has outliers only in some packets, and stays reported as rejected in between.
        if (reception.TimesUsual > 0 || (reception.IsApplied && !reception.IsSuspect))
        {
            var result = new CommitResult(reception.IsApplied ? CommitOutcome.Applied : CommitOutcome.Rejected, reception.TimesUsual);
            _parts.Decisions.Exchanged(new(ExchangeAction.Average), own, theirs, result);
        }
    }
}
