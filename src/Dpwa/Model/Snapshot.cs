using Dpwa.Progress;

namespace Dpwa.Model;

/// <summary>
/// An immutable version of the published parameters. It shares the blocks that have not changed with other snapshots (copy-on-write), and
/// its memory is reused only when no reader has a lease on it.
/// </summary>
internal sealed class Snapshot : IPayload
{
    private readonly BlockPool _pool;
    private readonly BlockGrid _grid;
    private readonly int[] _slots;
    private int _leases;

    /// <summary>Creates a snapshot without blocks.</summary>
    public Snapshot(ParameterLayout layout, BlockPool pool)
    {
        (Layout, _grid, _pool, _slots) = (layout, layout.Grid, pool, new int[layout.Grid.Count]);
        _slots.AsSpan().Fill(BlockPool.None);
    }

    /// <summary>The layout of the parameters.</summary>
    public ParameterLayout Layout { get; }

    /// <summary>The sequence number of the snapshot, counted from the start of the worker.</summary>
    public ulong Sequence { get; internal set; }

    /// <summary>The version of the model when the worker published the snapshot.</summary>
    public ModelVersion Version { get; internal set; }

    /// <summary>The work that the snapshot contains.</summary>
    public Ledger Ledger => field ??= new();

    /// <summary>The worker's loss when it published the snapshot.</summary>
    public double Loss { get; internal set; }

    /// <summary>The number of steps that the worker had started when it published the snapshot.</summary>
    public ulong Round { get; internal set; }

    /// <summary>The time of publication, by the worker's own time.</summary>
    public TimeSpan PublishedAt { get; internal set; }

    /// <inheritdoc/>
    public long Length => Layout.PayloadLength;

    /// <summary>Whether a reader has a lease.</summary>
    public bool IsLeased => Volatile.Read(ref _leases) > 0;

    /// <summary>
    /// Whether a one-way method still changes the values in place, as its anchor. The version and the ledger are then those of the
    /// worker's clock, not those of the snapshot.
    /// </summary>
    public bool IsMutable { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>The slot of each block in the pool.</summary>
    public ReadOnlySpan<int> Slots => _slots;

    /// <summary>The snapshot as the memory for a peer's parameters. Disposing that ends a lease.</summary>
    public IncomingPayload Incoming => field ??= new(this, Layout);

    /// <inheritdoc/>
    public Memory<byte> Slice(long offset, long length)
    {
        int block = _grid.BlockAt(offset), end = block + 1;
        Memory<byte> memory = _pool.From(_slots[block])[(int)(offset - _grid.OffsetOf(block))..];

        // Merge adjacent slots, so that they are sent or received in one socket call.
        while (_grid.OffsetOf(end) < offset + length && _slots[end] == _slots[end - 1] + 1)
            end++;
        return memory[..(int)Math.Min(Math.Min(length, memory.Length), _grid.OffsetOf(end) - offset)];
    }

    /// <summary>A faster <see cref="Slice"/> for a piece.</summary>
    public Span<byte> SpanOf(scoped in Piece piece) =>
        _pool.From(_slots[piece.Block]).Span.Slice((int)(piece.Offset - _grid.OffsetOf(piece.Block)), piece.Length);

    /// <summary>Returns true if another snapshot has the same version of a block; otherwise, false.</summary>
    public bool Shares(Snapshot other, int block) => _slots[block] == other._slots[block];

    /// <summary>Makes a block share its memory with another snapshot. Only the writer of this snapshot may call it.</summary>
    public void Share(Snapshot other, int block) => _pool.Assign(ref _slots[block], other._slots[block]);

    /// <summary>Allocates uninitialized memory for a block that has none. Returns false if the pool is exhausted.</summary>
    public bool TryAllocate(int block)
    {
        if ((_slots[block] = _pool.TryTake()) == BlockPool.None)
            return false;

        // The padding between tensors is sent too, and must not reveal old memory.
        foreach (ref readonly Piece piece in Layout.PiecesOf(block, block + 1))
        {
            if (piece.End % ParameterLayout.Alignment != 0)
                Slice(piece.End, ParameterLayout.Aligned(piece.End) - piece.End).Span.Clear();
        }

        return true;
    }

    /// <summary>Releases all blocks.</summary>
    public void Clear()
    {
        foreach (ref int slot in _slots.AsSpan())
            _pool.Assign(ref slot, BlockPool.None);
    }

    /// <summary>
    /// Takes a lease. Call it only on the published snapshot or as the writer, so that a lease never races with a write.
    /// </summary>
    public Snapshot Lease()
    {
        Interlocked.Increment(ref _leases);
        return this;
    }

    /// <summary>Ends a lease.</summary>
    public void Dispose()
    {
        int left = Interlocked.Decrement(ref _leases);
        if (left < 0)
            throw new InvalidOperationException("A lease was disposed twice.");
    }
}
