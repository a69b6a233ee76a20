using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>Converts updates into the form that a device takes, as they arrive, so that the training thread only copies them.</summary>
/// <remarks>
/// The updates are still in the processor's cache then, and converting them later takes several times as long as a copy. A block is
/// packed again after each change, until the memory is full. That limits the work while the program evaluates.
/// </remarks>
internal sealed class UpdatePacker
{
    private IndexUpdate[] _memory = [];
    private long _used;

    /// <summary>Packs the updates of a block, if there is room. The caller holds the lock of its stripe.</summary>
    public void Pack(BlockChange? change)
    {
        if (_memory.Length == 0 || change is not { IsCrowded: false, PackedUpdates.IsEmpty: true, MaxUpdates: > 0 and int count })
            return;
        long end = Interlocked.Add(ref _used, count);
        if (end > _memory.Length)
            return;
        Memory<IndexUpdate> room = _memory.AsMemory((int)end - count, count);
        change.PackedUpdates = room[..change.CopyUpdatesTo(room.Span)];
    }

    /// <summary>Starts over with memory of a size. The caller holds the locks of all stripes.</summary>
    /// <remarks>If the size is the same, the memory is reused, so no pending change may still have packed updates.</remarks>
    public void Restart(int bytes)
    {
        if (_memory.Length != bytes / IndexUpdate.Size)
            _memory = GC.AllocateUninitializedArray<IndexUpdate>(bytes / IndexUpdate.Size);
        _used = 0;
    }
}
