namespace Dpwa.Methods.OneWay;

/// <summary>The changes that wait for the training thread, block by block. Its owner serializes the calls.</summary>
/// <remarks>
/// A block can instead be marked for a <i>reset</i> to the anchor, which already contains what peers have sent. That replaces a whole
/// model, and it bounds the memory while the training thread evaluates or hangs, at the price of the block's unpublished progress.
/// </remarks>
/// <param name="blocks">The number of blocks.</param>
/// <param name="maxBytes">The initial <see cref="MaxBytes"/>.</param>
internal sealed class PendingChanges(int blocks, long maxBytes)
{
    private static readonly BlockChange ResetMark = new();

    private readonly BlockChange?[] _changes = new BlockChange?[blocks];
    private readonly Stack<BlockChange> _spare = [];
    private readonly Stack<float[]> _spareAdditions = [];
    private volatile int _resets;

    /// <summary>The memory that the changes take.</summary>
    public long Bytes { get; private set; }

    /// <summary>The memory beyond which further blocks are reset.</summary>
    public long MaxBytes { get; set; } = maxBytes;

    /// <summary>Whether a block has been reset because of that limit. Any thread may read it.</summary>
    public bool HasOverflowed { get; private set; }

    /// <summary>Whether any block waits for a reset. Any thread may read it.</summary>
    public bool HasResets => _resets > 0;

    /// <summary>Returns the changes of a block; null if it has none, or waits for a reset.</summary>
    public BlockChange? this[int block] => _changes[block] == ResetMark ? null : _changes[block];

    /// <summary>Returns true if a block has changes, or waits for a reset; otherwise, false. Any thread may call it.</summary>
    public bool Affects(int block) => _changes[block] is not null;

    public bool Resets(int block) => _changes[block] == ResetMark;

    /// <inheritdoc cref="WeightBlock.Add"/>
    public void Add(int block, ReadOnlySpan<float> change)
    {
        if (TryEdit(block) is not { } edited)
            return;
        edited.Add(change, _spareAdditions);
        Bytes += edited.Bytes;
    }

    /// <inheritdoc cref="WeightBlock.Update"/>
    public void Update(int block, ReadOnlySpan<int> indices, float scale, ReadOnlySpan<float> offsets)
    {
        if (TryEdit(block) is not { } edited)
            return;
        edited.Update(indices, scale, offsets);
        Bytes += edited.Bytes;
    }

    /// <summary>Returns the changes of a block with distinct indices, as a device needs them.</summary>
    public BlockChange? Coalesced(int block)
    {
        if (this[block] is not { } change)
            return null;
        Bytes -= change.Bytes;
        change.Coalesce();
        Bytes += change.Bytes;
        return change;
    }

    /// <summary>Marks a block for a reset. Its changes are dropped until then.</summary>
    public void Reset(int block)
    {
        Remove(block);
        _changes[block] = ResetMark;
        _resets++;
    }

    /// <summary>Removes the changes or the mark of a block.</summary>
    public void Remove(int block)
    {
        if (this[block] is { } change)
        {
            Bytes -= change.Bytes;
            change.Clear(_spareAdditions);
            _spare.Push(change);
        }

        _resets -= Resets(block) ? 1 : 0;
        _changes[block] = null;
    }

    /// <summary>
    /// Returns the changes of a block, whose size the caller adds to <see cref="Bytes"/> again; null if the block is reset.
    /// </summary>
    private BlockChange? TryEdit(int block)
    {
        if (Bytes > MaxBytes)
        {
            HasOverflowed = true;
            Reset(block);
        }

        if (Resets(block))
            return null;
        BlockChange change = _changes[block] ??= _spare.TryPop(out BlockChange? free) ? free : new();
        Bytes -= change.Bytes;
        return change;
    }
}
