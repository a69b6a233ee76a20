using System.Numerics;
using Dpwa.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>The changes that wait for the training thread, block by block. The caller holds the lock of the block's stripe.</summary>
/// <remarks>
/// A block can instead be marked for a <i>reset</i> to the anchor, which replaces or restores a model. While a copy of a block is on its
/// way from a device, the changes that the device gets are also kept here, so that the visit knows exactly which ones the copy lacks.
/// </remarks>
/// <param name="blocks">The blocks.</param>
/// <param name="stripes">Their stripes.</param>
internal sealed class PendingChanges(Piece[] blocks, StripeMap stripes)
{
    /// <summary>The memory of the updates beyond which a block may become crowded: those of a quarter of its values.</summary>
    private const int CrowdedBytes = 16 * UpdateChunk.Bytes;

    /// <summary>The number of weights from which spare memory is worth a garbage collection.</summary>
    private const long LargeModel = 100_000_000;

    private static readonly BlockChange ResetMark = new(new SpareMemory());

    private readonly BlockChange?[] _changes = new BlockChange?[blocks.Length];

    /// <summary>For each block, whether it is being read, and the changes that the device has got since.</summary>
    private readonly (bool IsUnderWay, BlockChange? Missed)[] _reads = new (bool, BlockChange?)[blocks.Length];

    private readonly SpareMemory[] _spare = [.. Enumerable.Range(0, stripes.Count).Select(_ => new SpareMemory())];
    private readonly long _weightCount = blocks.Sum(block => (long)block.Count);
    private int _blocksNeedingHost;
    private long _updates;
    private long _updateBytes;

    /// <summary>The number of updates of single values so far. It needs no lock.</summary>
    public long Updates => Volatile.Read(ref _updates);

    /// <summary>Whether any block is crowded or waits for a reset, which a device cannot apply. It needs no lock.</summary>
    public bool NeedsHost => Volatile.Read(ref _blocksNeedingHost) > 0;

    /// <summary>Returns the changes of a block; null if it has none, or waits for a reset.</summary>
    public BlockChange? this[int block] => _changes[block] == ResetMark ? null : _changes[block];

    /// <summary>Returns true if a block has changes, or waits for a reset; otherwise, false. It needs no lock.</summary>
    public bool Affects(int block) => _changes[block] is not null;

    public bool Resets(int block) => _changes[block] == ResetMark;

    /// <inheritdoc cref="BlockChange.Add"/>
    public void Add<T>(int block, ReadOnlySpan<T> y, ReadOnlySpan<T> z = default, float scale = 1)
        where T : unmanaged, INumberBase<T> => Edit(block)?.Add(y, z, scale);

    /// <inheritdoc cref="WeightBlock.Update"/>
    public void Update(int block, ReadOnlySpan<int> indices, float scale, ReadOnlySpan<float> offsets)
    {
        if (Edit(block) is not { } change)
            return;

        bool wasCrowded = change.IsCrowded;
        int bytesBefore = change.UpdateBytes;
        change.Update(indices, scale, offsets);

        // A crowded block makes a device wait for the host. A short backlog should not, so blocks become crowded only once all
        // updates together take more than a byte per weight.
        if (change.UpdateBytes > CrowdedBytes && Volatile.Read(ref _updateBytes) > _weightCount)
            change.MakeDense();
        Interlocked.Add(ref _updates, indices.Length);
        Interlocked.Add(ref _updateBytes, change.UpdateBytes - bytesBefore);
        if (change.IsCrowded && !wasCrowded)
            Interlocked.Increment(ref _blocksNeedingHost);
    }

    /// <summary>Marks a block for a reset. Its changes are dropped until then.</summary>
    public void Reset(int block)
    {
        Interlocked.Increment(ref _blocksNeedingHost);
        Remove(block);
        _changes[block] = ResetMark;
    }

    /// <summary>Frees the spare memory, for the residual at the end of a run. The caller holds the locks of all stripes.</summary>
    public void Trim()
    {
        foreach (BlockChange? change in _changes)
            change?.PackedUpdates = default;
        foreach (SpareMemory spare in _spare)
        {
            spare.Chunks.Clear();
            spare.Additions.Clear();
        }

        if (_weightCount > LargeModel)
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
    }

    /// <summary>Removes the changes or the mark of a block.</summary>
    public void Remove(int block) => Recycle(block, Take(block));

    /// <summary>Removes the changes of a block, because a device will apply them.</summary>
    /// <remarks>Only two jobs take turns, so this happens at most once between a read and its visit.</remarks>
    public void HandOver(int block)
    {
        if (IsRead(block))
            _reads[block].Missed = Take(block);
        else
            Remove(block);
    }

    public bool IsRead(int block) => _reads[block].IsUnderWay;

    /// <summary>Records that a device copies a block, after the changes that it has got so far.</summary>
    public void BeginRead(int block) => _reads[block].IsUnderWay = true;

    /// <summary>Applies to the copy of a block the changes that the device has got since the read, and ends that.</summary>
    public void CompleteRead(int block, Span<byte> copy)
    {
        _reads[block].Missed?.ApplyTo(copy);
        EndRead(block);
    }

    public void EndRead(int block)
    {
        Recycle(block, _reads[block].Missed);
        _reads[block] = default;
    }

    /// <summary>Removes the changes or the mark of a block, and returns the changes.</summary>
    private BlockChange? Take(int block)
    {
        BlockChange? change = this[block];
        if (Resets(block) || change is { IsCrowded: true })
            Interlocked.Decrement(ref _blocksNeedingHost);
        if (change is not null)
            Interlocked.Add(ref _updateBytes, -change.UpdateBytes);
        _changes[block] = null;
        return change;
    }

    private void Recycle(int block, BlockChange? change)
    {
        if (change is null)
            return;
        change.Clear();
        _spare[stripes.Of(block)].Changes.Push(change);
    }

    /// <summary>Returns the changes of a block, to append to; null if it waits for a reset.</summary>
    private BlockChange? Edit(int block)
    {
        if (!Affects(block))
        {
            SpareMemory spare = _spare[stripes.Of(block)];
            BlockChange change = spare.Changes.TryPop(out BlockChange? free) ? free : new(spare);
            change.Block = blocks[block];
            _changes[block] = change;
        }

        return this[block];
    }
}
