namespace Dpwa.Transport.Sockets;

/// <summary>
/// Limits the number of threads that serve clients before their first response. Otherwise, a flood of handshakes would
/// start threads faster than they finish, and starve the training of CPU time.
/// </summary>
/// <param name="start">Runs work on another thread.</param>
internal sealed class HandshakeThreads(Action<Action> start)
{
    public const int Limit = 4;

    /// <summary>The instance whose limit this thread counts towards, or null.</summary>
    [ThreadStatic]
    private static HandshakeThreads? s_counting;

    private readonly Lock _gate = new();
    private readonly Queue<Action> _waiting = [];
    private int _running;

    /// <summary>Releases this thread's slot, if it holds one. Call it before the thread blocks or starts to serve a client.</summary>
    public static void Leave()
    {
        HandshakeThreads? threads = s_counting;
        s_counting = null;
        if (threads?.Next() is { } work)
            threads.Run(work);
    }

    /// <summary>Runs the work now, or queues it if all slots are taken.</summary>
    public void Start(Action work)
    {
        lock (_gate)
        {
            if (_running == Limit)
            {
                _waiting.Enqueue(work);
                return;
            }

            _running++;
        }

        Run(work);
    }

    private void Run(Action first) => start(() =>
    {
        s_counting = this;
        for (Action? work = first; work is not null; work = s_counting?.Next())
            work();
        s_counting = null;
    });

    /// <summary>Dequeues the next work for this thread's slot. If there is none, frees the slot and returns null.</summary>
    private Action? Next()
    {
        lock (_gate)
        {
            if (!_waiting.TryDequeue(out Action? work))
                _running--;
            return work;
        }
    }
}
