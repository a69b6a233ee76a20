using System.Runtime.InteropServices;
using Dpwa.Tensors;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Replication;

/// <summary>
/// A worker's snapshots: the published one, the next one, and more if others are still in use, for example by an exchange, a slow reader
/// or a late worker. Only one thread at a time may call it.
/// </summary>
/// <remarks>
/// Each snapshot is as large as the model, so the store is a pool: <see cref="TryWrite"/> reuses one on which no reader
/// holds a lease, and allocates another only if there is none. With an <see cref="ISlotMemory"/>, the snapshots lie in
/// memory that other processes can read. Otherwise, they are pinned arrays.
/// </remarks>
internal sealed class SnapshotStore(ParameterLayout layout, ISlotMemory? memory = null) : IDisposable
{
    /// <summary>The maximum number of snapshots. Only slow readers can hold so many.</summary>
    internal const int Count = ISlotMemory.Count;

    private readonly List<Snapshot> _snapshots = [];
    private bool _isClosed;

    public ParameterLayout Layout => layout;

    /// <summary>The size of the memory that has been allocated.</summary>
    public long Bytes => _snapshots.Count * layout.PayloadLength;

    /// <summary>Returns a snapshot to overwrite, or null if readers hold all. Lease or publish it before the next call.</summary>
    /// <param name="kept">The snapshots that the caller still needs.</param>
    public Snapshot? TryWrite(params ReadOnlySpan<Snapshot?> kept)
    {
        if (_isClosed)
            return null;
        for (int i = 0; i < Count; i++)
        {
            // Memory is allocated only when all snapshots so far are in use.
            if (i == _snapshots.Count)
            {
                if (TryCreate() is not { } added)
                    return null;
                _snapshots.Add(added);
            }

            if (_snapshots[i].IsLeased || kept.Contains(_snapshots[i]))
                continue;
            memory?.Withdraw(i);
            return _snapshots[i];
        }

        return null;
    }

    /// <summary>Lets other processes read a snapshot that has been written.</summary>
    public void Published(Snapshot snapshot) => memory?.Publish(_snapshots.IndexOf(snapshot), snapshot.Sequence);

    /// <summary>Frees the memory, after which no lease may be taken. If one is still held, that is left to the garbage collector.</summary>
    public void Dispose()
    {
        _isClosed = true;
        memory?.Dispose();
        if (_snapshots.Exists(snapshot => snapshot.IsLeased))
            return;
        foreach (Snapshot snapshot in _snapshots)
            snapshot.Free();
        memory?.Free();
    }

    /// <summary>Returns memory that is pinned, so that sockets can access it directly, and aligned like the tensors in it.</summary>
    private static Memory<byte> Allocate(int length)
    {
        // A download skips what this memory already holds, so old content would make simulations depend on chance.
        byte[] array = GC.AllocateArray<byte>(length + ParameterLayout.Alignment, pinned: true);
        nint address = Marshal.UnsafeAddrOfPinnedArrayElement(array, 0);
        int bytesToAlignment = (int)(-address & (ParameterLayout.Alignment - 1));
        return array.AsMemory(bytesToAlignment, length);
    }

    private Snapshot? TryCreate()
    {
        IPayload? slot = memory?.TryAllocate(_snapshots.Count);
        if (memory is not null && slot is null)
            return null;
        var snapshot = new Snapshot(layout, (offset, length) => slot?.Slice(offset, length) ?? Allocate(length));

        // The padding between tensors is sent too, and must not reveal old memory.
        foreach (Piece piece in layout.Pieces.Where(piece => piece.End % ParameterLayout.Alignment != 0))
            snapshot.Slice(piece.End, ParameterLayout.Aligned(piece.End) - piece.End).Span.Clear();
        return snapshot;
    }
}
