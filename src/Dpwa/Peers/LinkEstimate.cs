namespace Dpwa.Peers;

/// <summary>Estimates a peer's speed. It uses single precision, because a large simulation has a million instances.</summary>
internal struct LinkEstimate
{
    /// <summary>Shorter bodies arrive in one piece and say nothing about the throughput.</summary>
    private const int MinBytes = 64 * 1024;

    private float _latency;
    private float _roundTrip;
    private float _secondsPerByte;
    private bool _hasAnswered;
    private float _step;
    private TimeSpan _countedAt;
    private uint _counted;

    /// <summary>The smoothed latency; null before the first response.</summary>
    public readonly TimeSpan? Latency => _hasAnswered ? TimeSpan.FromSeconds(_latency) : null;

    /// <summary>The latency without waiting in queues; zero before the first response.</summary>
    public readonly TimeSpan RoundTrip => TimeSpan.FromSeconds(_roundTrip);

    /// <summary>The throughput of bodies in bytes per second; null before the first that is long enough.</summary>
    public readonly double? Throughput => _secondsPerByte > 0 ? 1 / _secondsPerByte : null;

    /// <summary>The time from one step of the peer to the next; null before it has taken ten.</summary>
    public readonly TimeSpan? Step => _step > 0 ? TimeSpan.FromSeconds(_step) : null;

    /// <summary>Records the latency of a response.</summary>
    public void Answered(TimeSpan latency)
    {
        float seconds = (float)latency.TotalSeconds;
        if (!_hasAnswered)
        {
            _latency = seconds;
            _roundTrip = seconds;
            _hasAnswered = true;
            return;
        }

        _latency = Smooth(_latency, seconds);

        // On a saturated link, few responses find an empty queue, so track the minimum. It rises slowly, in case the route
        // changes.
        _roundTrip = Math.Min(seconds, 1.002f * _roundTrip + 1e-6f);
    }

    /// <summary>Records how many steps the peer has started.</summary>
    public void Reached(ulong step, TimeSpan now)
    {
        const int fewSteps = 10;
        if (step >= _counted && step < (ulong)_counted + fewSteps)
            return;
        if (step > _counted && _counted > 0)
            _step = (float)(now - _countedAt).TotalSeconds / (step - _counted);
        _counted = (uint)Math.Min(step, uint.MaxValue);
        _countedAt = now;
    }

    /// <summary>Records the transfer time of a body.</summary>
    public void Moved(long bytes, TimeSpan time)
    {
        if (bytes < MinBytes || time <= TimeSpan.Zero)
            return;
        float secondsPerByte = (float)(time.TotalSeconds / bytes);
        _secondsPerByte = _secondsPerByte > 0 ? Smooth(_secondsPerByte, secondsPerByte) : secondsPerByte;
    }

    /// <summary>Updates an exponential moving average, in which a new sample has the weight 1/8.</summary>
    private static float Smooth(float average, float sample) => 0.875f * average + 0.125f * sample;
}
