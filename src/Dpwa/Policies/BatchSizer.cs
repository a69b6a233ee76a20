namespace Dpwa.Policies;

/// <summary>
/// Gives a straggler smaller batches, so that its steps take about as long as its peers' steps. With non-IID data, the
/// model would otherwise forget the straggler's data.
/// </summary>
internal sealed class BatchSizer(bool isOn)
{
    /// <summary>The number of steps with smaller batches after which their effect is evaluated.</summary>
    private const int TrialSteps = 20;

    /// <summary>The number of steps to wait before trying smaller batches again, after they did not help.</summary>
    private const int RetryAfter = 1000;

    /// <summary>The fraction of its throughput (samples per second) that a worker must keep.</summary>
    private const double MinThroughput = 0.5;

    private TimeSpan _perSample, _usualStep, _smallStep;
    private int _usual, _batch, _lastBatch;
    private int _smallSteps, _pause;

    /// <summary>The last size if it was less than usual; otherwise, null.</summary>
    public int? Smaller => _batch < _usual ? _batch : null;

    /// <summary>Records the start of a step, and the duration of the one before.</summary>
    public void Stepped(TimeSpan? duration)
    {
        if (duration is { } time && _lastBatch > 0)
        {
            _perSample = StepTimer.Smooth(_perSample, time / _lastBatch);
            if (_lastBatch >= _usual)
                (_usualStep, _smallStep, _smallSteps) = (StepTimer.Smooth(_usualStep, time), TimeSpan.Zero, 0);
            else
                (_smallStep, _smallSteps) = (StepTimer.Smooth(_smallStep, time), _smallSteps + 1);
        }

        // Steps may be slow for another reason, such as storage. Give up unless smaller batches save half of the expected
        // time.
        bool hasFailed = _smallSteps >= TrialSteps && _smallStep > _usualStep * (1 + (double)_lastBatch / _usual) / 2;
        _pause = hasFailed ? RetryAfter : Math.Max(0, _pause - 1);
        _lastBatch = _batch;
    }

    /// <summary>
    /// Returns the size of the next batch, at most <paramref name="usual"/>. A worker that keeps up with its peers gets
    /// <paramref name="usual"/>.
    /// </summary>
    /// <param name="usual">The size that the program would use.</param>
    /// <param name="peerStep">The median duration of the peers' steps; null with IID data, where small batches only add noise.</param>
    public int Next(int usual, TimeSpan? peerStep)
    {
        // Aim 10 % high, so that batches grow back when workers get faster. Otherwise, they would keep matching each
        // other's small batches.
        const double reserve = 1.1, nearlyEqual = 0.8;
        _usual = usual;
        if (!isOn || _pause > 0 || peerStep is null || _usualStep == TimeSpan.Zero)
            return _batch = usual;
        double size = Math.Max(reserve * (peerStep.Value / _perSample), MinThroughput * usual * (_smallStep / _usualStep));

        // BatchNorm cannot use a single sample.
        return _batch = size > nearlyEqual * usual ? usual : Math.Max(Math.Min(usual, 2), (int)Math.Round(size));
    }
}
