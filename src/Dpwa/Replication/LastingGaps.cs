namespace Dpwa.Replication;

/// <summary>Remembers how many samples a model has lacked for long, and since when. Only the training thread calls it.</summary>
internal sealed class LastingGaps
{
    private long _samples;
    private long _grewInStep;

    /// <summary>Records the gaps that have outlasted a review. They count as new once they have grown by more than a tolerance.</summary>
    public void Observe(long samples, double tolerance, long step)
    {
        if (samples > _samples + tolerance)
        {
            _samples = samples;
            _grewInStep = step;
        }

        _samples = Math.Min(_samples, samples);
    }

    /// <summary>Returns the number of samples if they have all been missing since before a step; otherwise, 0.</summary>
    public long Before(long step) => _grewInStep <= step ? _samples : 0;
}
