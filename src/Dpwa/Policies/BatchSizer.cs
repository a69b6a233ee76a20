namespace Dpwa.Policies;

/// <summary>
/// Gives a straggler smaller batches, so that its steps take about as long as those of its peers. With non-IID data, the others would
/// otherwise forget what only this worker has seen.
/// </summary>
internal sealed class BatchSizer(bool isOn)
{
    /// <summary>The number of steps after which the running means show what smaller batches have achieved.</summary>
    private const int TrialSteps = 20;

    /// <summary>The number of steps with usual batches after a trial that has failed.</summary>
    private const int RetryAfter = 1000;

    /// <summary>The part of its samples per second that a worker keeps at least.</summary>
    private const double MinThroughput = 0.5;

    private TimeSpan _perSample, _usualStep, _smallStep;
    private int _usual, _batch, _lastBatch;
    private int _smallSteps, _pause;

    /// <summary>The last size if it was less than usual; otherwise, null.</summary>
    public int? Smaller => _batch < _usual ? _batch : null;

    /// <summary>Notes the start of a step, and the duration of the one before.</summary>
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

        // A step may be slow for another reason, such as storage. Smaller batches must save half of the time that they should.
        bool hasFailed = _smallSteps >= TrialSteps && _smallStep > _usualStep * (1 + (double)_lastBatch / _usual) / 2;
        _pause = hasFailed ? RetryAfter : Math.Max(0, _pause - 1);
        _lastBatch = _batch;
    }

    /// <summary>Returns the size of the next batch, at most <paramref name="usual"/>. That of equal workers does not change.</summary>
    /// <param name="usual">The size that the program would use.</param>
    /// <param name="peerStep">The median duration of the peers' steps; null with IID data, where small batches only add noise.</param>
    public int Next(int usual, TimeSpan? peerStep)
    {
        // Otherwise, workers that have all become faster again would go on with the batches that fit each other.
        const double reserve = 1.1, nearlyEqual = 0.8;
        _usual = usual;
        if (!isOn || _pause > 0 || peerStep is null || _usualStep == TimeSpan.Zero)
            return _batch = usual;
        double size = Math.Max(reserve * (peerStep.Value / _perSample), MinThroughput * usual * (_smallStep / _usualStep));

        // BatchNorm cannot use a single sample.
        return _batch = size > nearlyEqual * usual ? usual : Math.Max(Math.Min(usual, 2), (int)Math.Round(size));
    }
}
