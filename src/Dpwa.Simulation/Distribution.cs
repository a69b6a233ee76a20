using Dpwa.Simulation.Machines;

namespace Dpwa.Simulation;

/// <summary>
/// A probability distribution of non-negative values, such as latencies in seconds or bandwidths in bytes per second. A
/// number converts implicitly to a constant distribution.
/// </summary>
public sealed class Distribution
{
    private readonly double _min;
    private readonly double _max;
    private readonly double _sigma;

    private Distribution(double min, double max, double sigma = 0)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(min);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(min, max);
        ArgumentOutOfRangeException.ThrowIfEqual(double.IsFinite(max), false, nameof(max));
        _min = min;
        _max = max;
        _sigma = sigma;
    }

    /// <summary>The mean.</summary>
    public double Mean => (_min + _max) / 2 * Math.Exp(_sigma * _sigma / 2);

    /// <summary>Creates a distribution with a single value.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is negative or not finite.</exception>
    public static implicit operator Distribution(double value) => Uniform(value, value);

    /// <summary>Creates a uniform distribution between two values.</summary>
    /// <exception cref="ArgumentOutOfRangeException">A value is negative or not finite, or <paramref name="min"/> is greater than
    /// <paramref name="max"/>.</exception>
    public static Distribution Uniform(double min, double max) => new(min, max);

    /// <summary>
    /// Creates a log-normal distribution, which resembles measured latencies and bandwidths: most values are near the
    /// median, with a long tail.
    /// </summary>
    /// <param name="median">The median.</param>
    /// <param name="sigma">
    /// The standard deviation of the logarithm, from 0 to 5. Use about 0.5 for the latency of a quiet network, and 1 for a
    /// heavy tail.
    /// </param>
    /// <exception cref="ArgumentOutOfRangeException">The median is negative or not finite, or <paramref name="sigma"/> is out of
    /// range.</exception>
    public static Distribution LogNormal(double median, double sigma)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(sigma, 0);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(sigma, 5);
        return new(median, median, sigma);
    }

    internal double Draw(ref NormalStream random)
    {
        if (_sigma > 0)
            return _min * Math.Exp(_sigma * random.NextNormal());
        if (_max > _min)
            return _min + (_max - _min) * random.NextUniform();
        return _min;
    }
}
