using System.Numerics.Tensors;
using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Protocol;

namespace Dpwa.Replicas;

/// <summary>
/// Holds the <i>shared state</i>: the parameters that peers average with, kept separate from the live model as a series of
/// immutable snapshots. Exchanges change it through <see cref="Commit"/>, and training through <see cref="Sync"/> or
/// <see cref="PublishRead"/>. A one-way method instead keeps one snapshot as its anchor, and changes it in place until the end.
/// </summary>
/// <param name="store">The memory of the snapshots.</param>
/// <param name="clock">The worker's clock.</param>
/// <param name="policies">The worker's policies.</param>
/// <param name="now">Returns the worker's time.</param>
internal sealed class Replica(SnapshotStore store, ReplicaClock clock, WorkerPolicies policies, Func<TimeSpan> now) : IDisposable
{
    /// <summary>
    /// _writer is held while the next snapshot is written. _publishing is taken after it, only to publish the snapshot.
    /// </summary>
    private readonly Lock _writer = new(), _publishing = new();
    private readonly List<StreamingAverage> _averages = [];
    private readonly StepSampler _sampler = new(store.Layout);
    private ulong _lastSequence;

    /// <summary>The version of each block that the live model was last synced with.</summary>
    private readonly Snapshot _synced = store.CreatePrivate();

    /// <summary>The sequence number of the last snapshot that replaced the model, in a state transfer or a load.</summary>
    private ulong _replacedAt;

    // Flags for the next sync.
    private bool _replacesModel, _mayBeLoaded, _isMerging;
    private volatile bool _hasRemoteUpdates;
    private bool _isDisposed;

    /// <summary>Whether the last steps were read by a device, which may have skipped blocks.</summary>
    private bool _isStaged;

    /// <summary>The block at which the last correction ran out of space. The next one starts there, so that no block starves.</summary>
    private int _nextCorrected;

    /// <summary>The current shared state, or null before the first sync and after disposal.</summary>
    public Snapshot? Newest { get; private set; }

    /// <summary>Whether exchanges have changed blocks since their last <see cref="Sync"/>.</summary>
    public bool HasRemoteUpdates => _hasRemoteUpdates;

    /// <summary>Whether the live model waits for the result of the final merge. Only the training thread changes this.</summary>
    public bool IsMerging => _isMerging;

    /// <summary>The size of the memory of all snapshots.</summary>
    public long Bytes => store.Bytes;

    /// <summary>
    /// Called before a commit takes effect, for tests, with the peer's message, this worker's state and the next one, if any.
    /// </summary>
    public Action<ExchangePlan, MessageHeader, Snapshot?, Snapshot?>? Committing { get; set; }

    /// <summary>Called with each snapshot that peers get, for tests.</summary>
    public Action<Snapshot>? Published { get; set; }

    public ParameterLayout Layout => store.Layout;

    /// <summary>Whether the next sync must be synchronous, as after a load. Read without the lock, it may lag by a step.</summary>
    public bool NeedsSync => Newest is null || _mayBeLoaded || _replacesModel;

    /// <summary>The bytes that the samples take in each read of a device.</summary>
    public int SampleBytes => (int)ParameterLayout.Aligned(2 * _sampler.Bytes);

    private ModelRange Model => Layout.Whole;

    /// <summary>Leases the current shared state. Returns null if there is none.</summary>
    public Snapshot? LeaseNewest()
    {
        lock (_publishing)
            return Newest?.Lease();
    }

    /// <summary>Returns memory for a range of a peer's parameters; null if readers hold all.</summary>
    public IncomingPayload? TryRent(ModelRange range)
    {
        lock (_writer)
            return store.TryWrite(range)?.Lease().Incoming.Expect(range);
    }

    /// <summary>
    /// Returns a payload that averages a peer's snapshot with <paramref name="own"/> while it arrives; null if readers hold every snapshot.
    /// A snapshot in shared memory is added to the newest state at once, which saves a pass if the training thread has published since.
    /// </summary>
    public StreamingAverage? TryBeginAverage(Snapshot own, bool isInMemory)
    {
        lock (_writer)
            return store.TryWrite(Model) is { } next ? AverageIn(next).Begin(own, isInMemory ? Newest ?? own : own, factor: null) : null;
    }

    /// <summary>
    /// Applies an exchange atomically: <c>next ← newest + a·(theirs − own)</c>. This is the only way for a peer's model to
    /// enter the shared state, so all checks are here.
    /// </summary>
    /// <param name="plan">The plan.</param>
    /// <param name="payload">The peer's parameters, which have arrived intact and finite.</param>
    /// <param name="theirs">The peer's message.</param>
    /// <param name="ledger">The ledger of the peer's model.</param>
    /// <param name="own">The snapshot for which the plan was made; null if a late worker has published none.</param>
    /// <param name="encounter">The context for the outlier filter.</param>
    public CommitResult Commit(
        in ExchangePlan plan, IncomingPayload payload, in MessageHeader theirs, Ledger ledger, Snapshot? own, in Encounter encounter)
    {
        lock (_writer)
        {
            if (_isDisposed || own?.Sequence < _replacedAt || Newest is { IsMutable: true })
                return new(CommitOutcome.Stale);
            if (plan.Action == ExchangeAction.Adopt)
                return Adopt(plan, (Snapshot)payload.Memory, theirs, ledger, own, encounter);
            if (plan.Action == ExchangeAction.Donate)
                return Apply(plan, theirs, ledger, own, next: null, new(CommitOutcome.Applied));
            if (plan.Action == ExchangeAction.Merge)
                return Merge(plan, (Snapshot)payload.Memory, theirs, ledger, own!, encounter);

            using StreamingAverage? buffered = payload is StreamingAverage ? null : TryBeginAverage(own!, isInMemory: true);
            buffered?.Read(payload);
            if ((buffered ?? payload as StreamingAverage) is not { IsFinite: true } average)
                return new(CommitOutcome.Unwritable);

            CommitResult result = Judge(average, encounter);
            if (!result.IsApplied)
                return result;
            return average.TryComplete(Newest!)
                ? Apply(plan, theirs, ledger, own, average.Result, result)
                : new(CommitOutcome.Unwritable);
        }
    }

    /// <summary>Creates a copy plan that always reads the sampled parameters.</summary>
    public CopyPlan CreatePlan()
    {
        var plan = new CopyPlan(Layout);
        _sampler.AddTo(plan);
        return plan;
    }

    /// <summary>
    /// Applies the updates from exchanges to the live model, <c>x ← x + (newest − synced)</c>, and
    /// publishes the result. If readers hold every snapshot, the training progress is published by a later call.
    /// </summary>
    /// <param name="model">The live model.</param>
    /// <param name="plan">The plan, in which the blocks that change are marked.</param>
    /// <param name="loss">The loss that is sent with it.</param>
    public SyncResult Sync(IParameterSet model, CopyPlan plan, double loss)
    {
        lock (_writer)
        {
            double moved = _mayBeLoaded ? ModelDistance.Between(model, _synced).Squared : 0;
            _mayBeLoaded = moved != 0 && !policies.Outliers.IsSmallChange(moved);
            if (Newest is null || _mayBeLoaded)
                return PublishCopy(model, loss);
            if (!_replacesModel)
                return AddRemoteUpdates(model, plan, loss);
            clock.Synced(isReplaced: true);
            ReplaceModel(model, plan);
            return new(IsPublished: false, IsFinite: true);
        }
    }

    /// <summary>Wraps a host buffer of a device, for <see cref="PublishRead"/> or <see cref="WriteCorrection"/>.</summary>
    public StagedBlocks CreateStaged(IDeviceQueue device, int index, bool isRead) =>
        new(Layout, device, index, isRead ? SampleBytes : 0, store.CreatePrivate());

    /// <summary>Appends the transfers that read the samples of a step, before or after its corrections.</summary>
    public void ListSamples(List<DeviceTransfer> transfers, StagedBlocks read, bool isCorrected) =>
        _sampler.ListTransfers(transfers, read.Index, isCorrected ? _sampler.Bytes : 0);

    /// <summary>
    /// Publishes the progress in blocks that a device has read. Returns false if they are not finite. If the next sync replaces the model,
    /// or readers hold every snapshot, the progress stays in the model.
    /// </summary>
    /// <param name="blocks">The blocks.</param>
    /// <param name="loss">The loss that is sent with them.</param>
    /// <param name="isCorrected">Whether corrections came before the read, so that it has samples from before and after them.</param>
    public bool PublishRead(StagedBlocks blocks, double loss, bool isCorrected)
    {
        lock (_writer)
        {
            if (_isDisposed || NeedsSync)
                return true;
            _isStaged = true;
            Snapshot? next = blocks.Bytes > 0 ? store.TryWrite() : null;
            bool? isFinite = next is null ? null : ModelUpdate.AddProgress(blocks, Newest!, _synced, next);
            if (_sampler.Trained(blocks.Reserved) && isFinite != false && float.IsFinite(TensorPrimitives.Sum(_sampler.Step)))
                policies.Learned(_sampler.Step, _sampler.Correction);
            if (isCorrected)
                _sampler.Corrected(blocks.Reserved[_sampler.Bytes..]);
            if (isFinite == true)
            {
                clock.Shared(blocks.Ledger);
                Publish(Stamp(next!, loss));
            }

            EndTransfer(blocks, isSynced: isFinite == true);
            return isFinite != false;
        }
    }

    /// <summary>
    /// Appends the updates from exchanges, <c>newest − synced</c>, to a correction. Returns true if some did not fit;
    /// otherwise, false.
    /// </summary>
    /// <param name="correction">The correction.</param>
    /// <param name="tryClaim">Returns false for a block that is in another transfer.</param>
    public bool WriteCorrection(StagedBlocks correction, Func<int, bool> tryClaim)
    {
        lock (_writer)
        {
            if (_isDisposed || NeedsSync)
                return false;
            correction.Ledger.CopyFrom(Newest!.Ledger);
            for (int count = 0; count < Model.EndBlock; count++, _nextCorrected = (_nextCorrected + 1) % Model.EndBlock)
            {
                int block = _nextCorrected;
                if (Newest.Shares(_synced, block))
                    continue;
                if (!correction.HasRoomFor(block))
                    return true;
                if (!tryClaim(block))
                    continue;
                correction.Add(block);
                correction.Version.Share(Newest, block);
                foreach (ref readonly Piece piece in Layout.PiecesOf(block, block + 1))
                    Mixing.Subtract(correction.SpanOf(piece), piece.In(Newest), piece.In(_synced), piece.Tensor.Type);
            }

            _nextCorrected = 0;
            return false;
        }
    }

    /// <summary>Records that a device has added a correction to the live model, or never will.</summary>
    public void EndCorrection(StagedBlocks correction, bool isAdded)
    {
        lock (_writer)
            EndTransfer(correction, isSynced: isAdded && !_isDisposed && !_replacesModel);
    }

    /// <summary>Restores a non-finite live model from the shared state.</summary>
    public void Recover(IParameterSet model, CopyPlan plan)
    {
        lock (_writer)
        {
            // Keep the lost step in the ledger. Its batch may have caused the NaN, and would otherwise be retried forever.
            clock.Synced(isReplaced: false);
            ReplaceModel(model, plan);
        }
    }

    /// <summary>Publishes the live model as it is. In the original's pull, this is all that changes the shared state.</summary>
    public SyncResult PublishCopy(IParameterSet model, double loss)
    {
        lock (_writer)
        {
            if (store.TryWrite(Model) is not { } next)
                return new(IsPublished: false, IsFinite: true);
            if (!ModelUpdate.Publish(model, next))
                return new(IsPublished: false, IsFinite: false);
            if (_mayBeLoaded)
            {
                clock.Load();
                policies.Loaded(clock.Round);
                _replacedAt = _lastSequence + 1;
            }

            clock.Shared();
            Publish(Stamp(next, loss));

            _sampler.Restart(model);
            MarkSynced();
            return new(IsPublished: true, IsFinite: true);
        }
    }

    /// <summary>
    /// Publishes the live model as the anchor of a one-way method, which discards the swaps in progress. Returns the leased anchor,
    /// or null if the model is not finite or readers hold every snapshot.
    /// </summary>
    public Snapshot? TryPublishAnchor(IParameterSet model, double loss, out bool isFinite)
    {
        lock (_writer)
        {
            (bool isPublished, isFinite) = PublishCopy(model, loss);
            if (!isPublished)
                return null;
            (_replacedAt, Newest!.IsMutable) = (Newest.Sequence, true);
            return Newest.Lease();
        }
    }

    /// <summary>
    /// Gives the anchor the current version and ledger. If <paramref name="isFinal"/> is true, it is immutable from now on.
    /// </summary>
    public void StampAnchor(Snapshot anchor, bool isFinal)
    {
        lock (_writer)
        {
            clock.Stamp(anchor);
            anchor.IsMutable = !isFinal;
        }
    }

    /// <summary>Makes the swaps in progress stale, so that they change nothing.</summary>
    public void DiscardSwaps()
    {
        lock (_writer)
            _replacedAt = _lastSequence + 1;
    }

    /// <summary>Discards the shared state, so that its memory can hold the next one.</summary>
    public void Clear()
    {
        lock (_writer)
        {
            lock (_publishing)
                (Newest, _hasRemoteUpdates, _replacesModel) = (null, false, false);
            _replacedAt = _lastSequence + 1;
            _synced.Clear();
            store.Unpublish();
        }
    }

    /// <summary>
    /// Records the usual distance between the workers' models where no swap measures it, for the checks of the final merge.
    /// </summary>
    public void RecordDistance(in ModelDistance distance)
    {
        lock (_writer)
            policies.Outliers.Judge(distance, new(Peer: 0));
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
            _mayBeLoaded = Newest is not null && !_isMerging;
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
            // On a device, blocks may differ by unpublished steps anyway, so only the samples can reveal a modification.
            if (NeedsSync || (_isStaged && !_sampler.HasChanged(model)))
                return false;

            // A larger change may be a jump, which a normal sync detects.
            double changed = ModelDistance.Between(model, _synced).Squared;
            bool isConstrained = changed > 0 && policies.Outliers.IsSmallChange(changed)
                && policies.Outliers.IsSmallChange(ModelDistance.Between(Newest!, _synced).Squared);
            if (!isConstrained || !PublishCopy(model, loss).IsPublished)
                return false;
            _replacedAt = Newest!.Sequence;
            return true;
        }
    }

    /// <summary>
    /// Enters the final merge: only the merge changes the shared state from now on, and the next sync replaces the live
    /// model with it.
    /// </summary>
    public void BeginMerge()
    {
        lock (_writer)
        {
            (_isMerging, _replacesModel, _mayBeLoaded, _hasRemoteUpdates) = (true, true, false, true);
            _synced.Clear();
        }
    }

    /// <summary>Records that a snapshot has replaced the live model. Returns false if there is a newer one, which needs a sync.</summary>
    public bool TryEndMerge(IParameterSet model, Snapshot taken)
    {
        lock (_writer)
        {
            if (Newest != taken)
                return false;
            clock.Synced(isReplaced: true);
            _sampler.Restart(model);
            MarkSynced();
            return true;
        }
    }

    /// <summary>Frees the memory. An exchange that is still running changes nothing any more.</summary>
    public void Dispose()
    {
        lock (_writer)
        {
            lock (_publishing)
                (Newest, _hasRemoteUpdates, _isDisposed) = (null, false, true);
            store.Dispose();
        }
    }

    /// <summary>
    /// Publishes a peer's model in place as the shared state. If this worker's model has overtaken it during the transfer,
    /// the worker only joins the peer's lineage, so that the two average from now on. On a slow network, any further state
    /// transfer would be overtaken too.
    /// </summary>
    private CommitResult Adopt(
        in ExchangePlan plan, Snapshot model, in MessageHeader theirs, Ledger ledger, Snapshot? own, in Encounter encounter)
    {
        if (Newest?.Ledger.Work > ledger.Work && !ledger.IsFull && !NeedsSameStartAs(theirs))
        {
            clock.JoinLineage(theirs);
            return new(CommitOutcome.Stale);
        }

        bool isJudged = policies.Outliers.CanJudge && Newest is not null;
        ModelDistance distance = isJudged ? ModelDistance.Between(model, Newest!) : default;
        CommitResult result =
            ResultOf(isJudged ? policies.Outliers.JudgeStateTransfer(distance, encounter) : Verdict.Accept, distance.Squared);
        return result.IsApplied ? Apply(plan, theirs, ledger, own, model, result) : result;
    }

    private bool NeedsSameStartAs(in MessageHeader theirs) => Staleness.NeedSameStart(clock.Version, theirs.Version, policies.Options);

    /// <summary>Checks a peer's model and averages it in place, so that the final merge needs no extra copy.</summary>
    private CommitResult Merge(
        ExchangePlan plan, Snapshot mean, in MessageHeader theirs, Ledger ledger, Snapshot own, in Encounter encounter)
    {
        bool isJudged = policies.Outliers.CanJudge;
        ModelDistance distance = isJudged ? ModelDistance.Between(mean, own) : default;
        CommitResult result = ResultOf(isJudged ? policies.Outliers.JudgeFinal(distance, encounter) : Verdict.Accept, distance.Squared);
        if (!result.IsApplied)
            return result;
        using StreamingAverage average = AverageIn(mean).Begin(own, basis: own, plan.Factor);
        plan = result.Outcome == CommitOutcome.AppliedToOutlier ? plan with { Factor = 1 } : plan;
        if (plan.Factor < 1)
            average.ArrivedUntil(Model.End);
        return average.IsFinite && average.TryComplete(own)
            ? Apply(plan, theirs, ledger, own, mean, result)
            : new(CommitOutcome.Rejected, double.PositiveInfinity);
    }

    private CommitResult Judge(StreamingAverage average, in Encounter encounter)
    {
        bool isUsual = policies.Outliers.TryAccept(average.SquaredDistance, encounter.Peer, encounter.HasJumped);
        return ResultOf(isUsual ? Verdict.Accept : policies.Outliers.Judge(average.Measure(), encounter), average.SquaredDistance);
    }

    private CommitResult ResultOf(Verdict verdict, double squared)
    {
        CommitOutcome outcome = verdict switch
        {
            Verdict.Accept => CommitOutcome.Applied,
            Verdict.Tolerate => CommitOutcome.Tolerated,
            Verdict.OwnIsOutlier => CommitOutcome.AppliedToOutlier,
            _ => CommitOutcome.Rejected,
        };
        return new(outcome, verdict == Verdict.Accept ? 0 : policies.Outliers.TimesUsual(squared));
    }

    private CommitResult Apply(
        in ExchangePlan plan, in MessageHeader theirs, Ledger ledger, Snapshot? own, Snapshot? next, CommitResult result)
    {
        Committing?.Invoke(plan, theirs, own, next);
        clock.Apply(plan, own?.Version ?? default, theirs, ledger, plan.Action == ExchangeAction.Adopt && NeedsSameStartAs(theirs));
        if (next is null)
            return result;
        Publish(Stamp(next, Newest?.Loss ?? theirs.Loss));
        _hasRemoteUpdates = true;
        if (plan.Action == ExchangeAction.Adopt)
            (_replacesModel, _replacedAt) = (true, next.Sequence);
        return result;
    }

    private SyncResult AddRemoteUpdates(IParameterSet model, CopyPlan plan, double loss)
    {
        bool hasStepped = _sampler.Trained(_sampler.Of(model));
        _isStaged = false;
        Snapshot? next = store.TryWrite(Model);
        bool isFinite = ModelUpdate.Sync(model, plan, Newest!, _synced, next);
        if (hasStepped && isFinite)
            policies.Learned(_sampler.Step, _sampler.Correction);
        clock.Synced(isReplaced: false);
        if (isFinite && next is not null)
        {
            clock.Shared();
            Publish(Stamp(next, loss));
        }

        if (_hasRemoteUpdates)
            _sampler.Corrected(_sampler.Of(model));
        MarkSynced();
        return new(isFinite && next is not null, isFinite);
    }

    /// <summary>Overwrites the live model with the shared state.</summary>
    private void ReplaceModel(IParameterSet model, CopyPlan plan)
    {
        ModelUpdate.Mix(model, Model, Newest!, a: 1);
        plan.MarkChanged(Model);
        _sampler.Restart(model);
        MarkSynced();
    }

    /// <summary>Records that the live model contains the newest snapshot.</summary>
    private void MarkSynced()
    {
        for (int block = 0; block < Layout.Grid.Count; block++)
            _synced.Share(Newest!, block);
        (_hasRemoteUpdates, _replacesModel, _mayBeLoaded, _isMerging) = (false, false, false, false);
    }

    private void EndTransfer(StagedBlocks blocks, bool isSynced)
    {
        if (isSynced)
        {
            foreach (int block in blocks.Blocks)
                _synced.Share(blocks.Version, block);
            _hasRemoteUpdates = !_synced.Slots.SequenceEqual(Newest!.Slots);
        }

        blocks.Version.Clear();
    }

    private Snapshot Stamp(Snapshot next, double loss)
    {
        (next.Sequence, next.Loss, next.PublishedAt) = (++_lastSequence, loss, now());
        clock.Stamp(next);
        return next;
    }

    private void Publish(Snapshot next)
    {
        // A peer may read the shared memory as soon as the snapshot can be leased.
        lock (_publishing)
        {
            Newest = next;
            store.Published(next);
        }

        Published?.Invoke(next);
    }

    private StreamingAverage AverageIn(Snapshot next)
    {
        foreach (StreamingAverage average in _averages)
        {
            if (average.Result == next)
                return average;
        }

        _averages.Add(new(next));
        return _averages[^1];
    }
}
