using System.Buffers;
using System.IO.MemoryMappedFiles;
using Dpwa.Transport.Wire;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Transport.SharedMemory;

/// <summary>A shared file that is mapped into this process.</summary>
/// <remarks>
/// The first page holds the nonce that identifies the file and the sequence number of each payload (0 while it is
/// invalid). It is followed by the payloads. The garbage collector unmaps the
/// file. Call <see cref="Dispose"/> only if no payload is in use.
/// </remarks>
internal sealed unsafe class SharedMapping : IDisposable
{
    private const int Page = 4096;

    private readonly MemoryMappedViewAccessor _view;
    private readonly byte* _start;
    private readonly long _slotBytes;

    /// <summary>Maps a file that was created for this size of slots.</summary>
    public SharedMapping(SafeFileHandle handle, long slotBytes, MemoryMappedFileAccess access)
    {
        _slotBytes = slotBytes;

        // The mapping stays valid after the file is closed, so a reader keeps no descriptor open.
        using var file = MemoryMappedFile.CreateFromFile(
            handle, mapName: null, LengthOf(slotBytes), access, HandleInheritability.None, leaveOpen: true);
        _view = file.CreateViewAccessor(0, 0, access);

        // AcquirePointer would keep the mapping until the process ends, unless it is disposed.
        _start = (byte*)_view.SafeMemoryMappedViewHandle.DangerousGetHandle() + _view.PointerOffset;
    }

    public ref ulong Nonce => ref ((ulong*)_start)[0];

    /// <summary>Returns the length of the file. Only the payloads that are used take memory.</summary>
    public static long LengthOf(long slotBytes) => OffsetOf(slotBytes, ISlotMemory.Count);

    /// <summary>Returns the offset of a payload in the file.</summary>
    public static long OffsetOf(long slotBytes, int index) => Page + index * slotBytes;

    /// <summary>Returns the sequence number of a payload.</summary>
    public ref ulong Sequence(int index) => ref ((ulong*)_start)[1 + index];

    public IPayload Slot(int index) =>
        new ChunkedPayload(_slotBytes, (offset, length) => new Part(this, _start + OffsetOf(_slotBytes, index) + offset, length).Memory);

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
