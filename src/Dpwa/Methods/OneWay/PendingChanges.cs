using Dpwa.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>The changes that wait for the training thread, block by block. The caller holds the lock of the block's lane.</summary>
/// <remarks>A block can instead be marked for a <i>reset</i> to the anchor, which replaces or restores a model.</remarks>
/// <param name="blocks">The blocks.</param>
/// <param name="lanes">Their lanes.</param>
internal sealed class PendingChanges(Piece[] blocks, LaneMap lanes)
{
    private static readonly BlockChange ResetMark = new([]);

    private readonly BlockChange?[] _changes = new BlockChange?[blocks.Length];
    private readonly (Stack<BlockChange> Changes, Stack<byte[]> Additions)[] _spare =
        [.. Enumerable.Range(0, lanes.Count).Select(_ => (new Stack<BlockChange>(), new Stack<byte[]>()))];
    private int _forHost;
    private long _updates;

    /// <summary>The number of updates of single values so far. It needs no lock.</summary>
    public long Updates => Volatile.Read(ref _updates);

    /// <summary>Whether any block is crowded or waits for a reset, which a device cannot apply. It needs no lock.</summary>
    public bool NeedsHost => Volatile.Read(ref _forHost) > 0;

    /// <summary>Returns the changes of a block; null if it has none, or waits for a reset.</summary>
    public BlockChange? this[int block] => _changes[block] == ResetMark ? null : _changes[block];

    /// <summary>Returns true if a block has changes, or waits for a reset; otherwise, false. It needs no lock.</summary>
    public bool Affects(int block) => _changes[block] is not null;

    public bool Resets(int block) => _changes[block] == ResetMark;

    /// <inheritdoc cref="WeightBlock.Add"/>
    public void Add(int block, ReadOnlySpan<float> change, float scale) => Edit(block)?.Add(change, scale);

    /// <inheritdoc cref="WeightBlock.Update"/>
    public void Update(int block, ReadOnlySpan<int> indices, float scale, ReadOnlySpan<float> offsets)
    {
        if (Edit(block) is not { IsCrowded: var wasCrowded } change)
            return;
        change.Update(indices, scale, offsets);
        Interlocked.Add(ref _updates, indices.Length);
        if (change.IsCrowded && !wasCrowded)
            Interlocked.Increment(ref _forHost);
    }

    /// <summary>Marks a block for a reset. Its changes are dropped until then.</summary>
    public void Reset(int block)
    {
        Interlocked.Increment(ref _forHost);
        Remove(block);
        _changes[block] = ResetMark;

        // The end of a run resets all blocks, and needs this memory for the residual.
        _spare[lanes.Of(block)].Changes.Clear();
        _spare[lanes.Of(block)].Additions.Clear();
    }

    /// <summary>Removes the changes or the mark of a block.</summary>
    public void Remove(int block)
    {
        if (Resets(block) || this[block] is { IsCrowded: true })
            Interlocked.Decrement(ref _forHost);
        if (this[block] is { } change)
        {
            change.Clear();
            _spare[lanes.Of(block)].Changes.Push(change);
        }

        _changes[block] = null;
    }

    /// <summary>Returns the changes of a block, to append to; null if it waits for a reset.</summary>
    private BlockChange? Edit(int block)
    {
        if (!Affects(block))
        {
            (Stack<BlockChange> changes, Stack<byte[]> additions) = _spare[lanes.Of(block)];
            BlockChange change = changes.TryPop(out BlockChange? free) ? free : new(additions);
            change.Block = blocks[block];
            _changes[block] = change;
        }

        return this[block];
    }
}
