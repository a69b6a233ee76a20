namespace Dpwa.Monitoring;

/// <summary>Decides when the progress of a long transfer is logged, and estimates the time that is left.</summary>
/// <param name="began">The time from which the transfer is observed.</param>
/// <param name="share">The part of it that was done by then.</param>
internal sealed class ProgressPace(TimeSpan began, double share)
{
    /// <summary>The time until progress is first logged. Each later interval is longer by the same amount, up to a minute.</summary>
    private static readonly TimeSpan ReportAfter = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan MaxPause = TimeSpan.FromMinutes(1);

    private TimeSpan _reportedAfter;
    private TimeSpan _pause = ReportAfter;

    /// <summary>Returns the whole seconds that are left, given the part that is done; null if no report is due.</summary>
    public double? SecondsLeftIfDue(double done, TimeSpan now)
    {
        TimeSpan elapsed = now - began;
        if (elapsed < _reportedAfter + _pause || done <= share || done >= 1)
            return null;
        _reportedAfter = elapsed;
        if (_pause < MaxPause)
            _pause += ReportAfter;
        return Math.Ceiling(elapsed.TotalSeconds * (1 - done) / (done - share));
    }
}
