namespace Dpwa.Model;

/// <summary>
/// The memory for a worker's snapshots: the published one, the next one, and more if others are still in use, for
/// example by an exchange, a slow reader or a state transfer. Only one thread at a time may call it.
/// </summary>
internal sealed class SnapshotStore : IDisposable
{
    /// <summary>The maximum number of snapshots.</summary>
    internal const int Count = 6;

    private readonly ParameterLayout _layout;
    private readonly ISnapshotMemory? _memory;
    private readonly Snapshot?[] _snapshots = new Snapshot[Count];
    private Snapshot? _published;
    private bool _isClosed;

    /// <summary>Creates a store with its own memory.</summary>
    public SnapshotStore(ParameterLayout layout)
        : this(layout, memory: null)
    {
    }

    internal SnapshotStore(ParameterLayout layout, ISnapshotMemory? memory) => (_layout, _memory) = (layout, memory);

    public ParameterLayout Layout => _layout;

    /// <summary>
    /// Returns a snapshot to write to, or null if all others are in use. Then this step publishes nothing.
    /// </summary>
    /// <param name="kept">A snapshot that must not be overwritten, although it has no lease.</param>
    public Snapshot? TryWrite(Snapshot? kept = null)
    {
        for (int i = 0; i < _snapshots.Length && !_isClosed; i++)
        {
            Snapshot? snapshot = _snapshots[i] ??= New(i);
            if (snapshot is null || snapshot == _published || snapshot == kept || snapshot.IsLeased)
                continue;
            _memory?.BeginWrite(i);
            return snapshot;
        }

        return null;
    }

    /// <summary>
    /// Notes the published snapshot. The previous one may be overwritten when its readers have finished.
    /// </summary>
    public void Published(Snapshot snapshot)
    {
        _published = snapshot;
    }

    /// <summary>
    /// Frees memory that the garbage collector does not own. If a reader in this process still uses it, it stays until
    /// the process ends.
    /// </summary>
    public void Dispose()
    {
        _isClosed = true;
        if (!_snapshots.Any(s => s is { IsLeased: true }))
            _memory?.Dispose();
    }

    private Snapshot? New(int index)
    {
        if (_memory is null)
            return new Snapshot(_layout);
        return _memory.TryAllocate(index) is { } buffer ? new Snapshot(_layout, buffer, _memory, index) : null;
    }
}
