namespace Dpwa.Cluster.Membership;

/// <summary>Shares the <see cref="RunRecord"/> between the training thread, the heartbeat loop and the connections.</summary>
/// <remarks>
/// The training thread reads the record in every step, but the record changes much less often. Readers therefore get an
/// immutable <see cref="View"/>, which is cached until the next edit. Only the parts of <see cref="Heartbeats"/> use this class.
/// </remarks>
internal sealed class SharedRecord(RunRecord first)
{
    private RecordView? _view;
    private bool _awaitsSilent;

    /// <summary>Occurs when <see cref="NotifyChanged"/> is called.</summary>
    public event Action? Changed;

    /// <summary>
    /// The lock of all parts of <see cref="Heartbeats"/>. A process may begin its next run at any time, and a single lock
    /// ensures that nobody sees the ID of one run together with the record of another.
    /// </summary>
    public Lock Lock { get; } = new();

    /// <summary>
    /// The record of the current run. Hold <see cref="Lock"/> while using it. A change that is made here, and not through
    /// <see cref="Edit"/>, appears in the view only after the next edit.
    /// </summary>
    public RunRecord Current { get; private set; } = first;

    /// <summary>An immutable copy of the record. It stays the same object until the record is edited.</summary>
    public RecordView View
    {
        get
        {
            lock (Lock)
                return _view ?? RefreshView();
        }
    }

    /// <summary>Builds a new <see cref="View"/>, and returns it.</summary>
    public RecordView RefreshView()
    {
        lock (Lock)
        {
            _view = Current.ToView(_awaitsSilent);
            return _view;
        }
    }

    /// <summary>Calls a function under the lock. If it returns true, it has changed the record, and the view is discarded.</summary>
    /// <returns>The result of the function.</returns>
    public bool TryEdit(Func<RunRecord, bool> tryChange)
    {
        lock (Lock)
        {
            bool hasChanged = tryChange(Current);
            if (hasChanged)
                _view = null;
            return hasChanged;
        }
    }

    /// <summary>Changes the record under the lock, and discards the view.</summary>
    public void Edit(Action<RunRecord> change) => TryEdit(record =>
    {
        change(record);
        return true;
    });

    /// <summary>Replaces the record with that of the next run.</summary>
    public void Replace(RunRecord next) => Edit(_ => Current = next);

    /// <summary>Sets whether the view counts silent peers as live, so that an outage does not split the run.</summary>
    public void AwaitSilent(bool awaits) => Edit(_ => _awaitsSilent = awaits);

    /// <summary>Wakes those who wait for a change. Call it after releasing the lock.</summary>
    public void NotifyChanged() => Changed?.Invoke();
}
