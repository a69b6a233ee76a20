using Dpwa.Training;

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

    /// <summary>A loader with several processes delivers its batches in bursts. So uneven steps are measured for longer.</summary>
    private const int MaxMeasuredIfUneven = 64;

    /// <summary>With this many long steps, they belong to the training, and are no evaluations.</summary>
    private const int MinLongSteps = 3;

    /// <summary>Slow steps are measured only for this long.</summary>
    private static readonly TimeSpan MaxTime = TimeSpan.FromSeconds(30);

    private readonly List<TimeSpan> _durations = [];
    private TimeSpan _warmUpEndedAt;
    private TimeSpan _lastEndedAt;
    private TimeSpan? _evaluatesSince;

    /// <summary>The time of all evaluations, during which the clock of the steps stands still.</summary>
    private TimeSpan _evaluated;

    public TimeSpan LongestEvaluation { get; private set; }

    public int Count { get; private set; }

    public bool AreEnough
    {
        get
        {
            if (_durations.Count < MinMeasured)
                return false;
            int wanted = LongSteps == 0 ? MaxMeasured : MaxMeasuredIfUneven;
            return _durations.Count >= wanted || _lastEndedAt - _warmUpEndedAt >= MaxTime;
        }
    }

    /// <summary>The duration of a step, which an evaluation between two steps does not change; null if there are too few steps.</summary>
    public TimeSpan? Duration
    {
        get
        {
            if (Count < Required)
                return null;
            return LongSteps < MinLongSteps ? Median : TimeSpan.FromSeconds(_durations.Average(step => step.TotalSeconds));
        }
    }

    /// <summary>The time of all steps and evaluations if the steps of the warm-up had been as fast as the others.</summary>
    public TimeSpan TimeWhenWarm => _lastEndedAt - _warmUpEndedAt + WarmUp * (Duration ?? TimeSpan.Zero) + _evaluated;

    private TimeSpan Median => _durations.Order().ElementAt(_durations.Count / 2);

    private int LongSteps
    {
        get
        {
            TimeSpan longestUsual = LoopTimer.PauseFactor * Median;
            return _durations.Count(step => step > longestUsual);
        }
    }

    /// <summary>Records that the program begins or ends an evaluation. Only some frameworks tell that.</summary>
    public void SetEvaluating(bool isEvaluating, TimeSpan now)
    {
        if (isEvaluating)
        {
            _evaluatesSince ??= now;
            return;
        }

        TimeSpan duration = now - (_evaluatesSince ?? now);
        _evaluatesSince = null;
        _evaluated += duration;
        if (duration > LongestEvaluation)
            LongestEvaluation = duration;
    }

    /// <summary>Records the end of a step.</summary>
    /// <param name="now">The time.</param>
    /// <param name="shareOfBatch">
    /// The part of a usual step's samples that it had. It is below 1 at the end of an epoch, and while YOLO warms its accumulation up.
    /// </param>
    public void Add(TimeSpan now, double shareOfBatch)
    {
        // A loader that stays open across steps belongs to the training.
        _evaluatesSince = null;
        now -= _evaluated;
        Count++;
        if (Count <= WarmUp)
            _warmUpEndedAt = now;
        else
            _durations.Add((now - _lastEndedAt) / shareOfBatch);
        _lastEndedAt = now;
    }
}
