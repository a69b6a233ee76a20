namespace Dpwa.Progress;

/// <summary>Finds a learning-rate schedule that ends long before its run, so that the remaining steps are wasted or harmful.</summary>
internal static class ScheduleEnd
{
    /// <summary>A schedule that ends before this fraction of the run gets a warning.</summary>
    private const double EarlyEnd = 0.8;

    /// <summary>Up to this fraction of its peak, a rate counts as zero. The usual two decays by a factor of 10 stay above it.</summary>
    private const double AboutZero = 0.005;

    /// <summary>The fraction of the peak at which the speeds of a decay and of the rise after it are compared.</summary>
    private const double High = 0.2;

    /// <summary>
    /// The longest rise that is a restart, as a multiple of the fall before it. A triangular cycle has 1. A cosine that has only passed its
    /// end has 1.36, because it lingers near zero.
    /// </summary>
    private const double SlowestRestart = 1.2;

    /// <summary>The number of rates that is enough to see the shape of a schedule.</summary>
    public const int Samples = 500;

    /// <summary>Returns the fraction of the run at which a schedule ends, if that is early; otherwise, null.</summary>
    /// <param name="declared">The fraction at which its settings end its decay; 0 if they do not.</param>
    /// <param name="rates">For a schedule without that, its rates at equal distances, from the start of the run to the end.</param>
    public static double? IfEarly(double declared, ReadOnlySpan<double> rates)
    {
        double? end = declared > 0 ? declared : FirstZero(rates);
        return end < EarlyEnd ? end : null;
    }

    /// <summary>Returns the fraction at which the rates have decayed to about zero without a restart; null if they never do.</summary>
    private static double? FirstZero(ReadOnlySpan<double> rates)
    {
        double peak = 0;
        int lastHigh = 0;
        for (int i = 0; i < rates.Length; i++)
        {
            if (!double.IsFinite(rates[i]))
                return null;
            peak = Math.Max(peak, rates[i]);
            if (rates[i] >= High * peak)
                lastHigh = i;

            // During a warm-up, each rate is the peak so far.
            if (peak <= 0 || rates[i] > AboutZero * peak)
                continue;

            int stepsOfFall = i - lastHigh;
            int stepsToRise = IndexOfAtLeast(rates[i..], High * peak);
            if (stepsToRise < 0 || stepsToRise > SlowestRestart * stepsOfFall)
                return (double)i / (rates.Length - 1);
            i += Math.Max(0, stepsToRise - 1);
            peak = 0;
        }

        return null;
    }

    private static int IndexOfAtLeast(ReadOnlySpan<double> rates, double least)
    {
        for (int i = 0; i < rates.Length; i++)
        {
            if (rates[i] >= least)
                return i;
        }

        return -1;
    }
}
