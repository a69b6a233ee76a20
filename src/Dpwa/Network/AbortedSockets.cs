namespace Dpwa.Network;

/// <summary>
/// The accepted connections that have been aborted, but still have their descriptor: another thread closes each of them. A flood evicts
/// one with each new connection, so accepting waits for them.
/// </summary>
internal sealed class AbortedSockets
{
    /// <summary>The number at which accepting waits. With fewer, it would wait for another thread after nearly every client.</summary>
    public const int Limit = 32;

    private readonly HashSet<NonBlockingSocket> _open = [];
    private readonly object _monitor = new();

    public void Add(NonBlockingSocket socket)
    {
        lock (_monitor)
        {
            if (!socket.IsDisposed)
                _open.Add(socket);
        }
    }

    public void Remove(NonBlockingSocket socket)
    {
        lock (_monitor)
        {
            if (_open.Remove(socket))
                Monitor.PulseAll(_monitor);
        }
    }

    /// <summary>Blocks while there are too many. New clients wait in the system's backlog meanwhile, which takes no descriptor.</summary>
    public void WaitUntilFew()
    {
        lock (_monitor)
        {
            while (_open.Count >= Limit)
                Monitor.Wait(_monitor);
        }
    }
}
