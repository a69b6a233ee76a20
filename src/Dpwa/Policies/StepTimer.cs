namespace Dpwa.Policies;

/// <summary>Measures how long this worker's steps take.</summary>
internal sealed class StepTimer
{
    private TimeSpan? _last;

    /// <summary>The mean duration of the last steps; zero before the second.</summary>
    public TimeSpan Step { get; private set; }

    /// <summary>The overhead that is acceptable in each step: 5 % of its duration.</summary>
    public TimeSpan Budget => 0.05 * Step;

    /// <summary>Records the start of a step.</summary>
    public void Stepped(TimeSpan now)
    {
        if (_last is { } last)
            Step = Smooth(Step, now - last);
        _last = now;
    }

    /// <summary>Updates a running mean. A pause, such as an evaluation between two steps, counts only a little.</summary>
    public static TimeSpan Smooth(TimeSpan mean, TimeSpan time)
    {
        if (mean == TimeSpan.Zero)
            return time;
        TimeSpan capped = time < 4 * mean ? time : 4 * mean;
        return mean + 0.1 * (capped - mean);
    }
}
