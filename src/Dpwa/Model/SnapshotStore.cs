namespace Dpwa.Model;

/// <summary>
/// A worker's snapshots: the published one, the next one, and more if others are still in use, for example by an exchange, a slow reader
/// or a late worker. Only one thread at a time may call it.
/// </summary>
internal sealed class SnapshotStore(ParameterLayout layout, ISnapshotMemory? memory = null) : IDisposable
{
    /// <summary>The maximum number of snapshots.</summary>
    internal const int Count = 16;

    private readonly BlockPool _pool = new(layout.Grid, memory);
    private readonly List<Snapshot> _snapshots = [];

    /// <summary>A bit for each snapshot that has blocks.</summary>
    private int _used;
    private Snapshot? _published;
    private bool _isClosed;

    public ParameterLayout Layout => layout;

    /// <summary>The size of the memory that has been allocated.</summary>
    public long Bytes => _pool.Bytes;

    /// <summary>
    /// Returns an empty snapshot that is never published or recycled. Use it to hold references to other snapshots' blocks.
    /// </summary>
    public Snapshot CreatePrivate() => new(layout, _pool);

    /// <summary>
    /// Returns a snapshot with memory for a range, or null if readers hold all. Lease or publish it before the next call.
    /// </summary>
    public Snapshot? TryWrite(ModelRange range = default)
    {
        if (_isClosed)
            return null;
        for (int i = 0; i < _snapshots.Count; i++)
        {
            if ((_used >> i & 1) == 0 || _snapshots[i] == _published || _snapshots[i].IsLeased)
                continue;
            memory?.Withdraw(i);
            _snapshots[i].Clear();
            _snapshots[i].IsMutable = false;
            _used &= ~(1 << i);
        }

        int index = int.TrailingZeroCount(~_used);
        if (index == Count)
            return null;
        if (index == _snapshots.Count)
            _snapshots.Add(CreatePrivate());
        _used |= 1 << index;
        for (int block = range.FirstBlock; block < range.EndBlock; block++)
        {
            if (!_snapshots[index].TryAllocate(block))
                return null;
        }

        return _snapshots[index];
    }

    /// <summary>Records the published snapshot. The previous one may be overwritten when its readers have finished.</summary>
    public void Published(Snapshot snapshot)
    {
        _published = snapshot;
        memory?.Publish(_snapshots.IndexOf(snapshot), snapshot.Sequence, snapshot.Slots);
    }

    /// <summary>Lets the published snapshot be overwritten too.</summary>
    public void Unpublish() => _published = null;

    /// <summary>
    /// Frees the memory, after which no lease may be taken. If a lease is still held, freeing is left to the garbage
    /// collector.
    /// </summary>
    public void Dispose()
    {
        _isClosed = true;
        memory?.Dispose();
        if (!_snapshots.Exists(snapshot => snapshot.IsLeased))
            _pool.Free();
    }
}
