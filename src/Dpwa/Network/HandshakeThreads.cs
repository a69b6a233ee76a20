using Dpwa.Threading;

namespace Dpwa.Network;

/// <summary>
/// Runs the work for clients that have had no answer yet on a few threads at a time. Otherwise, a flood of handshakes would start threads
/// faster than the cores can finish them, and leave the training a small share of the machine.
/// </summary>
internal sealed class HandshakeThreads
{
    public const int Limit = 4;

    /// <summary>The instance in whose limit this thread counts; or null.</summary>
    [ThreadStatic]
    private static HandshakeThreads? s_counting;

    private readonly Lock _gate = new();
    private readonly Queue<Action> _waiting = [];
    private int _running;

    /// <summary>Takes this thread out of the limit, if it counts. Call it before the thread blocks, or begins to serve a client.</summary>
    public static void Leave()
    {
        (HandshakeThreads? threads, s_counting) = (s_counting, null);
        if (threads?.Next() is { } work)
            threads.Run(work);
    }

    /// <summary>Starts work now, or after the work that was started before it.</summary>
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

    private void Run(Action first) => DedicatedThreads.Start(() =>
    {
        s_counting = this;
        for (Action? work = first; work is not null; work = s_counting?.Next())
            work();
        s_counting = null;
    });

    /// <summary>Returns the work that gets the place of this thread; null if there is none, so that the place is free.</summary>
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
