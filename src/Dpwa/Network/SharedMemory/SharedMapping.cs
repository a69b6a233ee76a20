using System.Buffers;
using System.IO.MemoryMappedFiles;
using Dpwa.Model;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Network.SharedMemory;

/// <summary>
/// A shared file that is mapped into this process. Its first page has the random number that identifies the file, and the number of
/// each snapshot: 0 while it is written. The snapshots follow, each from the start of a page. The garbage collector unmaps it. Call
/// <see cref="Dispose"/> only if no snapshot is in use.
/// </summary>
internal sealed unsafe class SharedMapping : IDisposable
{
    private const int Page = 4096;

    private readonly MemoryMappedViewAccessor _view;
    private readonly byte* _start;
    private readonly ParameterLayout _layout;

    /// <summary>Maps a file that was created for this layout and number of snapshots.</summary>
    public SharedMapping(SafeFileHandle handle, ParameterLayout layout, int snapshots, MemoryMappedFileAccess access)
    {
        _layout = layout;

        // The mapping stays valid after the file is closed, so a reader keeps no descriptor open.
        using var file = MemoryMappedFile.CreateFromFile(
            handle, mapName: null, OffsetOf(layout, snapshots), access, HandleInheritability.None, leaveOpen: true);
        _view = file.CreateViewAccessor(0, 0, access);

        // AcquirePointer would keep the mapping until the process ends, unless it is disposed.
        _start = (byte*)_view.SafeMemoryMappedViewHandle.DangerousGetHandle() + _view.PointerOffset;
    }

    public ref ulong Nonce => ref ((ulong*)_start)[0];

    /// <summary>Returns the number of a snapshot.</summary>
    public ref ulong Sequence(int index) => ref ((ulong*)_start)[1 + index];

    /// <summary>Returns the offset of a snapshot in the file. That of the one after the last is the length of the file.</summary>
    public static long OffsetOf(ParameterLayout layout, int index) => Page + index * ((layout.PayloadLength + (Page - 1)) & -Page);

    /// <summary>Returns the memory of a snapshot.</summary>
    public PayloadBuffer Snapshot(int index)
    {
        byte* start = _start + OffsetOf(_layout, index);
        return new PayloadBuffer(_layout.PayloadLength, (offset, count) => new Part(this, start + offset, count).Memory);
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
