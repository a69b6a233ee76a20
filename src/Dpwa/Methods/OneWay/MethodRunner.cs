using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using Dpwa.Execution;
using Dpwa.FinalMerge;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.Tensors;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Calls a <see cref="OneWayMethod"/>, and owns the state that the method changes: the anchor, the pending changes and the outgoing
/// messages.
/// </summary>
/// <remarks>
/// <para>
/// The anchor is the copy of the model that the method shares. The worker's true weights are the live model with the pending changes
/// applied. Each operation on a block keeps the two consistent, so it locks only the block's stripe. Replacing the anchor locks all
/// stripes.
/// </para>
/// <para>
/// A run starts with <see cref="Begin"/> or <see cref="Adopt"/>. Each step calls <see cref="PlanRound"/>, <see cref="BeginRound"/>,
/// <see cref="Update"/> or <see cref="VisitCopy"/> for its blocks, and <see cref="EndRound"/>. The run ends with <see cref="Finish"/>.
/// <see cref="Receive"/> runs concurrently with all of these.
/// </para>
/// </remarks>
[SkipLocalsInit]
internal sealed class MethodRunner
{
    private readonly WorkerContext _context;
    private readonly WorkerPolicies _policies;
    private readonly long _elements;
    private readonly OneWayMethod _method;
    private readonly PendingChanges _pending;
    private readonly ChangeFilter _filter;
    private readonly Publisher _publisher;
    private readonly VisitSchedule _schedule;
    private readonly VisitCycles _cycles;
    private readonly bool _sharesAnchor;

    private volatile Snapshot? _anchor;

    /// <summary>Counts the changes of the anchor's identity, so that the rest of a packet does not reach another model.</summary>
    private volatile int _generation;

    /// <summary>The progress of the anchor's download; null if it was not downloaded.</summary>
    private ArrivingBlocks? _arriving;

    /// <summary>The first of this worker's own updates that was discarded since the last ledger was sent, for the log.</summary>
    private DiscardedUpdate? _discarded;

    private volatile bool _hasWholeAnchor;
    private volatile bool _hasFoundNotFinite;

    /// <summary>The method's first exception. The method runs on any thread, so this is kept for <see cref="ThrowIfFailed"/>.</summary>
    private ExceptionDispatchInfo? _error;

    public MethodRunner(
        WorkerContext context, Replica replica, WorkerPolicies policies, Publisher publisher, OneWayMethod method, bool sharesAnchor)
    {
        ParameterLayout layout = replica.Layout;
        var stripes = StripeMap.For(method, layout.Blocks.Length);
        var random = new Random(context.Peers.NextRandom(int.MaxValue));
        _context = context;
        _policies = policies;
        _elements = layout.Elements;
        _method = method;
        _sharesAnchor = sharesAnchor;
        Blocks = layout.Blocks;
        _pending = new(Blocks, stripes);
        _filter = new(context.Options.Policies.OutlierFilter, layout.Tensors.Length);
        _cycles = new(replica, _filter);
        _publisher = publisher;
        _schedule = new(Blocks, first: random.Next(Blocks.Length));
        LockStripes = new(context, stripes, () => new(_pending, _filter, _publisher, context.Peers, new(random.Next())));
    }

    public Piece[] Blocks { get; }

    public LockStripes LockStripes { get; }

    /// <inheritdoc cref="Publisher.Neighbors"/>
    public INeighbors? Neighbors => _publisher.Neighbors;

    /// <summary>Whether the worker has a whole anchor. It has none before its first step, while it copies one, and after the run.</summary>
    public bool HasAnchor => _hasWholeAnchor;

    /// <summary>Whether a visit has found a NaN or an infinity in a parameter since the last <see cref="ResetAll"/>.</summary>
    public bool HasFoundNotFinite { get => _hasFoundNotFinite; set => _hasFoundNotFinite = value; }

    /// <summary>The steps for which peers are still expected back. At 0, the anchor follows the weights while none is connected.</summary>
    public int OutageSteps { get; set; }

    /// <inheritdoc cref="Publisher.IsConnecting"/>
    public bool IsConnecting { get => _publisher.IsConnecting; set => _publisher.IsConnecting = value; }

    /// <inheritdoc cref="Publisher.HadPeers"/>
    public bool HadPeers { get => _publisher.HadPeers; set => _publisher.HadPeers = value; }

    /// <inheritdoc cref="Publisher.HasListeners"/>
    public bool HasListeners => _publisher.HasListeners;

    /// <summary>Whether the anchor follows the weights, so that their updates are never published.</summary>
    public bool IsAlone => !HasListeners && OutageSteps == 0 && !IsConnecting;

    /// <inheritdoc cref="PendingChanges.NeedsHost"/>
    public bool NeedsHost => _pending.NeedsHost;

    /// <summary>The changes that the live model lacks, for a device's jobs.</summary>
    public PendingChanges Pending => _pending;

    /// <summary>Prepares the pending updates for a device's jobs. It does nothing before the first job.</summary>
    public UpdatePacker Packer { get; } = new();

    /// <inheritdoc cref="Publisher.Workers"/>
    public int Workers => _publisher.Workers;

    /// <inheritdoc cref="VisitSchedule.StepsPerVisit"/>
    public double StepsPerVisit => _schedule.StepsPerVisit;

    /// <inheritdoc cref="Publisher.FillsLinks"/>
    public bool FillsLinks => _publisher.FillsLinks;

    /// <inheritdoc cref="Publisher.Rate"/>
    public double SendRate => _publisher.Rate;

    /// <summary>Called in each round with the bytes that all workers together may publish for a weight in a step that exchanges.</summary>
    public Action<double>? Budgeted { get; set; }

    /// <summary>The residual after the last step; null before that, and if the workers share no anchor.</summary>
    public Residual? Residual { get; set; }

    /// <inheritdoc cref="PendingChanges.Affects"/>
    public bool Affects(int block) => _pending.Affects(block);

    /// <inheritdoc cref="VisitSchedule.Step"/>
    public void Step() => _schedule.Step();

    /// <summary>Throws the first exception of the method since the last call, if there is one.</summary>
    public void ThrowIfFailed() => Interlocked.Exchange(ref _error, null)?.Throw();

    /// <summary>Sets the peers that messages go to.</summary>
    public void Connect(INeighbors? neighbors) => _publisher.Neighbors = neighbors;

    /// <summary>Takes over the lease of an anchor that equals the live model.</summary>
    public void Begin(Snapshot anchor)
    {
        using LockStripes.Scope all = LockStripes.EnterAll();
        Replace(anchor, isWhole: true);
        for (int block = 0; block < Blocks.Length; block++)
            _pending.Remove(block);
    }

    /// <summary>Records that a range of a peer's anchor has arrived. Messages change the blocks that are complete from now on.</summary>
    public void Arrived(Snapshot anchor, ByteRange range)
    {
        using LockStripes.Scope all = LockStripes.EnterAll();
        if (anchor != _anchor)
        {
            ResetAll();
            _filter.Reset();
            Replace(anchor.Lease(), isWhole: false);
        }

        foreach ((int block, ulong origin, byte[] message) in _arriving!.Add(range))
            TryReceive(_context.NameOf(origin), Select(block, origin), message);
    }

    /// <inheritdoc cref="ArrivingBlocks.SetRequested"/>
    public void SetRequested(Snapshot anchor, ByteRange range, bool isRequested)
    {
        Arrived(anchor, range: default);
        using LockStripes.Scope all = LockStripes.EnterAll();
        _arriving!.SetRequested(range, isRequested);
    }

    /// <summary>Records that all of a peer's anchor has arrived, so that the live model is reset to it.</summary>
    public void Adopt()
    {
        using LockStripes.Scope all = LockStripes.EnterAll();
        _hasWholeAnchor = _anchor is not null;
        _hasFoundNotFinite = false;
    }

    /// <summary>Gives up the anchor, and returns its lease; null if there is none.</summary>
    public Snapshot? Release()
    {
        using LockStripes.Scope all = LockStripes.EnterAll();
        Snapshot? anchor = _anchor;
        _anchor = null;
        _hasWholeAnchor = false;
        _generation++;
        return anchor;
    }

    /// <summary>Marks a block for a reset to the anchor.</summary>
    public void Reset(int block)
    {
        using (LockStripes.Enter(block))
            _pending.Reset(block);
    }

    /// <summary>Marks the whole model for a reset to the anchor.</summary>
    public void ResetAll()
    {
        using LockStripes.Scope all = LockStripes.EnterAll();
        for (int block = 0; block < Blocks.Length; block++)
            _pending.Reset(block);
        _hasFoundNotFinite = false;
    }

    /// <inheritdoc cref="PendingChanges.Trim"/>
    public void Trim()
    {
        using LockStripes.Scope all = LockStripes.EnterAll();
        Packer.Restart(bytes: 0);
        _pending.Trim();
    }

    /// <inheritdoc cref="VisitSchedule.Plan"/>
    public void PlanRound(List<int> round, TimeSpan time, Func<int, bool> tryClaim)
    {
        round.Clear();
        if (_hasWholeAnchor)
            _schedule.Plan(round, Math.Max(1, _method.VisitInterval), _publisher.HasRoom, time, tryClaim);
    }

    /// <summary>Divides the budget of the links among the blocks of a round.</summary>
    public void BeginRound(List<int> round)
    {
        if (round.Count == 0)
            return;
        double budget = _publisher.BeginRound();
        _schedule.Begin(round, budget);

        // The budget also falls in an outage, which says nothing about the link's speed.
        if (Workers > 1 && Neighbors is { IsStalled: false })
            Budgeted?.Invoke(Workers * budget / _publisher.StepsInRound * _context.Options.ExchangeEvery / _elements);
        if (_policies.HasJumped)
            _filter.Suspect(ChangeFilter.Self);
    }

    /// <summary>Sends the messages of a round, and records its duration.</summary>
    public void EndRound(List<int> round, TimeSpan duration)
    {
        if (round.Count == 0)
            return;
        _schedule.End(round, duration);
        if (_hasWholeAnchor)
            SendLedger();
        if (_schedule.IsBehind(_method.VisitInterval) && Workers > 1)
            _context.Log.Once("rare visits")?.VisitsAreRare(StepsPerVisit, _method.VisitInterval);
        _cycles.CountVisits(round.Count);
    }

    /// <summary>Sends the messages so far, or only the ledger.</summary>
    public void SendLedger()
    {
        _publisher.EndRound();
        DiscardedUpdate? discarded = Interlocked.Exchange(ref _discarded, null);
        if (discarded is null)
            return;
        _context.Log.Sometimes("own updates")?.OwnUpdatesDiscarded(discarded.Tensor, DecisionLog.Times(discarded.TimesUsual));
    }

    /// <summary>Applies the pending changes of a block to the live model, and visits it if that is due.</summary>
    /// <returns>true if the elements have changed; otherwise, false.</returns>
    public bool Update(int block, Span<byte> elements, bool visits)
    {
        using (LockStripes.Enter(block))
        {
            bool hasChanged = Apply(block, elements);
            if (visits)
                hasChanged |= Visit(block, elements, isLive: true);

            // The visit may have queued changes of its own.
            hasChanged |= Apply(block, elements);
            return hasChanged;
        }
    }

    /// <summary>Visits a copy of a block from a device.</summary>
    public void VisitCopy(int block, Span<byte> copy)
    {
        using (LockStripes.Enter(block))
        {
            _pending.CompleteRead(block, copy);
            _pending[block]?.ApplyTo(copy);
            Visit(block, copy, isLive: false);
            Packer.Pack(_pending[block]);
        }
    }

    /// <summary>Returns the squared distance between a block of the true weights and the anchor.</summary>
    public double DistanceOf(int block, ReadOnlySpan<byte> elements)
    {
        Span<byte> copy = stackalloc byte[elements.Length];
        elements.CopyTo(copy);
        using (LockStripes.Enter(block))
        {
            _pending[block]?.ApplyTo(copy);
            return TryMeasure(block, copy, out _)?.Norms.Residual.Squared ?? 0;
        }
    }

    /// <summary>
    /// Sets a block of the anchor to the live model after the last step, unless that has diverged, and keeps the difference in the
    /// <see cref="Residual"/>. Later messages change only these two.
    /// </summary>
    /// <param name="index">The block.</param>
    /// <param name="elements">Its elements in the live model.</param>
    /// <param name="takesChanges">false to drop the pending changes.</param>
    public void Finish(int index, ReadOnlySpan<byte> elements, bool takesChanges)
    {
        Span<byte> copy = stackalloc byte[elements.Length];
        elements.CopyTo(copy);
        using (LockStripes.Enter(index))
        {
            if (takesChanges)
                _pending[index]?.ApplyTo(copy);
            if (TryMeasure(index, copy, out _) is { } block)
                FinishBlock(block, copy);
            _pending.Reset(index);
        }
    }

    /// <summary>Visits all parameters once more after <see cref="Finish"/>. Returns false if the budget may have limited that.</summary>
    /// <param name="budget">The bytes for each peer.</param>
    /// <param name="steps">The number of steps whose visits this one replaces.</param>
    public bool PublishResidual(double budget, int steps)
    {
        // Each block has its own budget. A residual that is confined to a few, as in an embedding, exceeds those before the total.
        long allBytes = 0, limitedBytes = 0;
        for (int index = 0; index < Blocks.Length; index++)
        {
            using (LockStripes.Enter(index))
            {
                if (!_hasWholeAnchor)
                    return false;
                if (Blocks[index].Tensor.Role != TensorRole.Parameter)
                    continue;
                WeightBlock block = Select(index, ChangeFilter.Self);
                block.Steps = steps;
                block.Budget = budget * block.Length / _elements;
                long before = _publisher.MessageBytes;
                CallVisit(block, block.RestoreResidual());
                long bytes = _publisher.MessageBytes - before;
                allBytes += bytes;
                limitedBytes += bytes > block.Budget / 2 ? bytes : 0;
            }
        }

        SendLedger();
        return limitedBytes <= allBytes / 2;
    }

    /// <summary>Passes the messages of a valid packet to the method.</summary>
    /// <param name="origin">The sender.</param>
    /// <param name="messages">The part of the packet after its status.</param>
    public Reception Receive(ulong origin, WireReader messages)
    {
        string peer = _context.NameOf(origin);
        int generation = _generation;
        var reception = new Reception(IsApplied: _hasWholeAnchor);
        bool hasAnswered = false;
        int count = 0;
        for (; !messages.Rest.IsEmpty; count++)
        {
            ReadOnlySpan<byte> message = PacketFormat.ReadMessage(ref messages, Blocks.Length, out int index);
            using (LockStripes.Enter(index))
            {
                if (_anchor is null || generation != _generation)
                    return reception with { IsApplied = false };
                if (!_hasWholeAnchor && !_arriving!.IsComplete(index))
                {
                    // Only absolute values can be applied again to the parts that already have them.
                    if (_sharesAnchor && Blocks[index].Tensor.Role == TensorRole.Parameter)
                        _arriving.Hold(index, origin, message);
                    continue;
                }

                WeightBlock block = Select(index, origin);
                if (block.Tensor.Role == TensorRole.MovingAverage || !TryReceive(peer, block, message))
                    reception = reception with { IsApplied = false, IsMalformed = true };
                else if (block.TimesUsual > 0)
                    reception = reception with { IsApplied = false, TimesUsual = Math.Max(reception.TimesUsual, block.TimesUsual) };
                hasAnswered |= block.HasSent;
                Packer.Pack(_pending[index]);
            }
        }

        if (hasAnswered)
            _publisher.Flush();
        _cycles.CountMessages(count, Workers);
        return reception with { IsSuspect = _filter.IsSuspect(origin) };
    }

    private void FinishBlock(WeightBlock block, ReadOnlySpan<byte> elements)
    {
        if (!CheckFinite(block))
            return;

        // If the program has edited the block, all workers have made the same edit. It belongs to the anchor, and is no residual.
        if (_filter.IsEdit(Blocks[block.Index].Index, block))
        {
            elements.CopyTo(block.Elements);
            return;
        }

        if (block.Workers > 1 && HasDiverged(block))
            return;
        if (block.Tensor.Role == TensorRole.Parameter)
            Residual?.Set(block.Index, block.Residual);
        elements.CopyTo(block.Elements);
    }

    private void Replace(Snapshot anchor, bool isWhole)
    {
        if (anchor != _anchor)
            ResetMethod();
        _anchor?.Dispose();
        _anchor = anchor;
        _hasWholeAnchor = isWhole;
        _hasFoundNotFinite = false;
        _arriving = isWhole ? null : new ArrivingBlocks(Blocks);
        _generation++;
    }

    private void ResetMethod()
    {
        try
        {
            _method.Reset(Blocks.Length);
        }
        catch (Exception e)
        {
            _error ??= ExceptionDispatchInfo.Capture(e);
        }
    }

    private bool Apply(int block, Span<byte> elements)
    {
        if (!_hasWholeAnchor || !_pending.Affects(block))
            return false;
        if (_pending[block] is { } change)
            change.ApplyTo(elements);
        else
            Blocks[block].In(_anchor!).CopyTo(elements);
        _pending.Remove(block);
        return true;
    }

    /// <summary>Returns true if the visit has pulled the weights, which may have changed live elements; otherwise, false.</summary>
    private bool Visit(int index, Span<byte> elements, bool isLive)
    {
        if (_hasFoundNotFinite)
            return false;
        if (TryMeasure(index, elements, out ReadOnlySpan<float> weights) is not { } block)
            return false;
        if (!CheckFinite(block))
            return false;
        ShareResidual(block, elements, weights);
        return block.CompletePull(elements, isLive);
    }

    /// <summary>Lets the method publish a block's residual, unless that is discarded, held back, or taken by the anchor alone.</summary>
    private void ShareResidual(WeightBlock block, ReadOnlySpan<byte> elements, ReadOnlySpan<float> weights)
    {
        int index = block.Index;
        if (_filter.IsEdit(Blocks[index].Index, block))
        {
            // The program has edited the block, as by pruning. All workers make the same edit, so publishing it would apply it twice.
            elements.CopyTo(block.Elements);
            return;
        }

        if (HasDiverged(block))
        {
            // The block is reset to the anchor, because subtracting so large a residual would round the weights away. A worker
            // without peers keeps its weights, as it would without Dpwa.
            if (block.Workers > 1)
                _pending.Reset(index);
            return;
        }

        bool isPrivate = block.Tensor.Role == TensorRole.MovingAverage;
        _cycles.Record(block);

        // Weight decay also moves the rows that no batch uses, so an idle block's residual need not be 0.
        bool isIdle = isPrivate || (_sharesAnchor && block.Norms.Residual.Largest <= _cycles.TypicalResidual / 10);
        block.Steps = _schedule.StepsSinceVisit(index);
        block.Budget = _schedule.TakeBudget(index, isIdle);
        if (isPrivate || IsAlone)
            elements.CopyTo(block.Elements);
        else if (_publisher.HasReceivers)
            CallVisit(block, weights);
    }

    private void CallVisit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        try
        {
            _method.Visit(block, weights);
        }
        catch (Exception e)
        {
            _error ??= ExceptionDispatchInfo.Capture(e);
        }
    }

    private bool TryReceive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        try
        {
            if (_sharesAnchor)
                return _method.Receive(peer, block, message);

            Span<float> before = stackalloc float[block.Length];
            block.Anchor.CopyTo(before);
            bool isValid = _method.Receive(peer, block, message);
            _cycles.RecordMessage(block, before);
            return isValid;
        }
        catch (Exception e)
        {
            _error ??= ExceptionDispatchInfo.Capture(e);
            return true;
        }
    }

    private WeightBlock Select(int index, ulong source)
    {
        WeightBlock block = LockStripes[index];
        block.Select(_anchor!, Residual, index, source);
        return block;
    }

    /// <summary>Selects a block, and computes its residual. Returns null if it has no anchor, or is about to be reset to that.</summary>
    private WeightBlock? TryMeasure(int index, ReadOnlySpan<byte> elements, out ReadOnlySpan<float> weights)
    {
        weights = [];
        if (!_hasWholeAnchor || _pending.Resets(index))
            return null;
        WeightBlock block = Select(index, ChangeFilter.Self);
        weights = block.Measure(elements);
        return block;
    }

    /// <summary>
    /// Returns true if a block is finite, and otherwise arranges for its repair. One bad batch can make a running variance
    /// non-finite. Then only the statistic is restored, and not the whole model.
    /// </summary>
    private bool CheckFinite(WeightBlock block)
    {
        if (float.IsFinite(block.Norms.Residual.Squared))
            return true;
        if (block.Tensor.Role == TensorRole.Parameter)
            _hasFoundNotFinite = true;
        else
            _pending.Reset(block.Index);
        return false;
    }

    /// <summary>Judges a residual. A program may reset its running statistics, so they count only while its parameters diverge.</summary>
    private bool HasDiverged(WeightBlock block)
    {
        bool isJudged = block.Tensor.Role switch
        {
            TensorRole.Parameter => true,
            TensorRole.Statistic => _sharesAnchor && _filter.IsSuspect(ChangeFilter.Self),
            _ => false,
        };
        if (!isJudged)
            return false;

        bool isOutlier = block.IsOutlier(block.Norms.Residual.Largest);
        if (isOutlier && block.Workers > 1)
            _discarded ??= new(block.Tensor.Name, block.TimesUsual);
        return isOutlier;
    }

    private sealed record DiscardedUpdate(string Tensor, double TimesUsual);
}

/// <summary>The result of <see cref="MethodRunner.Receive"/>.</summary>
/// <param name="IsApplied">Whether all messages have been applied to a whole anchor, so that the packet's ledger counts.</param>
/// <param name="IsMalformed">Whether a message was malformed.</param>
/// <param name="IsSuspect">Whether the sender has had an outlier lately, in this packet or an earlier one.</param>
/// <param name="TimesUsual">How many times larger than usual the largest outlier in this packet was; 0 if there was none.</param>
internal readonly record struct Reception(bool IsApplied, bool IsMalformed = false, bool IsSuspect = false, double TimesUsual = 0);
