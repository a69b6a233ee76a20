namespace Dpwa.Rpc;

/// <summary>Ends a connection on which the peer does not answer, sends too little, or needs too long for a whole call.</summary>
internal sealed class Watchdog : IDisposable
{
    /// <summary>The minimum number of bytes that must move within a timeout.</summary>
    private const int MinBytes = 64 * 1024;

    private readonly IDuplex _duplex;
    private readonly RpcEndpoint _endpoint;
    private readonly ITimer _timer;
    private TimeSpan _timeout;
    private TimeSpan _deadline = TimeSpan.MaxValue;
    private bool _isDeadlineNext;
    private int _moved;

    /// <summary>Starts the timeout for the first message.</summary>
    public Watchdog(IDuplex duplex, RpcEndpoint endpoint, bool isAsking)
    {
        (_duplex, _endpoint) = (duplex, endpoint);
        _timeout = TimeoutOf(isAsking);
        _timer = endpoint.Host.Time.CreateTimer(static self => ((Watchdog)self!).Expire(), this, _timeout, Timeout.InfiniteTimeSpan);
    }

    public bool HasExpired { get; private set; }

    /// <summary>The limit that has expired. The clock cannot tell which it was, because a timer may fire a little early.</summary>
    public string ExpiredLimit => _isDeadlineNext
        ? $"{_endpoint.Deadline.TotalSeconds:0.###} s, the deadline of an exchange ('exchange_deadline_ms')"
        : $"{_timeout.TotalSeconds:0.###} s";

    /// <summary>Sets a deadline: a peer that sends 64 KiB now and then must not hold this worker for hours.</summary>
    public void BeginCall(bool isAsking)
    {
        TimeSpan timeout = TimeoutOf(isAsking);
        _deadline = _endpoint.Now + _endpoint.Deadline + timeout - _endpoint.Options.Timeout;
        Start(timeout);
    }

    /// <summary>After a call, the peer may be silent for hours.</summary>
    public void EndCall()
    {
        _deadline = TimeSpan.MaxValue;
        Stop();
    }

    /// <summary>Gives the peer this time for the next 64 KiB.</summary>
    public void Start(TimeSpan timeout)
    {
        // Bytes that were on their way must not change which limit is reported.
        if (HasExpired)
            return;
        TimeSpan left = _deadline - _endpoint.Now;
        (_timeout, _moved, _isDeadlineNext) = (timeout, 0, left < timeout);
        _timer.Change(TimeSpan.FromTicks(Math.Clamp(left.Ticks, 0, timeout.Ticks)), Timeout.InfiniteTimeSpan);
    }

    public void Restart() => Start(_timeout);

    /// <summary>Gives the peer more time for its next bytes, because it may still be receiving what buffers have taken.</summary>
    public void Extend(TimeSpan time) => Start(_timeout + time);

    public void Stop() => _timer.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);

    public void Moved(int bytes)
    {
        _moved += bytes;
        if (_moved >= MinBytes)
            Restart();
    }

    public void Dispose() => _timer.Dispose();

    /// <summary>The caller times out first, so that it reports a timeout and not a closed connection.</summary>
    private TimeSpan TimeoutOf(bool isAsking) => _endpoint.Options.Timeout * (isAsking ? 1 : 2);

    private void Expire()
    {
        HasExpired = true;
        _duplex.Abort();
    }
}
