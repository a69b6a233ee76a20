namespace Dpwa.Progress;

/// <summary>Estimates the time until a plan is complete, from the progress of the last one or two minutes.</summary>
internal sealed class RemainingTime
{
    private static readonly TimeSpan Window = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan MinSpan = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Longest = TimeSpan.FromDays(3650);

    private (double Progress, TimeSpan At)? _older;
    private (double Progress, TimeSpan At)? _newer;
    private long _ticks = -1;

    /// <summary>The estimate; null before there is one. May be read on any thread.</summary>
    public TimeSpan? Value => _ticks is >= 0 and var ticks ? new(ticks) : null;

    /// <summary>Records the progress, from 0 to 1.</summary>
    public void Reached(double progress, TimeSpan now)
    {
        if (_newer is not { } newer || progress < newer.Progress)
        {
            _older = (progress, now);
            _newer = (progress, now);
            _ticks = -1;
        }
        else if (now > newer.At + Window)
        {
            _older = newer;
            _newer = (progress, now);
        }

        (double before, TimeSpan then) = _older!.Value;
        if (progress > before && now >= then + MinSpan)
            _ticks = (long)Math.Min(Longest.Ticks, (now - then).Ticks * (1 - progress) / (progress - before));
    }
}
