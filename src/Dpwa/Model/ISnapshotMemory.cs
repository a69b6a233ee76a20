namespace Dpwa.Model;

/// <summary>The memory for a worker's snapshots if other processes can read them directly.</summary>
internal interface ISnapshotMemory : IDisposable
{
    /// <summary>Returns the memory for a chunk of a <see cref="BlockPool"/>; empty if there is no more.</summary>
    Memory<byte> TryAllocate(int chunk);

    /// <summary>Called before the blocks of a snapshot may be overwritten.</summary>
    void Withdraw(int index);

    /// <summary>Called when a snapshot has been written, with its new number and the slots of its blocks.</summary>
    void Publish(int index, ulong sequence, ReadOnlySpan<int> slots);

    /// <summary>Frees the memory at once. Nothing in this process may use it any more.</summary>
    void Free();
}
