namespace Dpwa.Transport.Streams;

/// <summary>Measures how fast one peer receives, and decides how many bytes the next packet for it may have.</summary>
/// <remarks>One batch of frames is in flight at a time. Its <see cref="Outbox"/> serializes the calls.</remarks>
internal sealed class SendingRate
{
    /// <summary>The backlog to aim for, in round trips. Each batch leaves the link idle for one.</summary>
    private const int RoundTrips = 4;

    /// <summary>The backlog to aim for after a packet, and the least that a packet may add, in intervals between two packets.</summary>
    private const double MaxIntervals = 1.25, MinIntervals = 0.5;

    /// <summary>The weight of earlier batches in the estimate of the rate.</summary>
    private const double Decay = 0.8;

    private (long Bytes, TimeSpan Began) _batch;
    private (double Bytes, double Seconds) _delivered;
    private TimeSpan _roundTrip = TimeSpan.MaxValue;

    /// <summary>Whether a batch waits for its receipt.</summary>
    public bool IsBusy => _batch.Bytes > 0;

    /// <summary>Returns the budget of a packet for all peers from that of each: the median. It sorts them.</summary>
    /// <remarks>So a single slow peer does not slow the others down, but two equal sites follow the link between them.</remarks>
    public static double BudgetForAll(Span<double> budgets)
    {
        budgets.Sort();
        return budgets.IsEmpty ? 0 : budgets[budgets.Length / 2];
    }

    /// <summary>Records the start of a batch.</summary>
    public void Sent(long bytes, TimeSpan now) => _batch = (bytes, now);

    /// <summary>Records that the peer has confirmed the batch.</summary>
    public void Delivered(TimeSpan now)
    {
        TimeSpan duration = now - _batch.Began;
        if (_batch.Bytes > 0 && duration > TimeSpan.Zero)
        {
            _delivered = (Decay * _delivered.Bytes + _batch.Bytes, Decay * _delivered.Seconds + duration.TotalSeconds);
            _roundTrip = duration < _roundTrip ? duration : _roundTrip;
        }

        Abandon();
    }

    /// <summary>Forgets the batch in flight.</summary>
    public void Abandon() => _batch.Bytes = 0;

    /// <summary>Returns the bytes per second while the stream is busy; 0 if that is unknown. An overdue batch already lowers it.</summary>
    public double BytesPerSecond(TimeSpan now)
    {
        if (_delivered.Bytes == 0)
            return 0;
        double elapsed = _batch.Bytes > 0 ? (now - _batch.Began).TotalSeconds : 0;
        return Math.Min(_delivered.Bytes / _delivered.Seconds, (_delivered.Bytes + _batch.Bytes) / (_delivered.Seconds + elapsed));
    }

    /// <summary>Returns the seconds that the peer will need for the batch and for the bytes that are queued behind it.</summary>
    public double Backlog(TimeSpan now, long queued)
    {
        double rate = BytesPerSecond(now);
        return rate == 0 ? 0 : Math.Max(0, _batch.Bytes / rate - (now - _batch.Began).TotalSeconds) + queued / rate;
    }

    /// <summary>Returns the size of a packet that keeps the link busy until the next one, without letting the queue grow.</summary>
    /// <param name="now">The time.</param>
    /// <param name="queued">The bytes that wait behind the batch.</param>
    /// <param name="interval">The expected time until the next packet.</param>
    public double Budget(TimeSpan now, long queued, TimeSpan interval)
    {
        if (_delivered.Bytes == 0)
            return 0;
        double target = MaxIntervals * interval.TotalSeconds + RoundTrips * _roundTrip.TotalSeconds;
        return BytesPerSecond(now) * Math.Max(target - Backlog(now, queued), MinIntervals * interval.TotalSeconds);
    }
}
