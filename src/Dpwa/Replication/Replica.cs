using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Tensors;
using Dpwa.Tensors.Averaging;

namespace Dpwa.Replication;

/// <summary>
/// Holds the <i>shared state</i>: the parameters that peers average with, kept separate from the live model as a series of snapshots.
/// Exchanges change it through <see cref="Commit"/>, and training through <see cref="Sync"/> or <see cref="PublishRead"/>.
/// </summary>
/// <remarks><see cref="ReplicaState"/> shows the life cycle. Only <see cref="Enter"/> changes the state.</remarks>
/// <param name="store">The memory of the snapshots.</param>
/// <param name="ledgers">The worker's clock.</param>
/// <param name="policies">The worker's policies.</param>
/// <param name="now">Returns the worker's time.</param>
internal sealed class Replica(SnapshotStore store, ReplicaLedgers ledgers, WorkerPolicies policies, Func<TimeSpan> now) : IDisposable
{
    /// <summary>Held while the next snapshot is written.</summary>
    private readonly Lock _writer = new();

    /// <summary>Held briefly to replace or lease the newest snapshot. A writer takes it after <see cref="_writer"/>.</summary>
    private readonly Lock _publishing = new();

    private volatile ReplicaState _state;
    private ulong _lastSequence;

    /// <summary>The snapshot that the live model was last synced with; only the states Tracking and Replaced have one.</summary>
    private volatile Snapshot? _synced;

    /// <summary>An exchange that was planned for a snapshot before this sequence number is superseded.</summary>
    private ulong _replacedAt;

    /// <summary>Whether the program has reported a load since the last sync, which then checks if the weights have changed.</summary>
    private bool _mayBeLoaded;

    public ReplicaState State => _state;

    /// <summary>The current shared state, or null before the first sync and after disposal.</summary>
    public Snapshot? Newest { get; private set; }

    /// <summary>Whether exchanges have changed the shared state since the last <see cref="Sync"/>.</summary>
    public bool HasRemoteUpdates => Newest != _synced;

    /// <summary>The size of the memory of all snapshots.</summary>
    public long Bytes => store.Bytes;

    /// <summary>
    /// Called before a commit takes effect, for tests, with the peer's model, this worker's state and the next one, if any.
    /// </summary>
    public Action<ExchangePlan, ModelInfo, Snapshot?, Snapshot?>? Committing { get; set; }

    /// <summary>Called with each snapshot that peers get, for tests.</summary>
    public Action<Snapshot>? Published { get; set; }

    public ParameterLayout Layout => store.Layout;

    public ReplicaLedgers Ledgers => ledgers;

    /// <summary>Whether the next sync must be synchronous, as after a load. Read without the lock, it may lag by a step.</summary>
    public bool NeedsSync => _state != ReplicaState.Tracking || _mayBeLoaded;

    /// <summary>Leases the current shared state. Returns null if there is none.</summary>
    public Snapshot? LeaseNewest()
    {
        lock (_publishing)
            return Newest?.Lease();
    }

    /// <summary>Returns memory for a peer's parameters, the same as last time if it is free; null if readers hold every snapshot.</summary>
    public IncomingPayload? TryRent()
    {
        lock (_writer)
            return TryWrite()?.Lease().Incoming.Expect(Layout.Whole);
    }

    /// <summary>
    /// Returns a payload that averages a peer's snapshot with <paramref name="own"/> while it arrives; null if readers hold every snapshot.
    /// A snapshot in shared memory is added to the newest state at once, which saves a pass if the training thread has published since.
    /// </summary>
    public StreamingAverage? TryBeginAverage(Snapshot own, bool isInMemory)
    {
        lock (_writer)
            return TryWrite()?.Average.Begin(own, isInMemory ? Newest ?? own : own);
    }

    /// <summary>
    /// Applies an exchange atomically: <c>next ← newest + a·(theirs − own)</c>. This is the only way for a peer's model to
    /// enter the shared state, so all checks are here.
    /// </summary>
    /// <param name="plan">The plan.</param>
    /// <param name="payload">The peer's parameters, which have arrived intact and finite.</param>
    /// <param name="theirs">The description of the peer's model.</param>
    /// <param name="ledger">The ledger of the peer's model.</param>
    /// <param name="own">The snapshot for which the plan was made; null if a late worker has published none.</param>
    /// <param name="evidence">The context for the outlier filter.</param>
    public CommitResult Commit(
        in ExchangePlan plan, IncomingPayload payload, in ModelInfo theirs, Ledger ledger, Snapshot? own, in OutlierEvidence evidence)
    {
        lock (_writer)
        {
            if (_state is ReplicaState.Anchored or ReplicaState.Disposed || own?.Sequence < _replacedAt)
                return new(CommitOutcome.Superseded);
            return plan.Action switch
            {
                ExchangeAction.Adopt => Adopt(plan, payload.Memory, theirs, ledger, own, evidence),
                ExchangeAction.KeepOwn => Apply(plan, theirs, ledger, own, next: null, new(CommitOutcome.Applied)),
                ExchangeAction.AdoptFinal => AdoptFinal(plan, payload.Memory, theirs, ledger, own!, evidence),
                _ => Average(plan, payload, theirs, ledger, own!, evidence),
            };
        }
    }

    /// <summary>
    /// Applies the updates from exchanges to the live model, <c>x ← x + (newest − synced)</c>, and publishes the result with a loss. If
    /// readers hold every snapshot, a later call publishes it. A model that is not finite is restored, unless that is turned off.
    /// A first or loaded model is published as it is. After a state transfer or a merge, the live model is overwritten instead.
    /// </summary>
    public SyncResult Sync(IParameterSet model, double loss)
    {
        lock (_writer)
        {
            _mayBeLoaded = _mayBeLoaded && HasMovedFar(model);
            bool isNewModel = Newest is null || _mayBeLoaded;
            if (!isNewModel && _state != ReplicaState.Tracking)
                return OverwriteLiveModel(model, isFinite: true);

            SyncResult result = isNewModel ? PublishCopy(model, loss) : AddRemoteUpdates(model, loss);
            if (result.IsFinite)
                return result;
            bool canRecover = Newest is not null && policies.Options.Policies.NanRecovery;
            return canRecover ? OverwriteLiveModel(model, isFinite: false) : result;
        }
    }

    /// <summary>
    /// Publishes the progress in a copy of the live model from a device, <c>newest ← x + (newest − synced)</c>.
    /// If the next sync replaces the model, or readers hold every snapshot, the progress stays in the model.
    /// </summary>
    /// <param name="read">The copy, which is overwritten.</param>
    /// <param name="corrected">The result of <see cref="WriteCorrection"/> if the copy includes that correction; or null.</param>
    /// <param name="ledger">Its ledger, which is overwritten too.</param>
    /// <param name="loss">The loss that is sent with it.</param>
    public SyncResult PublishRead(IParameterSet read, Snapshot? corrected, Ledger ledger, double loss)
    {
        lock (_writer)
        {
            if (_state == ReplicaState.Tracking && corrected is not null)
                _synced = corrected;

            var postponed = new SyncResult(IsPublished: false, IsFinite: true);
            if (NeedsSync)
                return postponed;
            using Snapshot? onDevice = TryWrite()?.Lease();
            if (onDevice is null)
                return postponed;

            // The device lacks the updates since its last correction. If there are any, the shared state needs its own snapshot.
            Snapshot? next = HasRemoteUpdates ? TryWrite() : onDevice;
            if (next is null)
                return postponed;

            bool isFinite = LiveKernels.Publish(read, onDevice);
            if (isFinite && HasRemoteUpdates)
                isFinite = LiveKernels.Sync(read, Newest!, _synced!, next, out _);
            if (!isFinite)
                return new(IsPublished: false, IsFinite: false);

            ledgers.MergeIntoShared(ledger);
            Publish(next, loss);
            _synced = onDevice;
            return new(IsPublished: true, IsFinite: true);
        }
    }

    /// <summary>Writes <c>newest − synced</c> for a device, and leases the newest snapshot. Returns null if there are no updates.</summary>
    public Snapshot? WriteCorrection(IParameterSet correction)
    {
        lock (_writer)
        {
            if (NeedsSync || !HasRemoteUpdates)
                return null;
            foreach (Piece piece in Layout.Pieces)
                Mixing.Subtract(piece.In(correction), piece.In(Newest!), piece.In(_synced!), piece.Tensor.Type);
            return Newest!.Lease();
        }
    }

    /// <summary>Publishes the live model as it is: at the start, after a load, and in each step of the pull.</summary>
    public SyncResult PublishCopy(IParameterSet model, double loss)
    {
        lock (_writer)
        {
            // A copy that has just arrived in the background wins over the live model, unless the program has loaded that.
            bool awaitsSync = _state == ReplicaState.Replaced && !_mayBeLoaded;
            if (awaitsSync || TryWrite() is not { } next)
                return new(IsPublished: false, IsFinite: true);
            bool isFinite = LiveKernels.Publish(model, next);
            if (isFinite)
                PublishWritten(next, loss);
            return new(IsPublished: isFinite, isFinite);
        }
    }

    /// <summary>Publishes a finite copy of the live model, which the caller has written into rented memory.</summary>
    public void PublishWritten(Snapshot next, double loss)
    {
        lock (_writer)
        {
            if (_mayBeLoaded)
            {
                ledgers.Load();
                policies.Loaded(ledgers.Step);
                DiscardSwaps();
            }

            ledgers.CopyLiveToShared();
            Publish(next, loss);
            Enter(next.IsAnchor ? ReplicaState.Anchored : ReplicaState.Tracking);
        }
    }

    /// <summary>Discards the shared state and the swaps in progress. The next model that is published or copied is an anchor.</summary>
    public void AwaitAnchor()
    {
        lock (_writer)
            Enter(ReplicaState.AwaitingAnchor);
    }

    /// <summary>Makes the anchor an immutable snapshot with the current version and ledger, for the final merge.</summary>
    public void FreezeAnchor(Snapshot anchor)
    {
        lock (_writer)
        {
            ledgers.CopyTo(anchor);
            anchor.IsAnchor = false;
            Enter(ReplicaState.Merging);
        }
    }

    /// <summary>Makes the swaps in progress stale, so that they change nothing.</summary>
    private void DiscardSwaps()
    {
        lock (_writer)
            _replacedAt = _lastSequence + 1;
    }

    /// <summary>
    /// Records the usual distance between the workers' models where no swap measures it, for the checks of the final merge.
    /// </summary>
    public void RecordDistance(double squared, double size)
    {
        lock (_writer)
            policies.Outliers.Record(squared, size);
    }

    /// <inheritdoc cref="OutlierFilter.IsSmallChange"/>
    public bool IsSmallChange(double squared)
    {
        lock (_writer)
            return policies.Outliers.IsSmallChange(squared);
    }

    /// <summary>
    /// Records that the program has loaded weights. Unless they have hardly changed, the next sync publishes them as they are.
    /// </summary>
    public void WeightsLoaded()
    {
        lock (_writer)
            _mayBeLoaded = _state is ReplicaState.Tracking or ReplicaState.Replaced;
    }

    /// <summary>
    /// Publishes the live model unchanged for the final merge if the program has modified it slightly since the last step,
    /// as a constraint or a mask does. Small pending updates from exchanges are dropped, because they would violate the
    /// constraint. Returns false if a normal sync is needed instead.
    /// </summary>
    public bool TryPublishConstrained(IParameterSet model, double loss)
    {
        lock (_writer)
        {
            if (NeedsSync)
                return false;

            // A larger change may be a jump, which a normal sync detects.
            double changed = PeerDistance.Between(model, _synced!).Squared;
            bool isConstrained = changed > 0 && policies.Outliers.IsSmallChange(changed);
            if (!isConstrained)
                return false;
            double pending = PeerDistance.Between(Newest!, _synced!).Squared;
            if (!policies.Outliers.IsSmallChange(pending))
                return false;

            SyncResult result = PublishCopy(model, loss);
            if (!result.IsPublished)
                return false;
            _replacedAt = Newest!.Sequence;
            return true;
        }
    }

    /// <summary>Enters the final merge. An anchor keeps taking the peers' messages, and enters it when it is frozen.</summary>
    public void BeginMerge()
    {
        lock (_writer)
        {
            if (_state != ReplicaState.Anchored)
                Enter(ReplicaState.Merging);
        }
    }

    /// <inheritdoc cref="OutlierFilter.JudgeFinal"/>
    public CommitResult JudgeFinal(in PeerDistance distance, in OutlierEvidence evidence)
    {
        lock (_writer)
            return ResultOf(policies.Outliers.JudgeFinal(distance, evidence), distance.Squared);
    }

    /// <summary>Publishes the final mean and adds the steps of its ledger.</summary>
    public void PublishMean(Snapshot mean, Ledger ledger)
    {
        lock (_writer)
        {
            if (Newest is null)
                return;
            Committing?.Invoke(new(ExchangeAction.AdoptFinal), default, Newest, mean);
            ledgers.MergeIntoShared(ledger);
            Publish(mean, Newest.Loss);
        }
    }

    /// <summary>Records that a snapshot has replaced the live model. Returns false if there is a newer one, which needs a sync.</summary>
    public bool TryEndMerge(Snapshot taken)
    {
        lock (_writer)
        {
            if (Newest != taken)
                return false;
            ledgers.Synced(isReplaced: true);
            Enter(ReplicaState.Tracking);
            return true;
        }
    }

    /// <summary>Frees the memory. An exchange that is still running changes nothing any more.</summary>
    public void Dispose()
    {
        lock (_writer)
        {
            Enter(ReplicaState.Disposed);
            store.Dispose();
        }
    }

    /// <summary>Changes the state, and establishes what holds in the new one. The caller holds the writer's lock.</summary>
    private void Enter(ReplicaState state)
    {
        if (_state == ReplicaState.Disposed)
            return;
        _state = state;

        // A load that has been reported still wins over a peer's model, and is compared with the last synced snapshot.
        if (state == ReplicaState.Replaced)
            return;
        _mayBeLoaded = false;
        _synced = state == ReplicaState.Tracking ? Newest : null;
        if (state is not (ReplicaState.AwaitingAnchor or ReplicaState.Disposed))
            return;
        DiscardSwaps();
        lock (_publishing)
            Newest = null;
    }

    /// <summary>Returns true if the live model has changed by more than averaging absorbs; otherwise, false.</summary>
    private bool HasMovedFar(IParameterSet model)
    {
        if (_synced is null)
            return true;
        double moved = PeerDistance.Between(model, _synced).Squared;
        return moved != 0 && !IsSmallChange(moved);
    }

    /// <summary>Checks a peer's model, and publishes its average with the shared state.</summary>
    private CommitResult Average(
        in ExchangePlan plan, IncomingPayload payload, in ModelInfo theirs, Ledger ledger, Snapshot own, in OutlierEvidence evidence)
    {
        // Most payloads have been averaged while they arrived. One that was only stored is averaged now.
        using StreamingAverage? buffered = payload is StreamingAverage ? null : TryBeginAverage(own, isInMemory: true);
        buffered?.Read(payload);
        StreamingAverage? average = buffered ?? payload as StreamingAverage;
        if (average is not { IsFinite: true })
            return new(CommitOutcome.Unwritable);

        CommitResult result = Judge(average, evidence);
        if (!result.IsApplied)
            return result;
        if (!average.TryComplete(Newest!))
            return new(CommitOutcome.Unwritable);
        return Apply(plan, theirs, ledger, own, average.Result, result);
    }

    /// <summary>Publishes a peer's model in place as the shared state, unless this worker's has overtaken it during the transfer.</summary>
    private CommitResult Adopt(
        in ExchangePlan plan, Snapshot model, in ModelInfo theirs, Ledger ledger, Snapshot? own, in OutlierEvidence evidence)
    {
        if (Newest is not null && Reconciler.HasOvertaken(Newest.Ledger, ledger) && !NeedsSameStartAs(theirs))
            return new(CommitOutcome.Superseded);

        var result = new CommitResult(CommitOutcome.Applied);
        if (policies.Outliers.CanJudge && Newest is not null)
        {
            var distance = PeerDistance.Between(model, Newest);
            result = ResultOf(policies.Outliers.JudgeStateTransfer(distance, evidence), distance.Squared);
        }

        if (!result.IsApplied)
            return result;
        return Apply(plan, theirs, ledger, own, model, result);
    }

    private bool NeedsSameStartAs(in ModelInfo theirs) => Reconciler.NeedStartOfFirst(ledgers.Version, theirs.Version, policies.Options);

    /// <summary>Checks a model of the final merge, and publishes it in place as the shared state.</summary>
    private CommitResult AdoptFinal(
        in ExchangePlan plan, Snapshot model, in ModelInfo theirs, Ledger ledger, Snapshot own, in OutlierEvidence evidence)
    {
        PeerDistance distance = policies.Outliers.CanJudge ? PeerDistance.Between(model, own) : default;
        CommitResult result = JudgeFinal(distance, evidence);
        if (!result.IsApplied)
            return result;
        return Apply(plan, theirs, ledger, own, model, result);
    }

    private CommitResult Judge(StreamingAverage average, in OutlierEvidence evidence)
    {
        if (policies.Outliers.TryAccept(average.SquaredDistance, evidence.Peer, evidence.HasJumped))
            return new(CommitOutcome.Applied);
        CommitOutcome outcome = policies.Outliers.Judge(average.Measure(), evidence);
        return ResultOf(outcome, average.SquaredDistance);
    }

    private CommitResult ResultOf(CommitOutcome outcome, double squared) =>
        new(outcome, outcome == CommitOutcome.Applied ? 0 : policies.Outliers.TimesUsual(squared));

    private CommitResult Apply(
        in ExchangePlan plan, in ModelInfo theirs, Ledger ledger, Snapshot? own, Snapshot? next, CommitResult result)
    {
        Committing?.Invoke(plan, theirs, own, next);
        ledgers.Apply(plan, own?.Version ?? default, theirs, ledger, plan.Action == ExchangeAction.Adopt && NeedsSameStartAs(theirs));
        if (next is null)
            return result;
        Publish(next, Newest?.Loss ?? theirs.Loss);
        if (plan.SupersedesSwaps)
            _replacedAt = next.Sequence;
        if (plan.Action == ExchangeAction.Adopt && _state != ReplicaState.Merging)
            Enter(next.IsAnchor ? ReplicaState.Anchored : ReplicaState.Replaced);
        return result;
    }

    private SyncResult AddRemoteUpdates(IParameterSet model, double loss)
    {
        Snapshot? next = TryWrite();
        bool isFinite = LiveKernels.Sync(model, Newest!, _synced!, next, out bool hasChanged);
        ledgers.Synced(isReplaced: false);
        bool publishes = isFinite && next is not null;
        if (publishes)
        {
            ledgers.CopyLiveToShared();
            Publish(next!, loss);
        }

        Enter(ReplicaState.Tracking);
        return new(publishes, isFinite, hasChanged, IsStep: true);
    }

    /// <summary>Copies the shared state to a live model that has been replaced, or is not finite.</summary>
    private SyncResult OverwriteLiveModel(IParameterSet model, bool isFinite)
    {
        // A lost step stays in the ledger. Its batch may have caused the NaN, and would otherwise be retried forever.
        ledgers.Synced(isReplaced: isFinite);
        LiveKernels.Mix(model, Layout.Whole, Newest!, a: 1);
        Enter(ReplicaState.Tracking);
        return new(IsPublished: false, isFinite, HasChanged: true);
    }

    private Snapshot? TryWrite() => store.TryWrite(Newest, _synced);

    private void Publish(Snapshot next, double loss)
    {
        next.Sequence = ++_lastSequence;
        next.Loss = loss;
        next.PublishedAt = now();
        next.IsAnchor = _state == ReplicaState.AwaitingAnchor;
        ledgers.CopyTo(next);

        // A peer may read the shared memory as soon as the snapshot can be leased.
        lock (_publishing)
        {
            Newest = next;
            store.Published(next);
        }

        Published?.Invoke(next);
    }
}
