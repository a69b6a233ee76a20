using System.Buffers;
using System.IO.MemoryMappedFiles;
using Dpwa.Model;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Network.SharedMemory;

/// <summary>A shared file that is mapped into this process.</summary>
/// <remarks>
/// The first page holds the nonce that identifies the file and the sequence number of each snapshot (0 while it is
/// invalid). It is followed by each snapshot's table of slots, and then by the slots. The garbage collector unmaps the
/// file. Call <see cref="Dispose"/> only if no snapshot is in use.
/// </remarks>
internal sealed unsafe class SharedMapping : IDisposable
{
    private const int Page = 4096;

    private readonly MemoryMappedViewAccessor _view;
    private readonly byte* _start;
    private readonly BlockGrid _grid;
    private readonly Memory<byte>[] _chunks;

    /// <summary>Maps a file that was created for this layout.</summary>
    public SharedMapping(SafeFileHandle handle, BlockGrid grid, MemoryMappedFileAccess access)
    {
        (_grid, _chunks) = (grid, new Memory<byte>[BlockPool.MaxChunks(grid)]);

        // The mapping stays valid after the file is closed, so a reader keeps no descriptor open.
        using var file = MemoryMappedFile.CreateFromFile(
            handle, mapName: null, LengthOf(grid), access, HandleInheritability.None, leaveOpen: true);
        _view = file.CreateViewAccessor(0, 0, access);

        // AcquirePointer would keep the mapping until the process ends, unless it is disposed.
        _start = (byte*)_view.SafeMemoryMappedViewHandle.DangerousGetHandle() + _view.PointerOffset;
    }

    public ref ulong Nonce => ref ((ulong*)_start)[0];

    /// <summary>Returns the length of the file. Only the chunks that are used take memory.</summary>
    public static long LengthOf(BlockGrid grid) => OffsetOf(grid, BlockPool.MaxChunks(grid));

    /// <summary>Returns the offset of a chunk of slots in the file.</summary>
    public static long OffsetOf(BlockGrid grid, int chunk) =>
        ((Page + (long)SnapshotStore.Count * grid.Count * sizeof(int) + (Page - 1)) & -Page) + (long)chunk * ChunkLength(grid);

    public static int ChunkLength(BlockGrid grid) => BlockPool.SlotsPerChunk(grid) * grid.Size;

    /// <summary>Returns the sequence number of a snapshot.</summary>
    public ref ulong Sequence(int index) => ref ((ulong*)_start)[1 + index];

    /// <summary>Returns the slots of a snapshot's blocks.</summary>
    public Span<int> Table(int index) => new((int*)(_start + Page) + (long)index * _grid.Count, _grid.Count);

    /// <summary>Returns the memory of a chunk.</summary>
    public Memory<byte> Chunk(int chunk) => _chunks[chunk].IsEmpty
        ? _chunks[chunk] = new Part(this, _start + OffsetOf(_grid, chunk), ChunkLength(_grid)).Memory
        : _chunks[chunk];

    /// <summary>Returns the memory of a slot. The index is untrusted, so an invalid one is mapped to slot 0.</summary>
    public Memory<byte> Slot(int slot)
    {
        int perChunk = BlockPool.SlotsPerChunk(_grid);
        (int chunk, int index) = Math.DivRem((uint)slot < _chunks.Length * perChunk ? slot : 0, perChunk);
        return Chunk(chunk).Slice(index * _grid.Size, _grid.Size);
    }

    public void Dispose() => _view.Dispose();

    private sealed class Part(SharedMapping mapping, byte* start, int length) : MemoryManager<byte>
    {
        public override Span<byte> GetSpan() => new(start, length);

        public override MemoryHandle Pin(int elementIndex = 0) => new(start + elementIndex, pinnable: this);

        public override void Unpin() => GC.KeepAlive(mapping);

        protected override void Dispose(bool disposing)
        {
        }
    }
}
