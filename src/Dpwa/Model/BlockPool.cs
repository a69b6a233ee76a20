using System.Runtime.InteropServices;

namespace Dpwa.Model;

/// <summary>
/// A pool of reference-counted, fixed-size slots for the blocks of all snapshots of a worker. It grows in chunks, on
/// demand. Any thread may read a slot, but the other methods are not thread-safe.
/// </summary>
internal sealed class BlockPool
{
    /// <summary>The slot of a block that has no memory.</summary>
    public const int None = -1;

    /// <summary>The capacity, in copies of the payload. Only slow readers of whole models can exhaust it.</summary>
    private const int MaxCopies = 8;

    private const int MaxChunkBytes = 16 << 20;

    private readonly ISnapshotMemory? _memory;
    private readonly Memory<byte>[] _chunks;
    private readonly byte[] _users;
    private readonly int _slotSize, _slotsPerChunk;
    private int _lowestFree;

    public BlockPool(BlockGrid grid, ISnapshotMemory? memory)
    {
        (_memory, _slotSize, _slotsPerChunk) = (memory, grid.Size, SlotsPerChunk(grid));
        (_chunks, _users) = (new Memory<byte>[MaxChunks(grid)], new byte[MaxChunks(grid) * _slotsPerChunk]);
    }

    /// <summary>The size of the memory that has been allocated.</summary>
    public long Bytes { get; private set; }

    public static int SlotsPerChunk(BlockGrid grid) => Math.Min(grid.Count, MaxChunkBytes / grid.Size);

    public static int MaxChunks(BlockGrid grid) => (MaxCopies * grid.Count - 1) / SlotsPerChunk(grid) + 1;

    /// <summary>Returns the memory from a slot to the end of its chunk.</summary>
    public Memory<byte> From(int slot) => _chunks[slot / _slotsPerChunk][(slot % _slotsPerChunk * _slotSize)..];

    /// <summary>
    /// Allocates a slot, or returns <see cref="None"/>. It takes the lowest free slot, so that the blocks of a model tend
    /// to be adjacent.
    /// </summary>
    public int TryTake()
    {
        int skipped = _users.AsSpan(_lowestFree).IndexOf((byte)0), slot = _lowestFree + skipped;
        if (skipped < 0 || !TryAllocate(slot / _slotsPerChunk))
            return None;
        (_users[slot], _lowestFree) = (1, slot + 1);
        return slot;
    }

    /// <summary>Replaces a reference to a slot. Both may be <see cref="None"/>.</summary>
    public void Assign(ref int reference, int slot)
    {
        if (slot != None)
            _users[slot]++;
        if (reference != None && --_users[reference] == 0)
            _lowestFree = Math.Min(_lowestFree, reference);
        reference = slot;
    }

    /// <summary>Frees the memory, or leaves it to the garbage collector. No slot may be read afterwards.</summary>
    public void Free()
    {
        Array.Clear(_chunks);
        _memory?.Free();
    }

    /// <summary>Returns memory that is pinned, so that sockets can access it directly, and aligned like the tensors in it.</summary>
    private static Memory<byte> Allocate(int length)
    {
        byte[] array = GC.AllocateUninitializedArray<byte>(length + ParameterLayout.Alignment, pinned: true);
        nint address = Marshal.UnsafeAddrOfPinnedArrayElement(array, 0);
        return array.AsMemory((int)(-address & (ParameterLayout.Alignment - 1)), length);
    }

    private bool TryAllocate(int chunk)
    {
        if (!_chunks[chunk].IsEmpty)
            return true;
        _chunks[chunk] = _memory?.TryAllocate(chunk) ?? Allocate(_slotsPerChunk * _slotSize);
        Bytes += _chunks[chunk].Length;
        return !_chunks[chunk].IsEmpty;
    }
}
