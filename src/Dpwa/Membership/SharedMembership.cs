namespace Dpwa.Membership;

/// <summary>Shares the <see cref="MembershipTable"/> between the training thread, the heartbeat loop and the connections.</summary>
/// <remarks>
/// The training thread reads the membership table in every step, but the membership table changes much less often. Readers therefore get an
/// immutable <see cref="View"/>, which is cached until the next edit. The parts of <see cref="Heartbeats"/> reach the membership table
/// itself through callbacks. These run under the lock, may be nested, and never overlap with the change to the next run.
/// </remarks>
internal sealed class SharedMembership(MembershipTable first)
{
    private readonly Lock _lock = new();
    private MembershipTable _current = first;
    private MembershipSnapshot? _view;

    /// <summary>Occurs when <see cref="NotifyChanged"/> is called.</summary>
    public event Action? Changed;

    /// <summary>
    /// An immutable copy of the membership table. It stays the same object until the membership table is edited or the view is
    /// refreshed.
    /// </summary>
    public MembershipSnapshot View
    {
        get
        {
            lock (_lock)
                return _view ?? RefreshView();
        }
    }

    /// <summary>Builds a new <see cref="View"/>, and returns it.</summary>
    public MembershipSnapshot RefreshView()
    {
        lock (_lock)
        {
            _view = _current.ToSnapshot();
            return _view;
        }
    }

    /// <summary>Calls a function under the lock, and keeps the view. A change appears in that only after the next edit.</summary>
    public T Use<T>(Func<MembershipTable, T> function) => Use(function, static (table, call) => call(table));

    /// <summary>Like the other overload, but passes an argument, so that frequent callers allocate no closure.</summary>
    public T Use<TArgument, T>(TArgument argument, Func<MembershipTable, TArgument, T> function)
    {
        lock (_lock)
            return function(_current, argument);
    }

    /// <summary>
    /// Calls a function under the lock. If it returns true, it has changed the membership table, and the view is discarded.
    /// </summary>
    /// <returns>The result of the function.</returns>
    public bool TryEdit(Func<MembershipTable, bool> tryChange)
    {
        lock (_lock)
        {
            bool hasChanged = tryChange(_current);
            if (hasChanged)
                _view = null;
            return hasChanged;
        }
    }

    /// <summary>Changes the membership table under the lock, and discards the view.</summary>
    public void Edit(Action<MembershipTable> change) => TryEdit(table =>
    {
        change(table);
        return true;
    });

    /// <summary>Replaces the membership table with that of the next run.</summary>
    public void Replace(MembershipTable next) => Edit(_ => _current = next);

    /// <summary>Wakes those who wait for a change. Do not call it from a callback.</summary>
    public void NotifyChanged() => Changed?.Invoke();
}
