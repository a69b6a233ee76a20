using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.FinalMerge;
using Dpwa.Methods.OneWay;
using Dpwa.Peers;
using Dpwa.Replication;
using Dpwa.Tensors;

namespace Dpwa;

/// <summary>A block of the model during a call of a <see cref="OneWayMethod"/>, and the operations that the method can use.</summary>
/// <remarks>
/// <para>
/// Besides the live weights, each worker has one copy of the model in host memory, the <i>anchor</i>. The engine sets it to the weights at
/// the start, after a load, and while no peer is connected. A worker that joins late copies it, and a model with a NaN is restored from it,
/// so the method must keep it close to the weights.
/// </para>
/// <para>
/// The anchor has the model's element type. Methods compute in float32, whatever that type is. Changes of the live weights are queued,
/// and take effect in order at the end of a step.
/// </para>
/// </remarks>
public sealed class WeightBlock
{
    /// <summary>The maximum number of values in a block.</summary>
    public const int MaxLength = 4096;

    /// <summary>The maximum size of a message in bytes.</summary>
    public const int MaxMessageBytes = 64 * 1024;

    private readonly PendingChanges _changes;
    private readonly ChangeFilter _filter;
    private readonly Publisher? _publisher;
    private readonly PeerTable _peers;
    private readonly float[] _widened = new float[MaxLength];
    private readonly float[] _weights = new float[MaxLength];
    private readonly float[] _residual = new float[MaxLength];
    private Snapshot _anchor = null!;
    private Residual? _lastResidual;
    private Piece _piece;
    private bool _isWidened;
    private bool _isMeasured;
    private float _pull;

    internal WeightBlock(PendingChanges changes, ChangeFilter filter, Publisher? publisher, PeerTable peers, Random random)
    {
        _changes = changes;
        _filter = filter;
        _publisher = publisher;
        _peers = peers;
        Random = random;
    }

    /// <summary>The index of the block, which is the same on all workers.</summary>
    public int Index { get; private set; }

    /// <summary>The number of values in the block.</summary>
    public int Length { get; private set; }

    /// <summary>The tensor that the block is part of.</summary>
    public TensorInfo Tensor => _piece.Tensor;

    /// <summary>The number of workers that are connected, including this one.</summary>
    public int Workers { get; private set; }

    /// <summary>The names of all workers of the run in rank order, including this one and those that are not connected.</summary>
    public IReadOnlyList<string> Names => _peers.Names;

    /// <summary>The rank of this worker, which is its index in <see cref="Names"/>.</summary>
    public int Rank => _peers.Self;

    /// <summary>In a visit, the number of steps since the block's last visit; otherwise, 0.</summary>
    public int Steps { get; internal set; }

    /// <summary>
    /// In a visit, the number of bytes that you can send to each peer for this block; otherwise, 0. A message to all counts once, and
    /// an answer counts towards the visits. Keep to it on average, or messages are delayed and then dropped.
    /// </summary>
    public double Budget { get; internal set; }

    /// <summary>A random number generator. Use it to keep simulations reproducible.</summary>
    public Random Random { get; }

    /// <summary>The values of the anchor. The span is valid until the anchor is changed.</summary>
    public ReadOnlySpan<float> Anchor
    {
        get
        {
            if (_isWidened)
                return _widened.AsSpan(0, Length);
            _isWidened = Type != ElementType.Float32;
            return NarrowTypes.AsFloats(Elements, Type, _widened);
        }
    }

    /// <summary>In a visit, the weights minus the anchor as it was before the visit; otherwise, empty.</summary>
    public ReadOnlySpan<float> Residual => _residual.AsSpan(0, _isMeasured ? Length : 0);

    /// <summary>The ID of the worker whose change is judged: the sender of the message, or 0 in a visit.</summary>
    private ulong Source { get; set; }

    /// <summary>How many times larger than usual the change was if <see cref="IsOutlier"/> has rejected one; otherwise, 0.</summary>
    internal double TimesUsual { get; private set; }

    /// <summary>Whether the current call has sent a message.</summary>
    internal bool HasSent { get; private set; }

    /// <summary>The norms that <see cref="Measure"/> has found.</summary>
    internal (Norms Residual, Norms Anchor) Norms { get; private set; }

    internal Span<byte> Elements => _piece.In(_anchor);

    private ElementType Type => _piece.Tensor.Type;

    /// <summary>Reads some values of the anchor, which is faster than <see cref="Anchor"/> for a few.</summary>
    /// <param name="indices">The positions in the block.</param>
    /// <param name="values">Receives one value for each index.</param>
    public void GetAnchor(ReadOnlySpan<int> indices, Span<float> values) => NarrowTypes.Gather(Elements, Type, indices, values);

    /// <summary>Sets some values of the anchor.</summary>
    /// <param name="indices">The positions in the block.</param>
    /// <param name="values">One value for each index. Each is replaced with the nearest finite value of the element type.</param>
    /// <exception cref="ArgumentException">A value is not finite.</exception>
    public void SetAnchor(ReadOnlySpan<int> indices, Span<float> values)
    {
        ThrowUnlessFinite(values, indices.Length);
        _isWidened = false;
        _lastResidual?.Clear(Index, indices);
        NarrowTypes.Scatter(Elements, Type, indices, values);
    }

    /// <summary>Sets all values of the anchor, each to the nearest finite value of the element type.</summary>
    /// <exception cref="ArgumentException">The number of values is not <see cref="Length"/>, or a value is not finite.</exception>
    public void SetAnchor(ReadOnlySpan<float> values)
    {
        ThrowUnlessFinite(values, Length);
        Span<float> clamped = _widened.AsSpan(0, Length);
        TensorPrimitives.Clamp(values, -Type.MaxValue(), Type.MaxValue(), clamped);
        NarrowTypes.FromFloats(clamped, Type, Elements);
        _isWidened = false;
    }

    /// <summary>Queues <c>x ← x + change</c> for all live weights. A running variance falls by at most half.</summary>
    /// <param name="change">One value for each weight of the block.</param>
    /// <exception cref="ArgumentException">The number of values is not <see cref="Length"/>, or a value is not finite.</exception>
    public void Add(ReadOnlySpan<float> change)
    {
        ThrowUnlessFinite(change, Length);
        _changes.Add(Index, change);
    }

    /// <summary>
    /// In a visit, moves the live weights towards the anchor: <c>x ← x + share · (anchor − weights)</c>. It works like
    /// <see cref="Add"/>, but is faster, comes last in the visit, and uses the anchor as the visit leaves it. Several shares add up.
    /// </summary>
    /// <param name="share">The share of the distance, from 0 to 1.</param>
    /// <exception cref="ArgumentException">The share is out of range.</exception>
    /// <exception cref="InvalidOperationException">The block is not being visited.</exception>
    public void Pull(float share)
    {
        if (!_isMeasured)
            throw new InvalidOperationException("A pull needs the weights, so it is possible only during a visit.");
        _pull += share is >= 0 and <= 1 ? share : throw new ArgumentException("The share must be from 0 to 1.", nameof(share));
    }

    /// <summary>Queues <c>x[i] ← scale · x[i] + offset</c> for some live weights of the block.</summary>
    /// <param name="indices">The positions in the block.</param>
    /// <param name="scale">The factor, from 0 to 1.</param>
    /// <param name="offsets">One offset for each index.</param>
    /// <exception cref="ArgumentException">An index or the factor is out of range, or an offset is missing or not finite.</exception>
    public void Update(ReadOnlySpan<int> indices, float scale, ReadOnlySpan<float> offsets)
    {
        ThrowUnlessFinite(offsets, indices.Length);
        if (scale is not (>= 0 and <= 1) || indices.ContainsAnyExceptInRange(0, Length - 1))
            throw new ArgumentException($"The indices must be from 0 to {Length - 1}, and the scale from 0 to 1.", nameof(indices));
        _changes.Update(Index, indices, scale, offsets);
    }

    /// <summary>Sends a message about this block to all peers.</summary>
    /// <exception cref="ArgumentException">The message is longer than <see cref="MaxMessageBytes"/>.</exception>
    public void SendToAll(ReadOnlySpan<byte> message) => _publisher!.ToAll(Index, Checked(message));

    /// <summary>
    /// Sends a message about this block to one peer that is directly connected. The peer is drawn at random or by
    /// <see cref="DpwaOptions.Rule"/>, once for all blocks that a step visits.
    /// </summary>
    /// <returns>false if no peer is available, so that the message is not sent; otherwise, true.</returns>
    /// <exception cref="ArgumentException">The message is longer than <see cref="MaxMessageBytes"/>.</exception>
    public bool SendToOne(ReadOnlySpan<byte> message) => _publisher!.ToOne(Index, Checked(message));

    /// <summary>Sends a message about this block to a peer, such as the sender of the message that you are receiving.</summary>
    /// <param name="peer">The name of the peer.</param>
    /// <param name="message">The message.</param>
    /// <returns>false if that peer is not directly connected, so that the message is not sent; otherwise, true.</returns>
    /// <exception cref="ArgumentException">The message is longer than <see cref="MaxMessageBytes"/>.</exception>
    public bool SendTo(string peer, ReadOnlySpan<byte> message) =>
        _publisher!.To(peer ?? throw new ArgumentNullException(nameof(peer)), Index, Checked(message));

    /// <summary>
    /// Judges a change that a peer proposes. Returns true if it is far larger than usual for this tensor, so that the message should be
    /// ignored; otherwise, false. The engine logs such a rejection, and ends it if large changes keep coming.
    /// </summary>
    /// <param name="change">The largest absolute difference between a proposed value and the anchor.</param>
    public bool IsOutlier(float change)
    {
        TimesUsual = _filter.Judge(Source, _piece.Index, change, this);
        return TimesUsual > 0;
    }

    /// <summary>Moves to the block of the next call.</summary>
    /// <remarks>After the last step, a change of the anchor also clears the value in the last residual, if there is one.</remarks>
    internal void Select(Snapshot anchor, Residual? lastResidual, int index, ulong source)
    {
        _anchor = anchor;
        _lastResidual = lastResidual;
        Index = index;
        _piece = anchor.Layout.Blocks[index];
        Source = source;
        Length = _piece.Count;
        Workers = _publisher?.Workers ?? _peers.WorkerCount;
        _isWidened = false;
        _isMeasured = false;
        HasSent = false;
        _pull = 0;
        Steps = 0;
        Budget = 0;
        TimesUsual = 0;
    }

    /// <summary>Computes the <see cref="Residual"/> and the <see cref="Norms"/> for some weights, and returns those as float32.</summary>
    internal ReadOnlySpan<float> Measure(ReadOnlySpan<byte> weights)
    {
        _isMeasured = true;
        Norms = BlockKernels.Subtract(weights, Elements, Type, _weights, _residual.AsSpan(0, Length));
        return Type == ElementType.Float32 ? MemoryMarshal.Cast<byte, float>(weights) : _weights.AsSpan(0, Length);
    }

    /// <summary>Takes the place of <see cref="Measure"/> after the last step, when the weights have overwritten the anchor.</summary>
    internal ReadOnlySpan<float> RestoreResidual()
    {
        _isMeasured = true;
        _lastResidual!.CopyTo(Index, _residual.AsSpan(0, Length));
        Anchor.CopyTo(_weights);
        return _weights.AsSpan(0, Length);
    }

    /// <summary>Queues the <see cref="Pull"/> of a visit. In the live model, it is applied at once if nothing is ahead of it.</summary>
    /// <param name="weights">The elements that were measured.</param>
    /// <param name="isLive">false if they are a copy from a device.</param>
    /// <returns>true if there was a pull; otherwise, false.</returns>
    internal bool CompletePull(Span<byte> weights, bool isLive)
    {
        if (_pull == 0)
            return false;
        if (Type == ElementType.BFloat16)
            CompletePull<ushort>(weights, isLive);
        else if (Type == ElementType.Float32)
            CompletePull<float>(weights, isLive);
        else
            _changes.Add(Index, Anchor, _weights, _pull);
        return true;
    }

    private void CompletePull<T>(Span<byte> weights, bool isLive)
        where T : unmanaged, INumberBase<T>
    {
        ReadOnlySpan<T> anchor = MemoryMarshal.Cast<byte, T>(Elements), x = MemoryMarshal.Cast<byte, T>(weights);
        if (isLive && !_changes.Affects(Index) && !Tensor.IsNeverNegative)
            BlockKernels.Add<T, T>(weights, anchor, x, _pull);
        else
            _changes.Add(Index, anchor, x, _pull);
    }

    private static void ThrowUnlessFinite(ReadOnlySpan<float> values, int count)
    {
        if (values.Length != count)
            throw new ArgumentException($"Expected {count} values, but got {values.Length}.", nameof(values));
        if (count > 0 && !TensorPrimitives.IsFiniteAll(values))
            throw new ArgumentException("The values contain a NaN or an infinity.", nameof(values));
    }

    private ReadOnlySpan<byte> Checked(ReadOnlySpan<byte> message)
    {
        HasSent = true;
        return message.Length <= MaxMessageBytes
            ? message
            : throw new ArgumentException($"The message has {message.Length} bytes, but the limit is {MaxMessageBytes}.", nameof(message));
    }
}
