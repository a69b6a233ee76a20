namespace Dpwa.Hosting;

/// <summary>Measures the steps of a trial, and decides when they are enough.</summary>
internal sealed class TrialSteps
{
    /// <summary>The number of steps without which there is no result.</summary>
    public const int Required = WarmUp + MinMeasured;

    /// <summary>The number of steps after which a trial ends, unless they are slow.</summary>
    public const int Usual = WarmUp + MaxMeasured;

    /// <summary>The first steps compile kernels, fill caches and allocate the optimizer's state.</summary>
    private const int WarmUp = 3;

    private const int MinMeasured = 3;
    private const int MaxMeasured = 12;

    /// <summary>Slow steps are measured only for this long.</summary>
    private static readonly TimeSpan MaxTime = TimeSpan.FromSeconds(30);

    private readonly List<TimeSpan> _durations = [];
    private TimeSpan _warmUpEndedAt;
    private TimeSpan _lastEndedAt;

    public int Count { get; private set; }

    public bool AreEnough
    {
        get
        {
            if (_durations.Count < MinMeasured)
                return false;
            return _durations.Count >= MaxMeasured || _lastEndedAt - _warmUpEndedAt >= MaxTime;
        }
    }

    /// <summary>The median duration, which an evaluation between two steps does not change; null if there are too few steps.</summary>
    public TimeSpan? Median => Count < Required ? null : _durations.Order().ElementAt(_durations.Count / 2);

    /// <summary>Records the end of a step.</summary>
    /// <param name="now">The time.</param>
    /// <param name="shareOfBatch">
    /// The part of a usual step's samples that it had. It is below 1 at the end of an epoch, and while YOLO warms its accumulation up.
    /// </param>
    public void Add(TimeSpan now, double shareOfBatch)
    {
        Count++;
        if (Count <= WarmUp)
            _warmUpEndedAt = now;
        else
            _durations.Add((now - _lastEndedAt) / shareOfBatch);
        _lastEndedAt = now;
    }
}
