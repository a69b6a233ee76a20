using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>The frames that wait for one peer.</summary>
/// <remarks>
/// Frames are sent in batches, and the next batch starts when the peer has confirmed the last one. So the queue is here and not in the
/// network, and a peer that cannot keep up loses its oldest frames.
/// </remarks>
internal sealed class Outbox
{
    private readonly Lock _lock = new();
    private readonly Queue<Frame> _frames = [];
    private readonly SendingRate _rate = new();
    private Frame? _routes;
    private long _queuedBytes;
    private TimeSpan _queueTimeout = TimeSpan.MaxValue;

    /// <summary>Whether the peer has confirmed all frames.</summary>
    public bool IsEmpty
    {
        get
        {
            lock (_lock)
                return _frames.Count == 0 && !_rate.IsBusy;
        }
    }

    /// <inheritdoc cref="SendingRate.ShortestRoundTrip"/>
    public double ShortestRoundTrip
    {
        get
        {
            lock (_lock)
                return _rate.ShortestRoundTrip;
        }
    }

    /// <inheritdoc cref="SendingRate.Bandwidth"/>
    public double Bandwidth(TimeSpan now)
    {
        lock (_lock)
            return _rate.Bandwidth(now);
    }

    /// <inheritdoc cref="SendingRate.IsOverdue"/>
    public bool IsOverdue(TimeSpan now)
    {
        lock (_lock)
            return _rate.IsOverdue(now);
    }

    /// <inheritdoc cref="SendingRate.ForgetPath"/>
    public void ForgetPath()
    {
        lock (_lock)
            _rate.ForgetPath();
    }

    /// <summary>Queues a frame, and drops those that have waited for too long, or do not fit.</summary>
    /// <param name="frame">The frame.</param>
    /// <param name="queueTimeout">The time for which a frame may wait, in addition to what the distance explains.</param>
    /// <param name="maxBytes">The size of the queue beyond which the oldest frames are dropped.</param>
    /// <param name="grace">The additional time for a queue that slows its senders down, and so becomes shorter by itself.</param>
    public void Add(Frame frame, TimeSpan queueTimeout, long maxBytes = long.MaxValue, TimeSpan grace = default)
    {
        lock (_lock)
        {
            _queueTimeout = queueTimeout + TimeSpan.FromSeconds(2 * _rate.RoundTrip + _rate.InFlight);
            TimeSpan expired = frame.QueuedAt - _queueTimeout - grace;
            while (_frames.TryPeek(out Frame oldest) && (oldest.QueuedAt < expired || _queuedBytes > maxBytes))
                Dequeue().Dispose();
            _frames.Enqueue(frame);
            _queuedBytes += frame.Length;
        }
    }

    /// <summary>Sets a frame that is sent first and is never dropped, in place of an earlier one.</summary>
    public void SetRoutes(Frame frame)
    {
        lock (_lock)
        {
            _routes?.Dispose();
            _routes = frame;
        }
    }

    /// <summary>Moves the next frames to a batch. A slow peer gets only a few, so that the others can still be dropped.</summary>
    public void Take(List<Frame> batch, TimeSpan now)
    {
        lock (_lock)
        {
            _rate.Abandon();
            double maxBytes = Math.Max(1, _rate.BytesPerSecond(now) * _queueTimeout.TotalSeconds / 2);
            long bytes = _routes?.Length ?? 0;
            if (_routes is { } routes)
                batch.Add(routes);
            _routes = null;

            while (_frames.Count > 0 && bytes < maxBytes)
            {
                Frame frame = Dequeue();
                batch.Add(frame);
                bytes += frame.Length;
            }

            _rate.Sent(bytes, now);
        }
    }

    /// <inheritdoc cref="SendingRate.Delivered"/>
    public void Delivered(TimeSpan now)
    {
        lock (_lock)
            _rate.Delivered(now);
    }

    /// <summary>Drops all frames, because the stream has ended.</summary>
    public void Clear()
    {
        lock (_lock)
        {
            while (_frames.Count > 0)
                Dequeue().Dispose();
            _rate.Abandon();
        }
    }

    /// <summary>Returns the seconds that the peer will need for the frames so far, beyond those that keep its link busy.</summary>
    public double Excess(TimeSpan now)
    {
        lock (_lock)
            return Math.Max(0, _rate.Backlog(now, _queuedBytes) - _rate.InFlight);
    }

    /// <summary>Returns the size of the next packet; see <see cref="SendingRate.Budget"/>.</summary>
    public double Budget(TimeSpan now, TimeSpan interval)
    {
        lock (_lock)
            return _rate.Budget(now, _queuedBytes, interval);
    }

    private Frame Dequeue()
    {
        Frame frame = _frames.Dequeue();
        _queuedBytes -= frame.Length;
        return frame;
    }
}
