namespace Dpwa.Transport.Sockets;

/// <summary>
/// Tracks accepted sockets that have been aborted but not yet closed by their threads. In a connection flood, each new
/// connection evicts an old one, so the accept loop waits for these to avoid running out of file descriptors.
/// </summary>
internal sealed class AbortedSockets
{
    /// <summary>
    /// The number of such sockets at which the accept loop blocks. With a lower limit, it would block after nearly every
    /// client.
    /// </summary>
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
