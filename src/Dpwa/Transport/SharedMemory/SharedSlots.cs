using System.IO.MemoryMappedFiles;
using System.Runtime.InteropServices;
using System.Runtime.Versioning;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Transport.SharedMemory;

/// <summary>
/// A worker's payloads in memory that other processes of the same user on this host can read. The two agree on a payload over their
/// connection, and the worker keeps it leased until the peer has confirmed. Only a peer that was paused until this worker has timed out
/// can read a payload while it is overwritten. It notices, because the number of the payload has changed (a seqlock).
/// </summary>
[SupportedOSPlatform("linux")]
internal sealed class SharedSlots : ISlotMemory, ISharedMemory
{
    private readonly long _slotBytes;
    private readonly SafeFileHandle _file;
    private readonly SharedMapping _mapping;

    /// <exception cref="IOException">The system does not provide the memory. The message says why.</exception>
    public SharedSlots(long slotBytes)
    {
        _slotBytes = slotBytes;
        _file = Memfd.Create(SharedPeer.FileName, SharedMapping.LengthOf(slotBytes));
        try
        {
            // Without memory for one payload, the worker could never publish.
            Memfd.Reserve(_file, 0, SharedMapping.OffsetOf(slotBytes, 1));
            _mapping = new SharedMapping(_file, slotBytes, MemoryMappedFileAccess.ReadWrite);
        }
        catch
        {
            _file.Dispose();
            throw;
        }

        // A new Guid is random too. RandomNumberGenerator would load OpenSSL, and end the process if it is not installed.
        ReadOnlySpan<ulong> halves = MemoryMarshal.Cast<Guid, ulong>([Guid.NewGuid()]);
        _mapping.Nonce = halves[0] ^ halves[1];
        Ticket = new SharedTicket(Environment.ProcessId, (int)_file.DangerousGetHandle(), _mapping.Nonce).Encode();
    }

    /// <inheritdoc/>
    public byte[] Ticket { get; }

    /// <summary>Creates the memory. Returns null if the system does not provide it.</summary>
    /// <param name="slotBytes">The size of a slot.</param>
    /// <param name="problem">The reason for a failure.</param>
    public static SharedSlots? TryCreate(long slotBytes, out string problem)
    {
        problem = "";
        try
        {
            return new SharedSlots(slotBytes);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or EntryPointNotFoundException or DllNotFoundException)
        {
            problem = e.Message;
            return null;
        }
    }

    /// <inheritdoc/>
    public IPeerMemory? TryOpen(ReadOnlySpan<byte> ticket, out string problem) => SharedPeer.TryOpen(ticket, _slotBytes, out problem);

    /// <inheritdoc/>
    public IPayload? TryAllocate(int index)
    {
        try
        {
            Memfd.Reserve(_file, SharedMapping.OffsetOf(_slotBytes, index), _slotBytes);
            return _mapping.Slot(index);
        }
        catch (IOException)
        {
            return null;
        }
    }

    /// <inheritdoc/>
    public void Withdraw(int index)
    {
        Volatile.Write(ref _mapping.Sequence(index), 0);

        // A reader that sees any of the new values must also see the 0. Processors may reorder two writes: ARM all of them, x64
        // non-temporal ones. This prevents both, which Volatile.WriteBarrier would not do on x64.
        Interlocked.MemoryBarrier();
    }

    /// <inheritdoc/>
    /// <remarks>A volatile write comes after all values, on ARM too. The writer has already fenced its non-temporal stores.</remarks>
    public void Publish(int index, ulong sequence) => Volatile.Write(ref _mapping.Sequence(index), sequence);

    /// <inheritdoc/>
    public void Free() => _mapping.Dispose();

    /// <summary>Prevents further peers from opening the memory. This process can still use it until <see cref="Free"/>.</summary>
    public void Dispose() => _file.Dispose();
}
