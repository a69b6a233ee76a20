using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Policies;
using Dpwa.Protocol;

namespace Dpwa.Replicas;

/// <summary>
/// The shared state: the parameters that peers average with, separate from the live model. Only two things change it: an exchange, by
/// <see cref="Commit"/>, and the training thread, by <see cref="Sync"/>. Each state is an immutable snapshot.
/// </summary>
/// <param name="store">The memory of the snapshots.</param>
/// <param name="clock">The worker's clock.</param>
/// <param name="policies">The worker's policies.</param>
/// <param name="gate">The worker's gate, which protects these two and <see cref="Newest"/>.</param>
/// <param name="now">Returns the worker's time.</param>
internal sealed class Replica(SnapshotStore store, ReplicaClock clock, WorkerPolicies policies, Lock gate, Func<TimeSpan> now) : IDisposable
{
    private readonly List<StreamingAverage> _averages = [];
    private readonly StepSampler _sampler = new(store.Layout);
    private ulong _lastSequence;

    /// <summary>The state that the live model last had in common with the replica.</summary>
    private Snapshot? _synced;

    /// <summary>The number of the last snapshot that does not continue the one before: after a takeover or a load.</summary>
    private ulong _replacedAt;

    // Notes for the next sync.
    private bool _replacesModel, _mayBeLoaded, _hasOptimizerUpdates;

    /// <summary>Held while the next state is written. Take it before the gate.</summary>
    public Lock Writer { get; } = new();

    /// <summary>The state that peers get. The first one is a copy of the live model; until then, null.</summary>
    public Snapshot? Newest { get; private set; }

    /// <summary>Whether exchanges have changed the state since the last <see cref="Sync"/>.</summary>
    public bool HasRemoteUpdates => Newest is not null && Newest != _synced;

    /// <summary>Called before a commit takes effect, for tests, with the peer's message, the own state and the next one, if any.</summary>
    public Action<ExchangePlan, MessageHeader, Snapshot, Snapshot?>? Committing { get; set; }

    /// <summary>Called with each snapshot that peers get, for tests.</summary>
    public Action<Snapshot>? Published { get; set; }

    /// <summary>
    /// Returns a payload that averages a peer's snapshot with <paramref name="own"/> while it arrives; null if readers hold every snapshot.
    /// A snapshot in shared memory is added to the newest state at once, which saves a pass if the trainer has published since.
    /// </summary>
    public StreamingAverage? TryBeginAverage(in ExchangePlan plan, Snapshot own, bool isInMemory)
    {
        lock (Writer)
        {
            if (store.TryWrite(kept: _synced) is not { } next)
                return null;
            return plan.Action == ExchangeAction.Average
                ? AverageIn(next).Begin(own, basis: isInMemory ? Newest! : own, plan.Range, factor: null)
                : AverageIn(next).Begin(Newest!, basis: Newest!, plan.Range, plan.Factor);
        }
    }

    /// <summary>
    /// Applies an exchange, wholly or not at all: <c>next ← newest + a·(theirs − own)</c>. Every model of a peer that enters the shared
    /// state passes these checks.
    /// </summary>
    /// <param name="plan">The plan.</param>
    /// <param name="payload">The peer's parameters, which have arrived intact and finite.</param>
    /// <param name="theirs">The peer's message.</param>
    /// <param name="own">The snapshot for which the plan was made.</param>
    /// <param name="encounter">The facts for the outlier filter.</param>
    public CommitResult Commit(in ExchangePlan plan, IncomingPayload payload, in MessageHeader theirs, Snapshot own, in Encounter encounter)
    {
        lock (Writer)
        {
            if (own.Sequence < _replacedAt)
                return new(CommitOutcome.Stale);
            if (plan.Action == ExchangeAction.Adopt && JoinsIfOvertaken(theirs))
                return new(CommitOutcome.Stale);
            if (plan.Action == ExchangeAction.Donate)
                return Apply(plan, theirs, own, next: null, new(CommitOutcome.Applied));

            using StreamingAverage? buffered = payload is StreamingAverage ? null : TryBeginAverage(plan, own, isInMemory: true);
            buffered?.Read(payload);
            if ((buffered ?? payload as StreamingAverage) is not { IsFinite: true } average)
                return new(CommitOutcome.Unwritable);

            CommitResult result = Judge(plan, average, encounter);
            if (!result.IsApplied)
                return result;
            if (plan.Action == ExchangeAction.Merge && result.Outcome == CommitOutcome.AppliedToOutlier)
                average.Overwrite(payload);
            if (plan.Action == ExchangeAction.Average && policies.Outliers.RejectsOptimizerState(average.MeasureSecondMoments()))
                average.DropOptimizerState();
            return average.TryComplete(Newest!)
                ? Apply(plan with { Range = average.Range }, theirs, own, average.Result, result)
                : new(CommitOutcome.Unwritable);
        }
    }

    /// <summary>
    /// Gives the live model what exchanges have changed, <c>x ← x + (newest − synced)</c>, and publishes the result. If readers hold every
    /// snapshot, the progress stays in the model until the next call.
    /// </summary>
    /// <param name="model">The live model.</param>
    /// <param name="loss">The loss that is sent with it.</param>
    /// <param name="recovers">Whether the shared state replaces a model that is not finite.</param>
    public SyncResult Sync(IParameterSet model, double loss, bool recovers)
    {
        lock (Writer)
        {
            double moved = _mayBeLoaded ? ModelDistance.Between(model, _synced!).Squared : 0;
            _mayBeLoaded = moved != 0 && !policies.Outliers.IsSmallChange(moved);
            SyncResult result =
                Newest is null || _mayBeLoaded ? PublishCopy(model, loss)
                : _replacesModel ? ReplaceModel(model, isFinite: true)
                : AddRemoteUpdates(model, loss);
            return result.IsFinite || Newest is null || !recovers ? result : ReplaceModel(model, isFinite: false);
        }
    }

    /// <summary>Publishes the live model as it is. In the original's pull, this is all that changes the shared state.</summary>
    public SyncResult PublishCopy(IParameterSet model, double loss)
    {
        lock (Writer)
        {
            if (store.TryWrite(kept: _synced) is not { } next)
                return new(IsPublished: false, IsFinite: true, HasChangedModel: false);
            if (!ModelUpdate.Publish(model, next))
                return new(IsPublished: false, IsFinite: false, HasChangedModel: false);
            lock (gate)
            {
                if (_mayBeLoaded)
                {
                    clock.Load();
                    policies.Isolation.Loaded(clock.Round);
                    _replacedAt = _lastSequence + 1;
                }

                Publish(next, loss);
            }

            MarkSynced();
            return new(IsPublished: true, IsFinite: true, HasChangedModel: false);
        }
    }

    /// <summary>
    /// Notes that the program has loaded weights. Unless they have hardly changed, the next sync publishes them as they are.
    /// </summary>
    public void WeightsLoaded()
    {
        lock (Writer)
            _mayBeLoaded = _synced is not null;
    }

    /// <summary>
    /// Publishes the live model for the final merge as it is, if the program has changed it a little since the last step, as a constraint
    /// or a mask does. The last exchanges would undo that, so they are dropped if they are small. Returns false if a sync is needed
    /// instead.
    /// </summary>
    public bool TryPublishConstrained(IParameterSet model, double loss)
    {
        lock (Writer)
        {
            if (_synced is null || _replacesModel || _mayBeLoaded)
                return false;

            // A larger change may be a jump, which a sync notes.
            double changed = ModelDistance.Between(model, _synced).Squared;
            bool isConstrained = changed > 0 && policies.Outliers.IsSmallChange(changed)
                && policies.Outliers.IsSmallChange(ModelDistance.Between(Newest!, _synced).Squared);
            if (!isConstrained || !PublishCopy(model, loss).IsPublished)
                return false;
            _replacedAt = Newest!.Sequence;
            return true;
        }
    }

    /// <summary>Lets the next sync replace the live model with the state, which only the final merge changes until then.</summary>
    public void BeginMerge()
    {
        lock (Writer)
            (_replacesModel, _mayBeLoaded, _synced) = (true, false, null);
    }

    /// <summary>Frees the memory. An exchange that is still running changes nothing any more.</summary>
    public void Dispose()
    {
        lock (Writer)
            store.Dispose();
    }

    /// <summary>
    /// Returns true if this worker's model has gained more work during the transfer than the one that should replace it. It then only joins
    /// the peer's lineage, so that the two average from now on: on a slow network, each further takeover would be overtaken too.
    /// </summary>
    private bool JoinsIfOvertaken(in MessageHeader theirs)
    {
        lock (gate)
        {
            bool isOvertaken = clock.Version.Work > theirs.Version.Work;
            if (isOvertaken)
                clock.JoinLineage(theirs);
            return isOvertaken;
        }
    }

    private CommitResult Judge(in ExchangePlan plan, StreamingAverage average, in Encounter encounter)
    {
        OutlierFilter filter = policies.Outliers;
        Verdict verdict = plan.Action switch
        {
            ExchangeAction.Average when !filter.TryAccept(average.SquaredDistance, encounter.Peer) =>
                filter.Judge(average.Measure(), encounter),
            ExchangeAction.Adopt when filter.CanJudge => filter.JudgeTakeover(average.Measure(), encounter),
            ExchangeAction.Merge when filter.CanJudge && plan.Factor > 0 => filter.JudgeFinal(average.Measure(), encounter),
            _ => Verdict.Accept,
        };
        CommitOutcome outcome = verdict switch
        {
            Verdict.Accept => CommitOutcome.Applied,
            Verdict.Tolerate => CommitOutcome.Tolerated,
            Verdict.OwnIsOutlier => CommitOutcome.AppliedToOutlier,
            _ => CommitOutcome.Rejected,
        };
        return new(outcome, verdict == Verdict.Accept ? 0 : filter.TimesUsual(average.SquaredDistance));
    }

    private CommitResult Apply(in ExchangePlan plan, in MessageHeader theirs, Snapshot own, Snapshot? next, CommitResult result)
    {
        Committing?.Invoke(plan, theirs, own, next);
        lock (gate)
        {
            clock.Apply(plan, own.Version, theirs);
            if (next is null)
                return result;
            Publish(next, Newest!.Loss);
        }

        _hasOptimizerUpdates |= plan.Range.End > store.Layout.Range(withOptimizerState: false).End;
        if (plan.Action == ExchangeAction.Adopt)
            (_replacesModel, _replacedAt) = (true, next.Sequence);
        return result;
    }

    private SyncResult AddRemoteUpdates(IParameterSet model, double loss)
    {
        bool hasStepped = _sampler.Observe(model, Newest!, _synced!), hasUpdates = HasRemoteUpdates;

        // The optimizer's state is always a mean of valid states. A difference added to it could leave a second moment of almost 0.
        double optimizerFactor = !_hasOptimizerUpdates ? 0 : hasStepped ? 0.5 : 1;
        Snapshot? next = store.TryWrite(kept: _synced);
        bool isFinite = ModelUpdate.Sync(model, Newest!, _synced!, next, optimizerFactor, out bool hasRestored);
        lock (gate)
        {
            if (hasStepped && isFinite)
                policies.Learned(_sampler.Step, _sampler.Correction);
            if (isFinite && next is not null)
                Publish(next, loss);
        }

        MarkSynced();
        return new(isFinite && next is not null, isFinite, hasUpdates || hasRestored);
    }

    /// <summary>Overwrites the live model. The optimizer keeps its own state, unless a peer's has come or it may not be finite.</summary>
    private SyncResult ReplaceModel(IParameterSet model, bool isFinite)
    {
        ModelUpdate.Mix(model, store.Layout.Range(withOptimizerState: _hasOptimizerUpdates || !isFinite), Newest!, a: 1);
        MarkSynced();
        return new(IsPublished: false, isFinite, HasChangedModel: true);
    }

    private void MarkSynced() => (_synced, _replacesModel, _mayBeLoaded, _hasOptimizerUpdates) = (Newest, false, false, false);

    private void Publish(Snapshot next, double loss)
    {
        (next.Sequence, next.Version, next.Round) = (++_lastSequence, clock.Version, (ulong)clock.Round);
        (next.Loss, next.PublishedAt, Newest) = (loss, now(), next);
        store.Published(next);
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
