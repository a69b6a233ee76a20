using System.Numerics.Tensors;
using System.Runtime.ExceptionServices;
using Dpwa.Monitoring;
using Dpwa.Run.Ending;
using Dpwa.Run.Policies;
using Dpwa.Run.Replicas;
using Dpwa.Tensors;
using Dpwa.Tensors.Averaging;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Receives the changes of a block for a device. Returns false if there is no room for them.</summary>
internal delegate bool ChangeSink(int block, BlockChange change);

/// <summary>
/// Calls a <see cref="OneWayMethod"/>, one call at a time, and owns the state that the method changes: the anchor, the pending changes and
/// the outgoing messages.
/// </summary>
/// <remarks>
/// <para>
/// The anchor is the copy of the model that the method shares. The worker's true weights are the live model with the pending changes
/// applied. Each operation on a block keeps the two consistent, so the lock is held only for one block or one packet.
/// </para>
/// <para>
/// A run starts with <see cref="Begin"/> or <see cref="Adopt"/>. Each step calls <see cref="NextRound"/>, <see cref="BeginRound"/>,
/// <see cref="Update"/> or <see cref="VisitCopy"/> for its blocks, and <see cref="EndRound"/>. The run ends with <see cref="Finish"/>.
/// <see cref="Receive"/> runs concurrently with all of these.
/// </para>
/// </remarks>
internal sealed class MethodRunner
{
    /// <summary>The pending changes may take this memory, or half a byte per weight if that is more.</summary>
    private const long MinPendingBytes = 64 << 20;

    private readonly Lock _lock = new();
    private readonly MethodParts _parts;
    private readonly OneWayMethod _method;
    private readonly PendingChanges _pending;
    private readonly ChangeFilter _filter;
    private readonly Publisher _publisher;
    private readonly VisitSchedule _schedule;

    // The selected block, and its weights and residual as float32. They are valid only under the lock.
    private readonly WeightBlock _block;
    private readonly float[] _weights = new float[WeightBlock.MaxLength], _residual = new float[WeightBlock.MaxLength];

    private Snapshot? _anchor;

    /// <summary>For each block, the bytes that have arrived while the anchor is downloaded.</summary>
    private int[] _arrived = [];

    private double _budgetPerValue;
    private (int Visits, double Residual, double Size) _cycle;
    private (string Tensor, double Times)? _discarded;
    private volatile bool _hasWholeAnchor, _hasFoundNotFinite;
    private ExceptionDispatchInfo? _error;

    public MethodRunner(MethodParts parts, OneWayMethod method)
    {
        ParameterLayout layout = parts.Replica.Layout;
        _parts = parts;
        _method = method;
        Blocks = layout.Blocks;
        _pending = new(Blocks.Length, MaxPendingBytes);
        _filter = new(parts.Context.Options.Policies.OutlierFilter, layout.Tensors.Length);
        _publisher = new(parts);
        var random = new Random(parts.Context.Peers.NextRandom(int.MaxValue));
        _schedule = new(Blocks, Math.Max(1, method.VisitInterval), first: random.Next(Blocks.Length));
        _block = new(_pending, _filter, _publisher, parts.Context.Peers, random);
    }

    public Piece[] Blocks { get; }

    /// <summary>Whether the worker has a whole anchor. It has none before its first step, while it copies one, and after the run.</summary>
    public bool HasAnchor => _hasWholeAnchor;

    /// <summary>Whether a visit has found a NaN or an infinity in a parameter since the last <see cref="ResetAll"/>.</summary>
    public bool HasFoundNotFinite { get => _hasFoundNotFinite; set => _hasFoundNotFinite = value; }

    /// <inheritdoc cref="PendingChanges.HasResets"/>
    public bool HasResets => _pending.HasResets;

    /// <inheritdoc cref="Publisher.Workers"/>
    public int Workers => _publisher.Workers;

    /// <inheritdoc cref="VisitSchedule.StepsPerVisit"/>
    public double StepsPerVisit => _schedule.StepsPerVisit;

    /// <inheritdoc cref="Publisher.Rate"/>
    public double SendRate => _publisher.Rate;

    /// <inheritdoc cref="WeightBlock.Residual"/>
    public Residual? Residual { get => _block.Residual; set => _block.Residual = value; }

    private long MaxPendingBytes => Math.Max(MinPendingBytes, _parts.Replica.Layout.Elements / 2);

    /// <inheritdoc cref="PendingChanges.Affects"/>
    public bool Affects(int block) => _pending.Affects(block);

    /// <inheritdoc cref="VisitSchedule.Step"/>
    public void Step() => _schedule.Step();

    /// <summary>Throws the first exception of the method since the last call, if there is one.</summary>
    public void ThrowIfFailed() => Interlocked.Exchange(ref _error, null)?.Throw();

    /// <summary>Raises the limit of the pending changes.</summary>
    public void AllowPending(long bytes)
    {
        lock (_lock)
            _pending.MaxBytes = MaxPendingBytes + bytes;
    }

    /// <summary>Sets the peers that messages go to.</summary>
    public void Connect(INeighbors? neighbors)
    {
        lock (_lock)
            _publisher.Neighbors = neighbors;
    }

    /// <summary>Takes over the lease of an anchor that equals the live model.</summary>
    public void Begin(Snapshot anchor)
    {
        lock (_lock)
        {
            Replace(anchor, isWhole: true);
            for (int block = 0; block < Blocks.Length; block++)
                _pending.Remove(block);
        }
    }

    /// <summary>Records that a range of a peer's anchor has arrived. Messages change the blocks that are complete from now on.</summary>
    public void Arrived(Snapshot anchor, ByteRange range)
    {
        lock (_lock)
        {
            if (anchor != _anchor)
            {
                ResetAll();
                _filter.Reset();
                Replace(anchor.Lease(), isWhole: false);
            }

            int first = ~Array.BinarySearch(Blocks, default, Comparer<Piece>.Create((block, _) => block.End > range.Start ? 1 : -1));
            for (int block = first; block < Blocks.Length && Blocks[block].Offset < range.End; block++)
                _arrived[block] += Blocks[block].Within(range).Length;
        }
    }

    /// <summary>Records that all of a peer's anchor has arrived, so that the live model is reset to it.</summary>
    public void Adopt()
    {
        lock (_lock)
        {
            _hasWholeAnchor = _anchor is not null;
            _hasFoundNotFinite = false;
        }
    }

    /// <summary>Gives up the anchor, and returns its lease; null if there is none.</summary>
    public Snapshot? Release()
    {
        lock (_lock)
        {
            Snapshot? anchor = _anchor;
            _anchor = null;
            _hasWholeAnchor = false;
            return anchor;
        }
    }

    /// <summary>Marks a block for a reset to the anchor.</summary>
    public void Reset(int block)
    {
        lock (_lock)
            _pending.Reset(block);
    }

    /// <summary>Marks the whole model for a reset to the anchor.</summary>
    public void ResetAll()
    {
        lock (_lock)
        {
            for (int block = 0; block < Blocks.Length; block++)
                _pending.Reset(block);
            _hasFoundNotFinite = false;
        }
    }

    /// <inheritdoc cref="VisitSchedule.Next"/>
    public VisitRound NextRound(TimeSpan time, Func<int, bool>? tryClaim = null)
    {
        lock (_lock)
            return _hasWholeAnchor ? _schedule.Next(_publisher.HasRoom, time, tryClaim) : default;
    }

    /// <summary>Divides the budget of the links, up to a number of bytes for each peer, among the blocks of a round.</summary>
    public void BeginRound(in VisitRound round, double maxBytes = double.PositiveInfinity)
    {
        if (round.Count == 0)
            return;
        lock (_lock)
        {
            _budgetPerValue = Math.Min(_publisher.Budget, maxBytes) / Math.Max(1, round.Values);
            if (_parts.Policies.HasJumped)
                _filter.Suspect(source: 0);
        }
    }

    /// <summary>Sends the messages of a round, and records its duration.</summary>
    public void EndRound(in VisitRound round, TimeSpan duration)
    {
        if (round.Count == 0)
            return;
        ModelDistance? usual = null;
        lock (_lock)
        {
            _schedule.Measured(round, duration);
            if (_hasWholeAnchor)
                _publisher.EndRound();
            if (_cycle.Visits >= Blocks.Length)
            {
                _filter.EndCycle();
                usual = new(_cycle.Residual, _cycle.Size, _cycle.Size);
                _cycle = default;
            }
        }

        if (usual is { Squared: > 0 } distance)
            _parts.Replica.RecordDistance(distance);
        if (_pending.HasOverflowed)
            _parts.Context.Log.Visible.Once("pending changes")?.UnpublishedProgressDropped();
        ReportDiscarded();
    }

    /// <summary>Sends the ledger after the last step.</summary>
    public void SendLedger()
    {
        lock (_lock)
            _publisher.EndRound();
        ReportDiscarded();
    }

    /// <summary>Applies the pending changes of a block to the live model, and visits it if that is due.</summary>
    /// <returns>true if the elements have changed; otherwise, false.</returns>
    public bool Update(int block, Span<byte> elements, bool visits)
    {
        lock (_lock)
        {
            bool hasChanged = Apply(block, elements);
            if (!visits)
                return hasChanged;
            Visit(block, elements);
            return Apply(block, elements) || hasChanged;
        }
    }

    /// <summary>
    /// Visits a copy of a block from a device. All changes that the device had not applied before the read are still pending.
    /// </summary>
    public void VisitCopy(int block, Span<byte> copy)
    {
        lock (_lock)
        {
            _pending[block]?.ApplyTo(copy, Blocks[block].Tensor);
            Visit(block, copy);
        }
    }

    /// <summary>Hands the pending changes of a block to a device. Returns false if they do not fit, so that they stay pending.</summary>
    public bool TryHandOver(int block, ChangeSink sink)
    {
        lock (_lock)
        {
            if (_pending.Coalesced(block) is not { } change)
                return true;
            if (!sink(block, change))
                return false;
            _pending.Remove(block);
            return true;
        }
    }

    /// <summary>Returns the squared distance between a block of the true weights and the anchor.</summary>
    public double DistanceOf(int block, ReadOnlySpan<byte> elements)
    {
        Span<byte> copy = stackalloc byte[elements.Length];
        elements.CopyTo(copy);
        lock (_lock)
        {
            _pending[block]?.ApplyTo(copy, Blocks[block].Tensor);
            return _hasWholeAnchor && !_pending.Resets(block) ? SelectAndMeasure(block, copy) : 0;
        }
    }

    /// <summary>
    /// Sets a block of the anchor to the live model after the last step, unless that has diverged, and keeps the difference in the
    /// <see cref="Residual"/>. Later messages change only these two.
    /// </summary>
    /// <param name="block">The block.</param>
    /// <param name="elements">Its elements in the live model.</param>
    /// <param name="takesChanges">false to drop the pending changes.</param>
    public void Finish(int block, ReadOnlySpan<byte> elements, bool takesChanges)
    {
        Span<byte> copy = stackalloc byte[elements.Length];
        elements.CopyTo(copy);
        lock (_lock)
        {
            if (takesChanges)
                _pending[block]?.ApplyTo(copy, Blocks[block].Tensor);
            bool isUsable = _hasWholeAnchor && !_pending.Resets(block) && CheckFinite(block, SelectAndMeasure(block, copy));
            if (isUsable && (Workers == 1 || IsEdited(block) || !JudgeDivergence()))
            {
                // All workers make the same edit, so it belongs to the anchor.
                if (_block.Tensor.Role == TensorRole.Parameter && !IsEdited(block))
                    Residual?.Set(block, _residual.AsSpan(0, _block.Length));
                copy.CopyTo(_block.Elements);
            }

            _pending.Reset(block);
        }
    }

    /// <summary>Passes the messages of a valid packet to the method.</summary>
    /// <param name="origin">The sender.</param>
    /// <param name="messages">The part of the packet after its status.</param>
    public Reception Receive(ulong origin, WireReader messages)
    {
        string peer = _parts.Context.NameOf(origin);
        lock (_lock)
        {
            var reception = new Reception(IsApplied: _hasWholeAnchor);
            int sent = _publisher.Messages;
            while (_anchor is not null && !messages.Rest.IsEmpty)
            {
                ReadOnlySpan<byte> message = PacketFormat.ReadMessage(ref messages, Blocks.Length, out int block);
                if (!_hasWholeAnchor && _arrived[block] < Blocks[block].Length)
                    continue;
                Select(block, origin);
                if (Blocks[block].Tensor.Role == TensorRole.MovingAverage || !TryReceive(peer, message))
                    reception = reception with { IsApplied = false, IsMalformed = true };
                else if (_block.TimesUsual > 0)
                    reception = reception with { IsApplied = false, TimesUsual = Math.Max(reception.TimesUsual, _block.TimesUsual) };
            }

            if (_publisher.Messages != sent)
                _publisher.Flush();
            return reception with { IsSuspect = _filter.IsSuspect(origin) };
        }
    }

    private void Replace(Snapshot anchor, bool isWhole)
    {
        if (anchor != _anchor)
            ResetMethod();
        _anchor?.Dispose();
        _anchor = anchor;
        _hasWholeAnchor = isWhole;
        _hasFoundNotFinite = false;
        _arrived = isWhole ? [] : new int[Blocks.Length];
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
            change.ApplyTo(elements, Blocks[block].Tensor);
        else
            Blocks[block].In(_anchor!).CopyTo(elements);
        _pending.Remove(block);
        return true;
    }

    private void Visit(int block, ReadOnlySpan<byte> elements)
    {
        int steps = _schedule.Visit(block);
        _cycle.Visits++;
        if (!_hasWholeAnchor || _hasFoundNotFinite || _pending.Resets(block))
            return;
        double squared = SelectAndMeasure(block, elements);
        if (!CheckFinite(block, squared))
            return;
        _filter.Saw(Math.Abs(TensorPrimitives.MaxMagnitude(_block.Anchor)));
        if (IsEdited(block))
        {
            // All workers make the same edit, so publishing it would apply it twice.
            elements.CopyTo(_block.Elements);
            return;
        }

        if (JudgeDivergence())
        {
            // Without peers, the worker trains as it would alone, and only its anchor waits.
            if (Workers > 1)
                DiscardResidual();
            return;
        }

        _cycle.Residual += squared;
        _cycle.Size += TensorPrimitives.SumOfSquares(_block.Anchor);
        if (Workers == 1 || _block.Tensor.Role == TensorRole.MovingAverage)
        {
            elements.CopyTo(_block.Elements);
            return;
        }

        (_block.Steps, _block.Budget) = (steps, _budgetPerValue * _block.Length);
        try
        {
            _method.Visit(_block, NarrowTypes.AsFloats(elements, _block.Tensor.Type, _weights));
        }
        catch (Exception e)
        {
            _error ??= ExceptionDispatchInfo.Capture(e);
        }
    }

    private bool TryReceive(string peer, ReadOnlySpan<byte> message)
    {
        try
        {
            return _method.Receive(peer, _block, message);
        }
        catch (Exception e)
        {
            _error ??= ExceptionDispatchInfo.Capture(e);
            return true;
        }
    }

    private void Select(int block, ulong source)
    {
        _block.Select(_anchor!, block, Blocks[block], source);
        _block.Workers = Workers;
    }

    /// <summary>Selects a block, and computes its residual. Returns the squared norm of that.</summary>
    private double SelectAndMeasure(int block, ReadOnlySpan<byte> elements)
    {
        Select(block, source: 0);
        TensorPrimitives.Subtract(NarrowTypes.AsFloats(elements, _block.Tensor.Type, _weights), _block.Anchor, _residual);
        return TensorPrimitives.SumOfSquares<float>(_residual.AsSpan(0, _block.Length));
    }

    /// <summary>
    /// One bad batch can make a running variance non-finite. Then only the statistic is restored, and not the whole model.
    /// </summary>
    private bool CheckFinite(int block, double squared)
    {
        if (double.IsFinite(squared))
            return true;
        if (_block.Tensor.Role == TensorRole.Parameter)
            _hasFoundNotFinite = true;
        else
            _pending.Reset(block);
        return false;
    }

    private bool IsEdited(int block) => _block.Tensor.Role == TensorRole.Parameter
        && _filter.IsEdit(Blocks[block].Index, _block.Anchor, _residual.AsSpan(0, _block.Length));

    /// <summary>Judges the residual of the selected block.</summary>
    private bool JudgeDivergence()
    {
        if (_block.Tensor.Role != TensorRole.Parameter
            || !_block.IsOutlier(Math.Abs(TensorPrimitives.MaxMagnitude<float>(_residual.AsSpan(0, _block.Length)))))
            return false;
        _discarded ??= Workers > 1 ? (_block.Tensor.Name, _block.TimesUsual) : null;
        return true;
    }

    private void DiscardResidual()
    {
        Span<float> change = _residual.AsSpan(0, _block.Length);
        TensorPrimitives.Negate(change, change);
        _block.Add(change);
    }

    private void ReportDiscarded()
    {
        (string Tensor, double Times)? discarded;
        lock (_lock)
        {
            discarded = _discarded;
            _discarded = null;
        }

        if (discarded is var (tensor, times))
            _parts.Context.Log.Visible.Sometimes("own updates")?.OwnUpdatesDiscarded(tensor, DecisionLog.Times(times));
    }
}

/// <summary>The result of <see cref="MethodRunner.Receive"/>.</summary>
/// <param name="IsApplied">Whether all messages have been applied to a whole anchor, so that the packet's ledger counts.</param>
/// <param name="IsMalformed">Whether a message was malformed.</param>
/// <param name="IsSuspect">Whether the sender has had an outlier lately, in this packet or an earlier one.</param>
/// <param name="TimesUsual">How many times larger than usual the largest outlier in this packet was; 0 if there was none.</param>
internal readonly record struct Reception(bool IsApplied, bool IsMalformed = false, bool IsSuspect = false, double TimesUsual = 0);
