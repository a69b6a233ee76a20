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
/// <see cref="PublishRead"/>.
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
    private CopyWindow _window;

    /// <summary>Whether the last steps were read by a device, which may have skipped blocks.</summary>
    private bool _isStaged;

    /// <summary>The block at which the last correction ran out of space. The next one starts there, so that no block starves.</summary>
    private int _nextCorrected;

    /// <summary>The current shared state, or null before the first sync and after disposal.</summary>
    public Snapshot? Newest { get; private set; }

    /// <summary>The window that was published last. Blocks outside it may lack recent training steps.</summary>
    public CopyWindow Window
    {
        get
        {
            lock (_publishing)
                return _window;
        }
    }

    /// <summary>Whether exchanges have changed blocks since their last <see cref="Sync"/>.</summary>
    public bool HasRemoteUpdates => _hasRemoteUpdates;

    /// <summary>The size of the memory of all snapshots.</summary>
    public long Bytes => store.Bytes;

    /// <summary>The outer optimizer. Only tests may use it from outside.</summary>
    public OuterOptimizer Outer { get; } = new(store.Layout);

    /// <summary>
    /// Called before a commit takes effect, for tests, with the peer's message, this worker's state and the next one, if any.
    /// </summary>
    public Action<ExchangePlan, MessageHeader, Snapshot?, Snapshot?>? Committing { get; set; }

    /// <summary>Called with each snapshot that peers get, for tests.</summary>
    public Action<Snapshot>? Published { get; set; }

    public ParameterLayout Layout => store.Layout;

    /// <summary>
    /// Whether the next sync must be synchronous and cover the whole model, as after a load. Read without the lock, it may lag
    /// by a step.
    /// </summary>
    public bool NeedsWholeModel => Newest is null || _mayBeLoaded || _replacesModel;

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
    public StreamingAverage? TryBeginAverage(in ExchangePlan plan, Snapshot own, bool isInMemory)
    {
        lock (_writer)
        {
            if (store.TryWrite(plan.Range) is not { } next)
                return null;
            return plan.Action == ExchangeAction.Average
                ? AverageIn(next).Begin(own, basis: isInMemory ? Newest! : own, plan.Range, factor: null)
                : AverageIn(next).Begin(Newest!, basis: Newest!, plan.Range, plan.Factor);
        }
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
            if (_isDisposed || own?.Sequence < _replacedAt)
                return new(CommitOutcome.Stale);
            if (plan.Action == ExchangeAction.Adopt)
                return Adopt(plan, (Snapshot)payload.Memory, theirs, ledger, own, encounter);
            if (plan.Action == ExchangeAction.Donate)
                return Apply(plan, theirs, ledger, own, next: null, new(CommitOutcome.Applied));
            if (plan.Action == ExchangeAction.Merge)
                return Merge(plan, (Snapshot)payload.Memory, theirs, ledger, own!, encounter);

            using StreamingAverage? buffered = payload is StreamingAverage ? null : TryBeginAverage(plan, own!, isInMemory: true);
            buffered?.Read(payload);
            if ((buffered ?? payload as StreamingAverage) is not { IsFinite: true } average)
                return new(CommitOutcome.Unwritable);

            CommitResult result = Judge(plan, average, encounter);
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

    /// <summary>Plans a sync: the window that is due, and the blocks that exchanges have changed.</summary>
    public void Plan(CopyPlan plan, CopyWindow due)
    {
        lock (_writer)
        {
            plan.Begin(NeedsWholeModel ? Model : due.In(Layout), due);
            if (due.HasSkippedSince(Window))
                plan.Add(due.Previous.In(Layout));
            for (int block = 0; block < Model.EndBlock && _hasRemoteUpdates; block++)
            {
                if (!Newest!.Shares(_synced, block))
                    plan.Add(block);
            }
        }
    }

    /// <summary>
    /// Applies the updates from exchanges to the planned blocks of the live model, <c>x ← x + (newest − synced)</c>, and
    /// publishes the result. If readers hold every snapshot, the training progress is published by a later call.
    /// </summary>
    /// <param name="model">The live model.</param>
    /// <param name="plan">The blocks that are in host memory. Those that change are marked in it.</param>
    /// <param name="loss">The loss that is sent with it.</param>
    /// <returns>The result, or null if a state transfer now requires a plan for the whole model.</returns>
    public SyncResult? Sync(IParameterSet model, CopyPlan plan, double loss)
    {
        lock (_writer)
        {
            if (NeedsWholeModel && !plan.IsWhole)
                return null;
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
    public bool PublishRead(StagedBlocks blocks, in StagedRead read)
    {
        lock (_writer)
        {
            if (_isDisposed || NeedsWholeModel)
                return true;
            _isStaged = true;
            Snapshot? next = blocks.Bytes > 0 ? store.TryWrite() : null;
            bool? isFinite = next is null ? null : ModelUpdate.AddProgress(blocks, Newest!, _synced, next);
            if (_sampler.Trained(blocks.Reserved) && isFinite != false && float.IsFinite(TensorPrimitives.Sum(_sampler.Step)))
                policies.Learned(_sampler.Step, _sampler.Correction);
            if (read.IsCorrected)
                _sampler.Corrected(blocks.Reserved[_sampler.Bytes..]);
            if (isFinite == true)
            {
                clock.Shared(blocks.Ledger);
                lock (_publishing)
                    _window = read.Window;
                Publish(Stamp(next!, read.Loss));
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
            if (_isDisposed || NeedsWholeModel)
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
                Outer.Reset();
                _replacedAt = _lastSequence + 1;
            }

            clock.Shared();
            Publish(Stamp(next, loss));

            _sampler.Restart(model);
            MarkSynced(plan: null);
            return new(IsPublished: true, IsFinite: true);
        }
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
            // With windows, most blocks differ by unpublished steps anyway, so only the samples can reveal a modification.
            if (NeedsWholeModel || ((Window.Level > 0 || _isStaged) && !_sampler.HasChanged(model)))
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
            Outer.Reset();
        }
    }

    /// <summary>
    /// Replaces the final mean with the output of <paramref name="write"/>. Does nothing if readers hold every snapshot.
    /// </summary>
    public void RewriteMean(Action<Snapshot, Snapshot> write)
    {
        lock (_writer)
        {
            if (_isDisposed || store.TryWrite(Model) is not { } next)
                return;
            write(Newest!, next);
            Committing?.Invoke(new(ExchangeAction.Merge, Model), default, Newest, next);
            Publish(Stamp(next, Newest!.Loss));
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
            Outer.Reset();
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

        bool isJudged = policies.Outliers.CanJudge;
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
        using StreamingAverage average = AverageIn(mean).Begin(own, basis: own, plan.Range, plan.Factor);
        plan = result.Outcome == CommitOutcome.AppliedToOutlier ? plan with { Factor = 1 } : plan;
        if (plan.Factor < 1)
            average.ArrivedUntil(plan.Range.End);
        return average.IsFinite && average.TryComplete(own)
            ? Apply(plan, theirs, ledger, own, mean, result)
            : new(CommitOutcome.Rejected, double.PositiveInfinity);
    }

    private CommitResult Judge(in ExchangePlan plan, StreamingAverage average, in Encounter encounter)
    {
        double squared = average.SquaredDistance;
        Verdict verdict = plan.Action == ExchangeAction.Average
            ? policies.FragmentFilter.Judge(average, encounter, out squared)
            : Verdict.Accept;
        return ResultOf(verdict, squared);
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
        Stamp(next, Newest?.Loss ?? theirs.Loss);
        if (plan is { Action: ExchangeAction.Average, OuterGain: > 0 } && result.Outcome == CommitOutcome.Applied && !_isMerging)
            Outer.Step(next, Newest!, own!, plan.Range, plan.OuterGain);
        else
            Outer.Reset();
        Publish(next);
        _hasRemoteUpdates = true;
        if (plan.Action == ExchangeAction.Adopt)
            (_replacesModel, _replacedAt) = (true, next.Sequence);
        return result;
    }

    private SyncResult AddRemoteUpdates(IParameterSet model, CopyPlan plan, double loss)
    {
        bool hasStepped = _sampler.Trained(_sampler.Of(model));
        _isStaged = false;
        Snapshot? next = TryContinue(plan);
        bool isFinite = ModelUpdate.Sync(model, plan, Newest!, _synced, next);
        if (hasStepped && isFinite)
            policies.Learned(_sampler.Step, _sampler.Correction);
        lock (_publishing)
            _window = plan.Window;
        clock.Synced(isReplaced: false);
        if (isFinite && next is not null)
        {
            clock.Shared();
            Publish(Stamp(next, loss));
        }

        if (_hasRemoteUpdates)
            _sampler.Corrected(_sampler.Of(model));
        MarkSynced(plan);
        return new(isFinite && next is not null, isFinite);
    }

    /// <summary>
    /// Returns a snapshot with new memory for the planned blocks that shares all other blocks with the newest one, or null
    /// if no memory is free.
    /// </summary>
    private Snapshot? TryContinue(CopyPlan plan)
    {
        Snapshot? next = store.TryWrite();
        for (int block = 0; next is not null && block < Layout.Grid.Count; block++)
        {
            if (plan.Contains(block))
                next = next.TryAllocate(block) ? next : null;
            else
                next.Share(Newest!, block);
        }

        return next;
    }

    /// <summary>Overwrites the live model with the shared state.</summary>
    private void ReplaceModel(IParameterSet model, CopyPlan plan)
    {
        ModelUpdate.Mix(model, Model, Newest!, a: 1);
        plan.MarkChanged(Model);
        _sampler.Restart(model);
        MarkSynced(plan: null);
    }

    /// <summary>Records that the live model has the newest version of the planned blocks, or of all.</summary>
    private void MarkSynced(CopyPlan? plan)
    {
        bool hasMore = false;
        for (int block = 0; block < Layout.Grid.Count; block++)
        {
            if (plan?.Contains(block) ?? true)
                _synced.Share(Newest!, block);
            hasMore |= !_synced.Shares(Newest!, block);
        }

        (_hasRemoteUpdates, _replacesModel, _mayBeLoaded, _isMerging) = (hasMore, false, false, false);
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
