namespace Dpwa.Training;

/// <summary>The slope of the loss, as an adapter has measured it in a step of the optimizer.</summary>
/// <param name="Value">
/// The dot product of the step's gradient and a displacement of the weights, including the peers' updates: that of one step, which has
/// ended <see cref="Lag"/> steps ago. It is negative if the loss still falls in that direction, and NaN if it is not known.
/// </param>
/// <param name="HasScheduleRisen">Whether the program's own learning rate was higher than in the step before.</param>
internal readonly record struct Slope(double Value, bool HasScheduleRisen = false)
{
    /// <summary>
    /// Consecutive batches may share samples, as with overlapping windows or a repeated batch. The latest step then looks downhill at any
    /// learning rate, so an earlier one is tested.
    /// </summary>
    public const int Lag = 8;

    public static Slope Unknown => new(double.NaN);
}

/// <summary>A multiplier of the learning rate that grows while longer steps would lower the loss, and otherwise returns to 1.</summary>
/// <remarks>
/// This is a sign test on the hypergradient (arXiv 1703.04782). It seeks the rate that is best for the next step, which is far below a
/// tuned rate. So it raises only a rate that is clearly too low, and it backs off before the loss shows any harm.
/// </remarks>
internal sealed class SlopeBoost
{
    /// <summary>The level rises if more than this share of the steps go downhill. Pure noise gives a half, and must lower it.</summary>
    private const double NeededShare = 0.6;

    /// <summary>A step downhill raises the level by 8 %, and a step uphill lowers it by 11 %.</summary>
    private const double Gain = 0.2;

    /// <summary>The level can fall below 1, so that a few lucky steps in a row do not raise the learning rate.</summary>
    private const double MinLevel = 0.6;

    private double _level = MinLevel;

    /// <summary>Counts a step, and returns the multiplier for the next one, from 1 to <paramref name="limit"/>.</summary>
    /// <param name="slope">The <see cref="Slope.Value"/>. It does not count if it is 0, or not finite as after an overflow.</param>
    /// <param name="limit">At least 1. The level is cut to it, so that it does not jump back when the limit rises again.</param>
    public double Next(double slope, double limit)
    {
        if (double.IsFinite(slope) && slope != 0)
        {
            double downhill = slope < 0 ? 1 : 0;
            _level *= Math.Exp(Gain * (downhill - NeededShare));
        }

        _level = Math.Clamp(_level, MinLevel, limit);
        return Math.Max(1, _level);
    }
}
