namespace Dpwa.Transport.Streams;

/// <summary>Measures how fast one peer receives, and decides how many bytes the next packet for it may have.</summary>
/// <remarks>
/// <para>One batch of frames is in flight at a time. Its <see cref="Outbox"/> serializes the calls.</para>
/// <para>
/// A batch is <i>late</i> if it takes longer than the backlog to aim for, and the next ones are then smaller. On a slower link, they are
/// soon in time again. If they stay late, the round trip has grown, as behind a download, so the shortest one expires.
/// </para>
/// </remarks>
internal sealed class SendingRate
{
    /// <summary>The usual share of a saturated link that carries packets: midway between short round trips and long ones.</summary>
    public const double UsualUtilization = 1 - 0.5 / (RoundTrips + 1);

    /// <summary>The backlog to aim for, in round trips. Each batch leaves the link idle for one.</summary>
    public const int RoundTrips = 4;

    /// <summary>The backlog to aim for after a packet, in intervals between two packets.</summary>
    private const double MaxIntervals = 1.25;

    /// <summary>The least backlog that a packet may add, in the same unit.</summary>
    private const double MinIntervals = 0.5;

    /// <summary>The weight of earlier batches in the estimate of the rate.</summary>
    private const double Decay = 0.8;

    /// <summary>
    /// The accumulated lateness at which the round trip is estimated anew. A late batch adds its relative delay, up to 1, and
    /// an early batch subtracts its relative lead.
    /// </summary>
    private const int MaxLateness = 8;

    /// <summary>The decay of a longer round trip, which our own queue may have caused, and of the longest interval.</summary>
    private const double SlowDecay = 0.97;

    /// <summary>The weight of earlier batches in the bandwidth. With packet loss, each connection is the slow one now and then.</summary>
    private const double BandwidthDecay = 0.98;

    /// <summary>The least share of a batch's time that counts as its transmission, because no clock resolves less.</summary>
    private const double MinTransmission = 1.0 / 16;

    /// <summary>The multiple of its expected time after which a batch is overdue.</summary>
    private const int TimesExpected = 3;

    private (long Bytes, TimeSpan Began) _batch;

    /// <summary>The decaying sums over the confirmed batches. Their quotient is the rate.</summary>
    private (double Bytes, double Seconds) _delivered;

    /// <summary>The same over a longer time, and without the round trips. Their quotient is the bandwidth.</summary>
    private (double Bytes, double Seconds) _transmitted;

    private double _lateness;

    /// <summary>The longest recent interval in seconds. On a very slow link, a packet waits for several steps.</summary>
    private double _interval;

    /// <summary>The seconds of the recent round trips.</summary>
    public double RoundTrip { get; private set; }

    /// <summary>The seconds of the shortest round trip, which is due to the distance alone; 0 before the first.</summary>
    public double ShortestRoundTrip { get; private set; }

    /// <summary>The seconds of backlog that only keep a link of this length busy.</summary>
    public double InFlight => RoundTrips * ShortestRoundTrip;

    /// <summary>Whether a batch waits for its receipt.</summary>
    public bool IsBusy => _batch.Bytes > 0;

    /// <summary>Records the start of a batch.</summary>
    public void Sent(long bytes, TimeSpan now) => _batch = (bytes, now);

    /// <summary>Records that the peer has confirmed the batch.</summary>
    public void Delivered(TimeSpan now)
    {
        long bytes = _batch.Bytes;
        double seconds = (now - _batch.Began).TotalSeconds;
        Abandon();
        if (bytes == 0 || seconds <= 0)
            return;
        UpdateRoundTrip(seconds);
        double transmission = Math.Max(seconds - ShortestRoundTrip, MinTransmission * seconds);
        _transmitted = (BandwidthDecay * _transmitted.Bytes + bytes, BandwidthDecay * _transmitted.Seconds + transmission);

        // A small batch that leaves the link idle shows only a lower bound of the rate.
        bool isSmall = seconds < _interval / 2 && bytes < (1 - Decay) * _delivered.Bytes / 2;
        if (!isSmall || bytes / seconds > BytesPerSecond(now))
            _delivered = (Decay * _delivered.Bytes + bytes, Decay * _delivered.Seconds + seconds);
    }

    /// <summary>Returns true if the batch in flight takes far longer than the rate so far explains; otherwise, false.</summary>
    public bool IsOverdue(TimeSpan now)
    {
        if (!IsBusy || _delivered.Bytes == 0)
            return false;
        double expected = RoundTrip + _batch.Bytes * _delivered.Seconds / _delivered.Bytes;
        return (now - _batch.Began).TotalSeconds > TimesExpected * expected;
    }

    /// <summary>Forgets the length and the bandwidth of the path. A new stream may lead to another machine.</summary>
    public void ForgetPath()
    {
        ShortestRoundTrip = 0;
        _transmitted = default;
    }

    /// <summary>Forgets the batch in flight.</summary>
    public void Abandon() => _batch.Bytes = 0;

    /// <summary>Returns the bytes per second while the stream is busy; 0 if that is unknown. An overdue batch already lowers it.</summary>
    public double BytesPerSecond(TimeSpan now) => RateOf(_delivered, now);

    /// <summary>Returns the bytes per second that the link could carry; 0 if that is unknown.</summary>
    /// <remarks>On a long link that is not full, <see cref="BytesPerSecond"/> shows only how much was sent.</remarks>
    public double Bandwidth(TimeSpan now) => RateOf(_transmitted, now);

    /// <summary>Returns the seconds that the peer will need for the batch and for the bytes that are queued behind it.</summary>
    public double Backlog(TimeSpan now, long queued)
    {
        double rate = BytesPerSecond(now);
        if (rate == 0)
            return 0;
        double restOfBatch = Math.Max(0, _batch.Bytes / rate - (now - _batch.Began).TotalSeconds);
        return restOfBatch + queued / rate;
    }

    /// <summary>Returns the size of a packet that keeps the link busy until the next one, without letting the queue grow.</summary>
    /// <param name="now">The time.</param>
    /// <param name="queued">The bytes that wait behind the batch.</param>
    /// <param name="interval">The expected time until the next packet.</param>
    public double Budget(TimeSpan now, long queued, TimeSpan interval)
    {
        double seconds = interval.TotalSeconds;
        _interval = Math.Max(seconds, SlowDecay * _interval);
        double secondsToFill = TargetFor(seconds) - Backlog(now, queued);
        return BytesPerSecond(now) * Math.Max(secondsToFill, MinIntervals * seconds);
    }

    private double RateOf((double Bytes, double Seconds) confirmed, TimeSpan now)
    {
        if (confirmed.Bytes == 0)
            return 0;
        double elapsed = _batch.Bytes > 0 ? Math.Max(0, (now - _batch.Began).TotalSeconds - RoundTrip) : 0;
        double confirmedRate = confirmed.Bytes / confirmed.Seconds;
        double rateIfConfirmedNow = (confirmed.Bytes + _batch.Bytes) / (confirmed.Seconds + elapsed);
        return Math.Min(confirmedRate, rateIfConfirmedNow);
    }

    private void UpdateRoundTrip(double seconds)
    {
        if (ShortestRoundTrip == 0 || seconds < ShortestRoundTrip)
        {
            ShortestRoundTrip = seconds;
            RoundTrip = seconds;
        }
        else if (Math.Abs(seconds - RoundTrip) >= RoundTrip / 2)
        {
            RoundTrip = Math.Max(ShortestRoundTrip, SlowDecay * RoundTrip);
        }

        double relativeDelay = seconds / TargetFor(_interval) - 1;
        _lateness = Math.Max(0, _lateness + Math.Min(1, relativeDelay));
        if (_lateness >= MaxLateness)
        {
            // The batches have stayed late although they became smaller, so the round trip itself has grown.
            RoundTrip = Math.Min(seconds, (1 - Decay) * _delivered.Seconds);
            _lateness = 0;
        }
    }

    /// <summary>Returns the seconds of backlog to aim for.</summary>
    private double TargetFor(double interval) => MaxIntervals * interval + RoundTrips * RoundTrip;
}
