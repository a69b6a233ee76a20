using Dpwa.Execution;

namespace Dpwa.Transport.Rpc;

/// <summary>
/// The only judge of whether a connection is alive. It aborts one whose peer does not answer a request or a heartbeat, sends too slowly, or
/// exceeds the deadline of a call. That says nothing about the peer, which may be reachable on another.
/// </summary>
/// <remarks>
/// One timer enforces two limits. The timeout starts again whenever enough bytes have moved, while the deadline is fixed for
/// the whole call. The timer is set to the earlier of the two. When it fires, it aborts the connection, which wakes the
/// thread that waits for data. That thread reads <see cref="HasExpired"/> to tell a timeout from a closed connection.
/// </remarks>
internal sealed class Watchdog : IDisposable
{
    /// <summary>
    /// The minimum number of bytes that must move within a timeout. It is low, because sparse gossip trains on very slow links.
    /// </summary>
    private const int MinBytes = 4 * 1024;

    private readonly Lock _lock = new();
    private readonly IDuplex _duplex;
    private readonly WorkerContext _context;
    private readonly ITimer _timer;
    private TimeSpan _timeout;
    private TimeSpan _deadline = TimeSpan.MaxValue;
    private bool _isDeadlineNext;
    private int _moved;
    private bool _isStopped;

    /// <summary>The time by which the reply to a heartbeat is due; null unless the timer runs for that.</summary>
    private TimeSpan? _replyDueAt;

    /// <summary>Starts the timeout for the first message.</summary>
    public Watchdog(IDuplex duplex, WorkerContext context, bool isAsking)
    {
        _duplex = duplex;
        _context = context;
        _timeout = TimeoutOf(isAsking);
        _timer = context.Time.CreateTimer(static self => ((Watchdog)self!).Expire(), this, _timeout, Timeout.InfiniteTimeSpan);
    }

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
        lock (_lock)
        {
            // Bytes that were on their way must not change which limit is reported.
            if (HasExpired)
                return;
            TimeSpan left = _deadline - _context.Now;
            _timeout = timeout;
            _moved = 0;
            _isDeadlineNext = left < timeout;
            _isStopped = false;
            _replyDueAt = null;
            _timer.Change(TimeSpan.FromTicks(Math.Clamp(left.Ticks, 0, timeout.Ticks)), Timeout.InfiniteTimeSpan);
        }
    }

    /// <summary>Starts the timeout for the reply to a heartbeat, unless one runs. A NAT router may drop a connection in silence.</summary>
    public void ExpectReply()
    {
        lock (_lock)
        {
            if (!_isStopped)
                return;
            Start(_context.Options.Timeout);
            _replyDueAt = _context.Now + _timeout;
        }
    }

    public void Restart() => Start(_timeout);

    /// <summary>Extends the timeout, because the peer may still be receiving data that is queued in network buffers.</summary>
    public void Extend(TimeSpan time) => Start(_timeout + time);

    public void Stop()
    {
        lock (_lock)
        {
            _isStopped = true;
            _timer.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }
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
        lock (_lock)
        {
            // If the timer is late, this process was suspended, and the reply may be waiting to be read. The next heartbeat tells.
            _isStopped |= _context.Now > _replyDueAt + _timeout / 5;
            if (_isStopped)
                return;
            HasExpired = true;
        }

        _duplex.Abort();
    }
}
