namespace Dpwa.Model;

/// <summary>The memory for a worker's snapshots if other processes can read them directly.</summary>
internal interface ISnapshotMemory : IDisposable
{
    /// <summary>Creates the snapshot with an index. Returns null if there is no more memory.</summary>
    Snapshot? TryCreate(int index);

    /// <summary>Called before a snapshot may be overwritten.</summary>
    void Withdraw(int index);

    /// <summary>Called when a snapshot has been written, with its new number .</summary>
    void Publish(int index, ulong sequence);

    /// <summary>Frees the memory at once. Nothing in this process may use it any more.</summary>
    void Free();
}
