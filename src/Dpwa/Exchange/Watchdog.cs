namespace Dpwa.Exchange;

/// <summary>Ends a connection on which the peer does not answer, sends too little, or needs too long for a whole conversation.</summary>
internal sealed class Watchdog : IDisposable
{
    /// <summary>The fewest bytes that must move within a timeout.</summary>
    private const int LeastBytes = 64 * 1024;

    private readonly IDuplex _duplex;
    private readonly Worker _worker;
    private readonly ITimer _timer;
    private TimeSpan _patience;
    private TimeSpan _deadline = TimeSpan.MaxValue;
    private int _moved;

    /// <summary>Starts the timeout for the first message.</summary>
    public Watchdog(IDuplex duplex, Worker worker, bool isAsking)
    {
        (_duplex, _worker) = (duplex, worker);
        _patience = PatienceOf(isAsking);
        _timer = worker.Host.Time.CreateTimer(static self => ((Watchdog)self!).Expire(), this, _patience, Timeout.InfiniteTimeSpan);
    }

    public bool HasExpired { get; private set; }

    /// <summary>The limit that has expired.</summary>
    public TimeSpan Allowed => _worker.Now >= _deadline ? _worker.Deadline : _patience;

    /// <summary>Sets a deadline: a peer that sends 64 KiB now and then must not hold this worker for hours.</summary>
    public void BeginConversation(bool isAsking)
    {
        TimeSpan patience = PatienceOf(isAsking);
        _deadline = _worker.Now + _worker.Deadline + patience - _worker.Options.Timeout;
        Start(patience);
    }

    /// <summary>After a conversation, the peer may be silent for hours.</summary>
    public void EndConversation()
    {
        _deadline = TimeSpan.MaxValue;
        Stop();
    }

    /// <summary>Gives the peer this time for the next 64 KiB.</summary>
    public void Start(TimeSpan patience)
    {
        (_patience, _moved) = (patience, 0);
        _timer.Change(TimeSpan.FromTicks(Math.Clamp((_deadline - _worker.Now).Ticks, 0, patience.Ticks)), Timeout.InfiniteTimeSpan);
    }

    public void Restart() => Start(_patience);

    public void Stop() => _timer.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);

    public void Moved(int bytes)
    {
        _moved += bytes;
        if (_moved >= LeastBytes)
            Restart();
    }

    public void Dispose() => _timer.Dispose();

    /// <summary>The side that asks gives up first, and so knows why.</summary>
    private TimeSpan PatienceOf(bool isAsking) => _worker.Options.Timeout * (isAsking ? 1 : 2);

    private void Expire()
    {
        HasExpired = true;
        _duplex.Abort();
    }
}
