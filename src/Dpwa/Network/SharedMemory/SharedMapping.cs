using System.Buffers;
using System.IO.MemoryMappedFiles;
using Dpwa.Model;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Network.SharedMemory;

/// <summary>A shared file that is mapped into this process.</summary>
/// <remarks>
/// The first page holds the nonce that identifies the file and the sequence number of each snapshot (0 while it is
/// invalid). It is followed by the snapshots. The garbage collector unmaps the
/// file. Call <see cref="Dispose"/> only if no snapshot is in use.
/// </remarks>
internal sealed unsafe class SharedMapping : IDisposable
{
    private const int Page = 4096;

    private readonly MemoryMappedViewAccessor _view;
    private readonly byte* _start;
    private readonly ParameterLayout _layout;

    /// <summary>Maps a file that was created for this layout.</summary>
    public SharedMapping(SafeFileHandle handle, ParameterLayout layout, MemoryMappedFileAccess access)
    {
        _layout = layout;

        // The mapping stays valid after the file is closed, so a reader keeps no descriptor open.
        using var file = MemoryMappedFile.CreateFromFile(
            handle, mapName: null, LengthOf(layout), access, HandleInheritability.None, leaveOpen: true);
        _view = file.CreateViewAccessor(0, 0, access);

        // AcquirePointer would keep the mapping until the process ends, unless it is disposed.
        _start = (byte*)_view.SafeMemoryMappedViewHandle.DangerousGetHandle() + _view.PointerOffset;
    }

    public ref ulong Nonce => ref ((ulong*)_start)[0];

    /// <summary>Returns the length of the file. Only the snapshots that are used take memory.</summary>
    public static long LengthOf(ParameterLayout layout) => OffsetOf(layout, SnapshotStore.Count);

    /// <summary>Returns the offset of a snapshot in the file.</summary>
    public static long OffsetOf(ParameterLayout layout, int index) => Page + index * layout.PayloadLength;

    /// <summary>Returns the sequence number of a snapshot.</summary>
    public ref ulong Sequence(int index) => ref ((ulong*)_start)[1 + index];

    public Snapshot SnapshotAt(int index) =>
        new(_layout, (offset, length) => new Part(this, _start + OffsetOf(_layout, index) + offset, length).Memory);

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
