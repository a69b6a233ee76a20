using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Reconciliation;

namespace Dpwa.Replication;

/// <summary>
/// What a worker's model contains now: the ledgers of the live model and of the shared state, and its version. Each method
/// mirrors one way in which the weights can change.
/// </summary>
/// <remarks>
/// The <see cref="Ledger"/> is the measure of progress: the steps of all workers, the share of the plan and the position of the schedule
/// are all computed from it. Two counters remain beside it. <see cref="Step"/> counts this worker's own steps, from a peer's count after
/// a late join. <see cref="ModelVersion.Clock"/> is the original library's clock, which is averaged like the weights.
/// <para>
/// The <i>live model</i> is the one that the program trains. The <i>shared state</i> is the copy that peers read and
/// that exchanges change in the background. Each has its own ledger, because either can have steps that the other has
/// not received yet. One lock guards both ledgers and the version.
/// </para>
/// </remarks>
/// <param name="counter">The index of its step counter in a ledger.</param>
internal sealed class ReplicaLedgers(int counter)
{
    /// <summary>The limit of <see cref="MissedClock"/>. A slow receiver loses packets all the time, and would excuse any outlier.</summary>
    private const double MaxMissedClock = 32;

    private readonly Lock _lock = new();
    private readonly Ledger _live = new();
    private readonly Ledger _shared = new();
    private readonly Backlog _backlog = new();
    private ModelVersion _version;
    private long _step;
    private uint _newSteps;
    private double _grace;
    private double _missedClock;

    /// <summary>The description of the model if it is a final one from the relay, until the next step; otherwise, null.</summary>
    public FinalModel? Final { get; set; }

    /// <summary>Whether a packet has only its sender's last steps, as in sparse gossip, instead of all that its model contains.</summary>
    public bool IsSparse => Method == MethodKind.Sparse;

    /// <summary>The kind of the worker's method, which sets it when it is created.</summary>
    public MethodKind Method { get; set; }

    public PeerCoverage Peers { get; } = new();

    public LastingGaps LastingGaps { get; } = new();

    public ModelVersion Version
    {
        get
        {
            lock (_lock)
                return _version;
        }
    }

    /// <summary>The number of steps that have started.</summary>
    public long Step => Volatile.Read(ref _step);

    /// <summary>The last <see cref="Step"/> in which the live model was replaced: by a copy, a load, or a recovery from a NaN.</summary>
    public long ReplacedAt { get; private set; }

    /// <inheritdoc cref="Contender.Grace"/>
    public double Grace { get => Volatile.Read(ref _grace); set => Volatile.Write(ref _grace, value); }

    /// <summary>The description of the shared state as it is now.</summary>
    public ModelInfo Info
    {
        get
        {
            lock (_lock)
            {
                return new ModelInfo
                {
                    Version = _version,
                    Step = (ulong)_step,
                    ContainedSteps = _shared.ContainedSteps,
                    Grace = (float)Grace,
                };
            }
        }
    }

    /// <summary>The exact <see cref="Ledger.ContainedSteps"/> of the shared state.</summary>
    public long ContainedSteps
    {
        get
        {
            lock (_lock)
                return _shared.ContainedSteps;
        }
    }

    /// <summary>The <see cref="Ledger.KnownSteps"/> of the shared state.</summary>
    public long KnownSteps
    {
        get
        {
            lock (_lock)
                return _shared.KnownSteps;
        }
    }

    /// <summary>The part of the clock that comes from recent steps whose packets have not arrived.</summary>
    /// <remarks>Later packets overwrite the same weights, so each step that does arrive makes up for a lost one.</remarks>
    public double MissedClock => Volatile.Read(ref _missedClock);

    /// <summary>Returns the description of a snapshot at a time.</summary>
    public ModelInfo InfoOf(Snapshot snapshot, TimeSpan now) => new()
    {
        Version = snapshot.Version,
        Step = snapshot.Step,
        ContainedSteps = snapshot.Ledger.ContainedSteps,
        Grace = (float)Grace,
        Sequence = snapshot.Sequence,
        AgeMicroseconds = (ulong)Math.Max(0, (now - snapshot.PublishedAt).TotalMicroseconds),
        Loss = snapshot.Loss,
    };

    /// <summary>Copies the version and the ledger of the shared state to a snapshot.</summary>
    public void CopyTo(Snapshot next)
    {
        lock (_lock)
        {
            next.Version = _version;
            next.Step = (ulong)_step;
            next.Ledger.CopyFrom(_shared);
        }
    }

    /// <summary>Copies the ledger of the live model into another one, and returns that.</summary>
    public Ledger LiveLedger(Ledger copy)
    {
        lock (_lock)
            copy.CopyFrom(_live);
        return copy;
    }

    /// <summary>Copies the ledger of the shared state into another one, and returns that.</summary>
    public Ledger SharedLedger(Ledger copy)
    {
        lock (_lock)
            copy.CopyFrom(_shared);
        return copy;
    }

    /// <summary>Returns the ledger for a copy of the anchor, which lacks the steps that no packet has stood for yet.</summary>
    public Ledger AnchorLedger()
    {
        Ledger ledger = SharedLedger(copy: new Ledger());
        ledger.Gaps.UnionWith(ledger.Unsent);
        ledger.Unsent.Clear();
        return ledger;
    }

    /// <summary>Records the weights that the training starts from.</summary>
    public void Begin(InitialWeights weights, bool isFirstWorker)
    {
        lock (_lock)
            _version = _version with { InitialWeights = weights, IsFromFirst = isFirstWorker };
    }

    /// <summary>Continues from a checkpoint. Without a ledger, its steps count as this worker's.</summary>
    public void Restore(CheckpointState state, Ledger? ledger)
    {
        lock (_lock)
        {
            _version = new ModelVersion { Clock = state.Clock };
            _step = state.Step;
            _live.CopyFrom(ledger ?? new Ledger());
            _live.Unsent.Clear();
            if (ledger is null)
            {
                uint steps = (uint)Math.Min(state.Clock, int.MaxValue);
                _live.Steps[counter] = steps;
                _live.Received[counter] = steps;
            }

            _shared.CopyFrom(_live);
        }
    }

    /// <summary>Creates a plan from a request, unless the live model already has one with matching terms, and keeps its length.</summary>
    public void EnsurePlan(PlanRequest request, int rank, int worldSize, int exchangeEvery, bool keepsLength)
    {
        lock (_lock)
        {
            if (!keepsLength || !_live.Plan.Terms.Match(request.Terms))
                new PlanBuilder(request, _live, rank).Build(worldSize, exchangeEvery, _version.Clock);
        }
    }

    /// <summary>Counts the start of a step.</summary>
    public void BeginStep()
    {
        lock (_lock)
        {
            _version = _version with { Clock = _version.Clock + 1 };
            _step++;
        }
    }

    /// <summary>Counts a step that has changed the live model. Returns the part of the plan that its batches have added.</summary>
    public double RecordBatches(List<DrawnBatch> batches, in Tally tally)
    {
        lock (_lock)
        {
            double before = _live.Coverage;
            _live.Steps[counter]++;
            _live.Received[counter] = Math.Min(_live.Received[counter] + 1, _live.Steps[counter]);
            Final = null;
            if (_live.Plan.Exists)
                _live.Tallies[counter] += tally;
            foreach (DrawnBatch batch in batches)
            {
                batch.AddTo(_live);
                if (IsSparse && batch.Plan == _live.Plan)
                    AddUnsent(batch.Claims);
            }

            return _live.Coverage - before;
        }
    }

    /// <summary>Records the length of a shard of the stream, unless the live model has switched to another plan.</summary>
    public void ShardEnded(in TrainingPlan plan, int shard, long length)
    {
        lock (_lock)
        {
            if (_live.Plan == plan)
                _live.Stream!.Add(shard, length);
        }
    }

    /// <summary>Asks all workers to read some of the live model's gaps again, and gives up on others.</summary>
    public void Repeat(RangeSet samples, RangeSet abandoned)
    {
        lock (_lock)
        {
            _live.Abandon(abandoned);
            _live.Repeats.UnionWith(samples);

            // Two workers that ask at the same moment must not use the same number.
            _live.RepeatRequest = (_live.RepeatRequest / Ledger.Counters + 1) * Ledger.Counters + counter;
        }
    }

    /// <summary>Fills in the ledger of the next packet. Returns the steps for which that stands.</summary>
    /// <param name="ledger">Receives the ledger.</param>
    /// <param name="hasUpdates">false if this worker holds its updates back, so that a later packet stands for them.</param>
    /// <param name="workers">The workers that are connected, including this one.</param>
    public (int Counter, uint Count) FillPacketLedger(Ledger ledger, bool hasUpdates, int workers)
    {
        lock (_lock)
        {
            if (_backlog.MayBeMissed(hasUpdates, workers))
                ForgetBacklog();
            ledger.CopyFrom(_shared);
            if (IsSparse)
            {
                ledger.UnlistedGaps = ledger.Gaps.Length;
                ledger.Gaps.Clear();
            }

            if (!hasUpdates)
                _backlog.Hold();
            else if (IsSparse)
                _backlog.Publish(_step, _shared.Unsent, _newSteps, workers);

            // A peer must not copy this model for the steps that are about to follow.
            uint heldSteps = hasUpdates ? _backlog.Steps : _newSteps;
            if (IsSparse)
                ledger.Received[counter] -= Math.Min(heldSteps, ledger.Received[counter]);
            if (!hasUpdates)
            {
                ledger.Unsent.Clear();
                return default;
            }

            ledger.Unsent.ExceptWith(_backlog.Samples);
            _live.Unsent.ExceptWith(ledger.Unsent);
            _shared.Unsent.ExceptWith(ledger.Unsent);
            uint steps = _newSteps - heldSteps;
            _newSteps = heldSteps;
            return (counter, steps);
        }
    }

    /// <summary>Lets the next packet stand for all steps, because the residual is about to be handed over.</summary>
    public void ReleaseBacklog()
    {
        lock (_lock)
            _backlog.Clear();
    }

    /// <summary>Records that no later packet stands for the steps that the shared state has so far.</summary>
    public void ForgetUnsent()
    {
        lock (_lock)
        {
            _live.Unsent.ExceptWith(_shared.Unsent);
            _shared.Unsent.Clear();
            _backlog.Clear();
            _newSteps = 0;
        }
    }

    /// <summary>Records that the model has been reset to the anchor, and so lacks the steps that no packet has stood for.</summary>
    public void DropUnsent()
    {
        lock (_lock)
        {
            foreach (Ledger ledger in (Ledger[])[_live, _shared])
            {
                ledger.Gaps.UnionWith(ledger.Unsent);
                ledger.Received[counter] -= Math.Min(_newSteps, ledger.Received[counter]);
            }

            ForgetUnsent();
        }
    }

    /// <summary>Counts weights that the program has loaded.</summary>
    public void Load()
    {
        lock (_lock)
            _version = _version with { Loads = (byte)(_version.Loads + 1) };
        MarkReplaced();
    }

    /// <summary>Sets <see cref="ReplacedAt"/>. Only the training thread replaces the live model.</summary>
    public void MarkReplaced() => ReplacedAt = Step;

    /// <summary>
    /// Records that the live model has received the updates from exchanges, or has been replaced with the shared state.
    /// </summary>
    public void Synced(bool isReplaced)
    {
        lock (_lock)
        {
            Combine(_live, _shared, isReplaced);
            if (isReplaced)
                _missedClock = 0;
        }

        if (isReplaced)
            MarkReplaced();
    }

    /// <summary>Records that the live model becomes the shared state.</summary>
    public void CopyLiveToShared()
    {
        lock (_lock)
            _shared.CopyFrom(_live);
    }

    /// <summary>Records that the live model gets a correction from an earlier shared state.</summary>
    public void MergeIntoLive(Ledger shared)
    {
        lock (_lock)
            _live.Join(shared);
    }

    /// <summary>Adds the steps of a ledger to those of the shared state. This modifies <paramref name="ledger"/>.</summary>
    public void MergeIntoShared(Ledger ledger)
    {
        lock (_lock)
        {
            ledger.Join(_shared);
            _shared.CopyFrom(ledger);
        }
    }

    /// <inheritdoc cref="Ledger.AddGapsOf"/>
    public void AddGapsOf(Ledger source)
    {
        lock (_lock)
            _shared.AddGapsOf(source);
    }

    /// <summary>Updates the history after an exchange has changed the shared state.</summary>
    /// <param name="plan">The plan of the exchange.</param>
    /// <param name="own">The version that was sent to the peer.</param>
    /// <param name="theirs">The description of the peer's model.</param>
    /// <param name="ledger">The ledger of the peer's model.</param>
    /// <param name="keepsClock">true if the clock must not fall, because only the initial weights are replaced.</param>
    public void Apply(in ExchangePlan plan, in ModelVersion own, in ModelInfo theirs, Ledger ledger, bool keepsClock = false)
    {
        lock (_lock)
        {
            double clock = _version.Clock;
            ApplyTo(_shared, plan, own, theirs, ledger);
            if (keepsClock)
                _version = _version with { Clock = Math.Max(_version.Clock, clock) };
        }
    }

    /// <summary>Updates the history after a pull has changed the live model.</summary>
    public void Pulled(in ExchangePlan plan, in ModelInfo theirs, Ledger ledger)
    {
        lock (_lock)
            ApplyTo(_live, plan, _version, theirs, ledger);
    }

    /// <summary>
    /// Updates the history after a one-way message has changed the shared state. Averaging the clock with a delayed one would slow it
    /// down, so each step of any worker adds 1 / <paramref name="workers"/> instead.
    /// </summary>
    public void Received(in ModelInfo theirs, Ledger ledger, int workers)
    {
        lock (_lock)
        {
            long known = _shared.KnownSteps;
            long contained = _shared.ContainedSteps;
            if (IsSparse)
                _shared.AddUnsentOf(ledger, theirs.NewSteps);
            else
                _shared.Join(ledger);
            double gained = _shared.KnownSteps - known;
            double arrived = _shared.ContainedSteps - contained;
            double missed = gained - arrived;
            _missedClock = Math.Clamp(_missedClock + (missed - arrived) / workers, 0, MaxMissedClock);
            _version = _version with
            {
                Clock = Math.Max(_version.Clock + gained / workers, theirs.Clock),
                Loads = theirs.Version.IsLoadedAfter(_version) ? theirs.Version.Loads : _version.Loads,
            };
        }
    }

    /// <summary>Records that a peer's recent packets have had an outlier, so that its progress proves nothing.</summary>
    /// <remarks>Rejected packets look like lost ones, and must not excuse the distance to their sender.</remarks>
    public void Distrust(ulong peer)
    {
        Peers.Remove(peer);
        lock (_lock)
            _missedClock = 0;
    }

    /// <summary>Ends a step of a one-way method, after which the live model and the shared state contain the same steps.</summary>
    /// <param name="isIncomplete">See <see cref="ModelVersion.IsIncomplete"/>.</param>
    public void JoinLedgers(bool isIncomplete)
    {
        lock (_lock)
        {
            _live.Join(_shared);
            _newSteps += _live.Steps[counter] - _shared.Steps[counter];
            _shared.CopyFrom(_live);
            _version = _version with { IsIncomplete = isIncomplete };
        }
    }

    /// <summary>Makes this worker's last step count 1 / <paramref name="workers"/>, like those in <see cref="Received"/>.</summary>
    public void DiscountOwnStep(int workers)
    {
        lock (_lock)
            _version = _version with { Clock = Math.Max(0, _version.Clock - 1 + 1.0 / workers) };
    }

    /// <summary>Continues with the step of the peer whose model was copied before the first step.</summary>
    public void JoinedLate(long step) => Volatile.Write(ref _step, step);

    private static void Combine(Ledger target, Ledger source, bool isReplaced)
    {
        if (isReplaced)
            target.CopyFrom(source);
        else
            target.Join(source);
    }

    /// <summary>A batch that was drawn before a state transfer may lie beyond the new cursors, and then does not count.</summary>
    private void AddUnsent(List<StripeRange> claims)
    {
        foreach (StripeRange claim in claims)
        {
            if (claim.End <= _live.Cursors[claim.Stripe])
                _live.Unsent.Add(claim);
        }
    }

    private void ApplyTo(Ledger target, in ExchangePlan plan, ModelVersion own, in ModelInfo theirs, Ledger ledger)
    {
        ModelVersion now = _version;
        ModelVersion peer = theirs.Version;
        double peerWeight = plan.Factor;
        bool isReplaced = peerWeight == 1 && plan.Action != ExchangeAction.Mix;

        _version = plan.Action switch
        {
            _ when isReplaced => peer,
            ExchangeAction.Average => now with
            {
                // Other exchanges may have lowered the clock since this one began.
                Clock = Math.Clamp(now.Clock + peerWeight * (peer.Clock - own.Clock), 0, double.MaxValue),
                Loads = peer.IsLoadedAfter(now) ? peer.Loads : now.Loads,
            },
            ExchangeAction.Mix => now with { Clock = peerWeight * peer.Clock + (1 - peerWeight) * now.Clock },
            _ => now,
        };
        if (peerWeight == 0)
            return;

        // A rejected model gets no credit for its peer's steps, because the peer takes none for its steps. Otherwise, an
        // outlier would get ahead of the healthy workers, until they replaced their models with it as stale.
        if (plan.Action == ExchangeAction.Average && theirs.Rejects)
            target.JoinSamples(ledger);
        else
            Combine(target, ledger, isReplaced);
        if (isReplaced)
            Peers.Clear();
        Grace = 0;
    }

    /// <summary>Lets no packet stand for the backlog, so that the peers repeat its steps. The caller holds the lock.</summary>
    private void ForgetBacklog()
    {
        _live.Unsent.ExceptWith(_backlog.Samples);
        _shared.Unsent.ExceptWith(_backlog.Samples);
        _newSteps -= Math.Min(_newSteps, _backlog.Steps);
        _backlog.Clear();
    }
}
