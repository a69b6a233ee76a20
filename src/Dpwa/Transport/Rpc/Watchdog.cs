using Dpwa.Execution;

namespace Dpwa.Transport.Rpc;

/// <summary>
/// The only judge of whether a connection is alive. It aborts one whose peer does not answer a request or a heartbeat, sends too slowly, or
/// exceeds the deadline of a call. That says nothing about the peer, which may be reachable on another.
/// </summary>
internal sealed class Watchdog : IDisposable
{
    /// <summary>
    /// The minimum number of bytes that must move within a timeout. It is low, because sparse gossip trains on very slow links.
    /// </summary>
    private const int MinBytes = 4 * 1024;

    private readonly IDuplex _duplex;
    private readonly WorkerContext _context;
    private readonly ITimer _timer;
    private TimeSpan _timeout;
    private TimeSpan _deadline = TimeSpan.MaxValue;
    private bool _isDeadlineNext;
    private int _moved;

    /// <summary>Starts the timeout for the first message.</summary>
    public Watchdog(IDuplex duplex, WorkerContext context, bool isAsking)
    {
        (_duplex, _context) = (duplex, context);
        _timeout = TimeoutOf(isAsking);
        _timer = context.Time.CreateTimer(static self => ((Watchdog)self!).Expire(), this, _timeout, Timeout.InfiniteTimeSpan);
    }

    public bool IsRunning { get; private set; } = true;

    public bool HasExpired { get; private set; }

    /// <summary>The limit that has expired. The clock cannot tell which it was, because a timer may fire a little early.</summary>
    public string ExpiredLimit => _isDeadlineNext
        ? $"{_context.Deadline.TotalSeconds:0.###} s, the exchange deadline ('exchange_deadline_ms')"
        : $"{_timeout.TotalSeconds:0.###} s";

    /// <summary>Starts the deadline of a call, so that a peer that trickles data cannot hold this worker for hours.</summary>
    public void BeginCall(bool isAsking)
    {
        TimeSpan timeout = TimeoutOf(isAsking);
        _deadline = _context.Now + _context.Deadline + timeout - _context.Options.Timeout;
        Start(timeout);
    }

    /// <summary>Stops the timeout, because a connection may be idle indefinitely between calls.</summary>
    public void EndCall()
    {
        _deadline = TimeSpan.MaxValue;
        Stop();
    }

    /// <summary>Gives the peer this time for the next <see cref="MinBytes"/>.</summary>
    public void Start(TimeSpan timeout)
    {
        // Bytes that were on their way must not change which limit is reported.
        if (HasExpired)
            return;
        TimeSpan left = _deadline - _context.Now;
        (_timeout, _moved, _isDeadlineNext) = (timeout, 0, left < timeout);
        IsRunning = true;
        _timer.Change(TimeSpan.FromTicks(Math.Clamp(left.Ticks, 0, timeout.Ticks)), Timeout.InfiniteTimeSpan);
    }

    public void Restart() => Start(_timeout);

    /// <summary>Extends the timeout, because the peer may still be receiving data that is queued in network buffers.</summary>
    public void Extend(TimeSpan time) => Start(_timeout + time);

    public void Stop()
    {
        IsRunning = false;
        _timer.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
    }

    public void Moved(int bytes)
    {
        _moved += bytes;
        if (_moved >= MinBytes)
            Restart();
    }

    public void Dispose() => _timer.Dispose();

    /// <summary>The caller times out first, so that it reports a timeout and not a closed connection.</summary>
    private TimeSpan TimeoutOf(bool isAsking) => _context.Options.Timeout * (isAsking ? 1 : 2);

    private void Expire()
    {
        HasExpired = true;
        _duplex.Abort();
    }
}
