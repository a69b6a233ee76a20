using Dpwa.Progress;

namespace Dpwa.Replication;

/// <summary>Remembers which samples a model has lacked for long, and since when. Only the training thread calls it.</summary>
internal sealed class LastingGaps
{
    private readonly RangeSet _samples = new();
    private long _grewInStep;

    /// <summary>Records the gaps that have outlasted a review. They count as new once they have grown by more than a tolerance.</summary>
    public void Observe(RangeSet gaps, double tolerance, long step)
    {
        _samples.IntersectWith(gaps);
        if (gaps.Length <= _samples.Length + tolerance)
            return;
        _samples.CopyFrom(gaps);
        _grewInStep = step;
    }

    /// <summary>Returns the samples if they have all been missing since before a step; otherwise, null.</summary>
    public RangeSet? Before(long step)
    {
        if (_grewInStep > step)
            return null;
        var copy = new RangeSet();
        copy.CopyFrom(_samples);
        return copy;
    }
}
