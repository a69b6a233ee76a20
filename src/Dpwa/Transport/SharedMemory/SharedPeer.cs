using System.IO.MemoryMappedFiles;
using System.Runtime.Versioning;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Transport.SharedMemory;

/// <summary>Reads the payloads of a peer on this host, see <see cref="SharedSlots"/>.</summary>
internal sealed class SharedPeer : IPeerMemory
{
    /// <summary>The name of the anonymous file, as it appears in <c>/proc</c>.</summary>
    public const string FileName = "dpwa";

    private readonly SharedMapping _mapping;
    private readonly IPayload[] _slots;

    private SharedPeer(SharedMapping mapping)
    {
        _mapping = mapping;
        _slots = [.. Enumerable.Range(0, ISlotMemory.Count).Select(mapping.Slot)];
    }

    /// <summary>Opens a peer's memory. Returns null if that is not possible.</summary>
    /// <param name="bytes">The encoded ticket; untrusted.</param>
    /// <param name="slotBytes">The size of a slot, which is the same for the peer.</param>
    /// <param name="problem">The reason for a failure.</param>
    [SupportedOSPlatform("linux")]
    public static SharedPeer? TryOpen(ReadOnlySpan<byte> bytes, long slotBytes, out string problem)
    {
        problem = "the peer uses an unknown shared memory format";
        if (!SharedTicket.TryDecode(bytes, out SharedTicket ticket))
            return null;

        // Check the name first, because opening an arbitrary file, such as a device, can have side effects.
        problem = "the peer runs on another host, in another container, or as another user";
        if (new FileInfo($"/proc/{ticket.Process}/fd/{ticket.Descriptor}").LinkTarget != $"/memfd:{FileName} (deleted)")
            return null;
        try
        {
            using SafeFileHandle file = Memfd.Open(ticket.Process, ticket.Descriptor, SharedMapping.LengthOf(slotBytes));
            var mapping = new SharedMapping(file, slotBytes, MemoryMappedFileAccess.Read);
            if (mapping.Nonce == ticket.Nonce)
                return new SharedPeer(mapping);
            mapping.Dispose();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            problem = e.Message;
        }

        return null;
    }

    /// <inheritdoc/>
    public IPayload? Find(ulong sequence)
    {
        int index = IndexOf(sequence);
        return index < 0 ? null : _slots[index];
    }

    /// <inheritdoc/>
    public bool IsIntact(ulong sequence)
    {
        // The number must be read after the values. A volatile read is only ordered before what follows it, so without the
        // barrier, ARM could read the number first, and miss that the values have changed since.
        Volatile.ReadBarrier();
        return IndexOf(sequence) >= 0;
    }

    public void Dispose() => _mapping.Dispose();

    /// <summary>Returns the index of the payload with a sequence number, or −1. Sequence numbers are never reused.</summary>
    private int IndexOf(ulong sequence)
    {
        for (int index = 0; index < _slots.Length; index++)
        {
            if (sequence != 0 && Volatile.Read(ref _mapping.Sequence(index)) == sequence)
                return index;
        }

        return -1;
    }
}
