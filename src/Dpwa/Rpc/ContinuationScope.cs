namespace Dpwa.Rpc;

/// <summary>
/// The time for which a thread runs a continuation of the worker's own exchange. If the exchange begins another wait, the thread holds
/// <see cref="RpcEndpoint.Dispatching"/> until the scope ends, as the trainer's thread does. Otherwise, a fast response would complete
/// the wait synchronously: the thread of one connection would carry out the transfer of another, and not hear its own peer.
/// </summary>
internal readonly ref struct ContinuationScope
{
    [ThreadStatic]
    private static (RpcEndpoint? Worker, bool IsDispatching) s_current;

    // In the simulator, scopes are nested.
    private readonly (RpcEndpoint? Worker, bool IsDispatching) _outer;

    /// <summary>Begins a scope, once the thread that has begun the wait has returned from all its calls.</summary>
    public ContinuationScope(RpcEndpoint worker)
    {
        worker.WaitUntilDispatched();
        (_outer, s_current) = (s_current, (worker, false));
    }

    /// <summary>Keeps other threads from ending a wait until this one has left its scope. Call it before the wait begins.</summary>
    public static void BeforeWait(RpcEndpoint worker)
    {
        if (s_current != (worker, false))
            return;
        worker.Dispatching.Enter();
        s_current.IsDispatching = true;
    }

    public void Dispose()
    {
        if (s_current.IsDispatching)
            s_current.Worker!.Dispatching.Exit();
        s_current = _outer;
    }
}
