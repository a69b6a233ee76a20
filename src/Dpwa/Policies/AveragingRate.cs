namespace Dpwa.Policies;

/// <summary>Measures how many steps it takes to average the whole model once, and which bottleneck determines that.</summary>
internal sealed class AveragingRate
{
    /// <summary>
    /// The interval at which a warning is logged. At 70 steps, a transformer gains little from four workers (see
    /// docs/results.md).
    /// </summary>
    public const double TooManySteps = 70;

    /// <summary>The advice if averaging is too rare.</summary>
    public const string Advice =
        "At this rate, extra workers do not help. Use larger batches or gradient accumulation, or train fewer parameters (LoRA)";

    /// <summary>The number of exchanges that the running means cover.</summary>
    private const int Window = 30;

    /// <summary>The first exchanges are sized before a step has been timed, so their limit is not the real one.</summary>
    private const int FirstExchanges = 3;

    private double _share, _steps;
    private long _lastRound;
    private int _count;

    /// <summary>
    /// The number of steps that it takes to exchange as many values as the model has, or null until that is known. A window
    /// counts only once per step, however often it is averaged.
    /// </summary>
    public double? StepsPerModel =>
        _count > FirstExchanges ? Math.Max(1, (Limit == FragmentLimit.Copying ? Math.Max(1, _steps) : _steps) / _share) : null;

    /// <summary>The limit on the size of the last exchange.</summary>
    public FragmentLimit Limit { get; private set; }

    /// <summary>Whether enough exchanges have been measured, and most of them have been fragments.</summary>
    public bool IsFragmented => _count > Window && _share < 0.75;

    /// <summary>
    /// Whether the link limits fragments to a quarter of the model or less, so that several can be exchanged without
    /// overlapping.
    /// </summary>
    public bool HasSmallFragments => Limit == FragmentLimit.Link && _share <= 0.25;

    /// <summary>Whether averaging is so rare that more workers cannot help.</summary>
    public bool IsTooRare => _count > Window && Limit != FragmentLimit.None && StepsPerModel >= TooManySteps;

    /// <summary>Returns the description of a limit for the log.</summary>
    public static string Reason(FragmentLimit limit) =>
        limit == FragmentLimit.Link ? "network bandwidth is limited" : "copying more per step would slow down training";

    /// <summary>Records an exchange that has averaged a share of the model, from 0 to 1.</summary>
    public void Averaged(double share, FragmentLimit limit, long round)
    {
        // Clamp the interval, so that an outage does not distort the mean.
        double steps = Math.Clamp(round - _lastRound, -1, 4 * (_steps + 1)), weight = 1.0 / Math.Clamp(_count, 1, Window);
        (_share, _steps) = (_share + weight * (share - _share), _steps + weight * (steps - _steps));
        (_lastRound, Limit, _count) = (round, limit, Math.Min(_count, 2 * Window) + 1);
    }
}
