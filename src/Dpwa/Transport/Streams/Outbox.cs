namespace Dpwa.Transport.Streams;

/// <summary>The frames that wait for one peer, and the rate at which that peer receives.</summary>
/// <remarks>
/// Frames are sent in batches, and the next batch starts when the peer has confirmed the last one. So the queue is here and not in the
/// network, and a peer that cannot keep up loses its oldest frames.
/// </remarks>
internal sealed class Outbox
{
    /// <summary>The backlog to aim for, in round trips. Each batch leaves the link idle for one.</summary>
    private const int RoundTrips = 4;

    /// <summary>The backlog to aim for after a packet, and the least that a packet may add, in intervals between two packets.</summary>
    private const double MaxIntervals = 1.25, MinIntervals = 0.5;

    /// <summary>The weight of earlier batches in the estimate of the rate.</summary>
    private const double Decay = 0.8;

    private readonly Lock _lock = new();
    private readonly Queue<Frame> _frames = [];
    private Frame? _routes;
    private long _queuedBytes, _batchBytes;
    private TimeSpan _batchBegan, _patience = TimeSpan.MaxValue, _roundTrip = TimeSpan.MaxValue;
    private (double Bytes, double Seconds) _delivered;

    /// <summary>Queues a frame, and drops those that have waited for longer than <paramref name="patience"/>.</summary>
    public void Add(Frame frame, TimeSpan patience)
    {
        lock (_lock)
        {
            while (_frames.TryPeek(out Frame oldest) && frame.QueuedAt - oldest.QueuedAt > patience)
                Dequeue().Dispose();
            _frames.Enqueue(frame);
            (_queuedBytes, _patience) = (_queuedBytes + frame.Length, patience);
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
            (_batchBytes, _batchBegan) = (0, now);
            double maxBytes = Math.Max(1, Rate(now) * _patience.TotalSeconds / 2);
            if (_routes is { } routes)
                batch.Add(routes);
            (_batchBytes, _routes) = (_routes?.Length ?? 0, null);
            for (; _frames.Count > 0 && _batchBytes < maxBytes; _batchBytes += batch[^1].Length)
                batch.Add(Dequeue());
        }
    }

    /// <summary>Records that the peer has confirmed the batch.</summary>
    public void Delivered(TimeSpan now)
    {
        lock (_lock)
        {
            TimeSpan duration = now - _batchBegan;
            if (_batchBytes > 0 && duration > TimeSpan.Zero)
            {
                _delivered = (Decay * _delivered.Bytes + _batchBytes, Decay * _delivered.Seconds + duration.TotalSeconds);
                _roundTrip = duration < _roundTrip ? duration : _roundTrip;
            }

            _batchBytes = 0;
        }
    }

    /// <summary>Drops all frames, because the stream has ended.</summary>
    public void Clear()
    {
        lock (_lock)
        {
            while (_frames.Count > 0)
                Dequeue().Dispose();
            _batchBytes = 0;
        }
    }

    /// <summary>Returns the seconds that the peer will need for the frames so far.</summary>
    public double Backlog(TimeSpan now)
    {
        lock (_lock)
        {
            double rate = Rate(now);
            return rate == 0 ? 0 : Math.Max(0, _batchBytes / rate - (now - _batchBegan).TotalSeconds) + _queuedBytes / rate;
        }
    }

    /// <summary>Returns the size of a packet that keeps the link busy until the next one, without letting the queue grow.</summary>
    /// <param name="now">The time.</param>
    /// <param name="interval">The expected time until the next packet.</param>
    public double Budget(TimeSpan now, TimeSpan interval)
    {
        lock (_lock)
        {
            if (_delivered.Bytes == 0)
                return 0;
            double target = MaxIntervals * interval.TotalSeconds + RoundTrips * _roundTrip.TotalSeconds;
            return Rate(now) * Math.Max(target - Backlog(now), MinIntervals * interval.TotalSeconds);
        }
    }

    /// <summary>Returns the bytes per second while the stream is busy; 0 if that is unknown. An overdue batch already lowers it.</summary>
    private double Rate(TimeSpan now)
    {
        if (_delivered.Bytes == 0)
            return 0;
        double elapsed = _batchBytes > 0 ? (now - _batchBegan).TotalSeconds : 0;
        return Math.Min(_delivered.Bytes / _delivered.Seconds, (_delivered.Bytes + _batchBytes) / (_delivered.Seconds + elapsed));
    }

    private Frame Dequeue()
    {
        Frame frame = _frames.Dequeue();
        _queuedBytes -= frame.Length;
        return frame;
    }
}
