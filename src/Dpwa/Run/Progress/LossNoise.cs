namespace Dpwa.Run.Progress;

/// <summary>Estimates the variance of one worker's loss from its second differences, which are free of the trend.</summary>
internal sealed class LossNoise
{
    private double _last = double.NaN, _beforeLast = double.NaN, _variance;
    private long _repeats;

    /// <summary>Returns the tally of one step's loss.</summary>
    public Tally Add(double loss)
    {
        if (!double.IsFinite(loss))
            return default;
        loss = Math.Clamp(loss, -Tally.MaxLoss, Tally.MaxLoss);
        if (loss != _last)
        {
            _variance = double.MaxNumber(0, Math.Pow(loss - 2 * _last + _beforeLast, 2) / 6);
            (_beforeLast, _last, _repeats) = (_last, loss, 0);
        }

        // A program may update its loss only now and then. A value that is counted n times adds n² times its variance to the sum.
        return new(0, 0, LossSteps: 1, loss, LossVariance: (2 * ++_repeats - 1) * _variance);
    }
}
