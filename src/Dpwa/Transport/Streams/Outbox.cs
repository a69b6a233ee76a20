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

    /// <inheritdoc cref="SendingRate.BytesPerSecond"/>
    public double BytesPerSecond(TimeSpan now)
    {
        lock (_lock)
            return _rate.BytesPerSecond(now);
    }

    /// <summary>Queues a frame, and drops those that have waited for longer than a timeout and two round trips, or do not fit.</summary>
    public void Add(Frame frame, TimeSpan queueTimeout, long maxBytes = long.MaxValue)
    {
        lock (_lock)
        {
            queueTimeout += TimeSpan.FromSeconds(2 * _rate.RoundTrip);
            while (_frames.TryPeek(out Frame oldest) && (frame.QueuedAt - oldest.QueuedAt > queueTimeout || _queuedBytes > maxBytes))
                Dequeue().Dispose();
            _frames.Enqueue(frame);
            _queuedBytes += frame.Length;
            _queueTimeout = queueTimeout;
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

    /// <summary>Returns the seconds that the peer will need for the frames so far.</summary>
    public double Backlog(TimeSpan now)
    {
        lock (_lock)
            return _rate.Backlog(now, _queuedBytes);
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
