using System.IO.MemoryMappedFiles;
using System.Runtime.InteropServices;
using System.Runtime.Versioning;
using Dpwa.Model;
using Dpwa.Rpc;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Network.SharedMemory;

/// <summary>
/// A worker's snapshots in memory that other processes of the same user on this host can read. The two agree on a snapshot over their
/// connection, and the worker keeps it leased until the peer has confirmed. Only a peer that was paused until this worker has timed out
/// can read a snapshot while it is overwritten. It notices, because the number of the snapshot has changed (a seqlock).
/// </summary>
[SupportedOSPlatform("linux")]
internal sealed class SharedSnapshots : ISnapshotMemory, ISharedMemory
{
    /// <summary>The snapshots that get memory at once; without them, a worker cannot publish.</summary>
    private const int Reserved = 2;

    private readonly ParameterLayout _layout;
    private readonly SafeFileHandle _file;
    private readonly SharedMapping _mapping;

    /// <exception cref="IOException">The system does not provide the memory. The message says why.</exception>
    public SharedSnapshots(ParameterLayout layout)
    {
        _layout = layout;
        _file = Memfd.Create(SharedPeer.FileName, SharedMapping.OffsetOf(layout, SnapshotStore.Count));
        try
        {
            Memfd.Reserve(_file, 0, SharedMapping.OffsetOf(layout, Reserved));
            _mapping = new SharedMapping(_file, layout, SnapshotStore.Count, MemoryMappedFileAccess.ReadWrite);
        }
        catch
        {
            _file.Dispose();
            throw;
        }

        // A new Guid is random too. RandomNumberGenerator would load OpenSSL, and end the process if it is not installed.
        ReadOnlySpan<ulong> halves = MemoryMarshal.Cast<Guid, ulong>([Guid.NewGuid()]);
        _mapping.Nonce = halves[0] ^ halves[1];
        Ticket = new SharedTicket(
            Environment.ProcessId, (int)_file.DangerousGetHandle(), _mapping.Nonce, SnapshotStore.Count).Encode();
    }

    /// <inheritdoc/>
    public byte[] Ticket { get; }

    /// <summary>Creates the memory. Returns null if the system does not provide it.</summary>
    /// <param name="layout">The layout of the model.</param>
    /// <param name="problem">The reason of a failure.</param>
    public static SharedSnapshots? TryCreate(ParameterLayout layout, out string problem)
    {
        problem = "";
        try
        {
            return new SharedSnapshots(layout);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or EntryPointNotFoundException or DllNotFoundException)
        {
            problem = e.Message;
            return null;
        }
    }

    /// <inheritdoc/>
    public IPeerMemory? TryOpen(ReadOnlySpan<byte> ticket, out string problem) => SharedPeer.TryOpen(ticket, _layout, out problem);

    /// <inheritdoc/>
    public PayloadBuffer? TryAllocate(int index)
    {
        try
        {
            if (index >= Reserved)
                Memfd.Reserve(_file, SharedMapping.OffsetOf(_layout, index), _layout.PayloadLength);
            return _mapping.Snapshot(index);
        }
        catch (IOException)
        {
            // Two snapshots are enough, except for steps in which the unpublished one is still read.
            return null;
        }
    }

    /// <inheritdoc/>
    public void BeginWrite(int index)
    {
        Volatile.Write(ref _mapping.Sequence(index), 0);

        // A reader that sees any of the new values must also see the 0. Processors may reorder two writes: ARM all of them, x64
        // non-temporal ones. This prevents both, which Volatile.WriteBarrier would not do on x64.
        Interlocked.MemoryBarrier();
    }

    /// <inheritdoc/>
    public void EndWrite(int index, ulong sequence) =>
        // A volatile write comes after all values, on ARM too. The writer has already fenced its non-temporal stores.
        Volatile.Write(ref _mapping.Sequence(index), sequence);

    /// <summary>
    /// No peer can open the memory any more. This process may still use it, for example in an exchange that is about to be aborted,
    /// so the garbage collector frees it.
    /// </summary>
    public void Dispose() => _file.Dispose();
}
