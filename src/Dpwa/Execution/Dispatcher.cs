namespace Dpwa.Execution;

/// <summary>
/// Keeps asynchronous work off the thread that started it. That thread is <i>dispatching</i> until its call stack has
/// unwound, and no wait completes before then. Otherwise, a fast response would make the training thread run a whole
/// transfer inline.
/// </summary>
internal sealed class Dispatcher
{
    private readonly Lock _lock = new();

    /// <summary>Runs work until its first wait.</summary>
    public void Run<TState>(TState state, Action<TState> work)
    {
        // The work's first wait must not make the caller's scope hold the lock: a stream's receiver stays in its scope indefinitely.
        using var own = new Continuation(owner: null);
        lock (_lock)
            work(state);
    }

    /// <summary>Waits until no other thread is dispatching.</summary>
    public void WaitUntilDispatched()
    {
        _lock.Enter();
        _lock.Exit();
    }

    /// <summary>
    /// The scope in which a thread runs a continuation. If the continuation starts another wait, the thread is dispatching
    /// until the scope ends. Otherwise, one connection's thread could end up running another connection's transfer and stop
    /// serving its own.
    /// </summary>
    internal readonly ref struct Continuation
    {
        [ThreadStatic]
        private static (Dispatcher? Owner, bool IsDispatching) s_current;

        // In the simulator, scopes are nested.
        private readonly (Dispatcher? Owner, bool IsDispatching) _outer;

        /// <summary>Enters the scope, after the thread that started the wait has finished dispatching.</summary>
        public Continuation(Dispatcher? owner)
        {
            owner?.WaitUntilDispatched();
            _outer = s_current;
            s_current = (owner, false);
        }

        /// <summary>Keeps other threads from ending a wait until this one has left its scope. Call it before the wait begins.</summary>
        public static void BeforeWait(Dispatcher owner)
        {
            if (s_current != (owner, false))
                return;
            owner._lock.Enter();
            s_current.IsDispatching = true;
        }

        public void Dispose()
        {
            if (s_current.IsDispatching)
                s_current.Owner!._lock.Exit();
            s_current = _outer;
        }
    }

    /// <summary>Enters the scope in which this thread completes a wait.</summary>
    public Continuation Continue() => new(this);

    /// <inheritdoc cref="Continuation.BeforeWait"/>
    public void BeforeWait() => Continuation.BeforeWait(this);
}
