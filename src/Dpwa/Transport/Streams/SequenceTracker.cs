namespace Dpwa.Transport.Streams;

/// <summary>Follows the sequence numbers of each worker's broadcasts, to drop duplicates and to measure the loss.</summary>
internal sealed class SequenceTracker
{
    /// <summary>The number of broadcasts per worker that the share of missed ones covers.</summary>
    private const int Window = 32;

    /// <summary>A worker starts at a random number, so a larger jump in either direction means that it has been restarted.</summary>
    private const int MaxJump = 256;

    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, ushort> _last = [];

    /// <summary>The share of the recent broadcasts that has not arrived.</summary>
    public double MissedShare { get; private set; }

    /// <summary>Returns false if a broadcast has been overtaken or has arrived before, as when its route changes.</summary>
    public bool IsNew(ulong origin, ushort sequence)
    {
        lock (_lock)
        {
            int jump = _last.TryGetValue(origin, out ushort last) ? (short)(sequence - last) : 1;
            if (jump is > -MaxJump and <= 0)
                return false;
            _last[origin] = sequence;
            double kept = 1 - 1.0 / (Window * _last.Count);
            MissedShare = kept * (1 - (1 - MissedShare) * Math.Pow(kept, jump is > 0 and < MaxJump ? jump - 1 : 0));
            return true;
        }
    }

    /// <summary>Forgets the losses, because the model has been replaced.</summary>
    public void Reset()
    {
        lock (_lock)
            MissedShare = 0;
    }
}
