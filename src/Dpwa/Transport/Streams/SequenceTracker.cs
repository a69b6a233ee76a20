namespace Dpwa.Transport.Streams;

/// <summary>Follows the sequence numbers of each worker's broadcasts, to drop duplicates and to measure the loss.</summary>
internal sealed class SequenceTracker
{
    /// <summary>The number of broadcasts of a worker that the share of missed ones covers.</summary>
    private const int Window = 32;

    /// <summary>A worker starts at a random number, so a larger jump back means that it has been restarted.</summary>
    private const int MaxJump = 256;

    /// <summary>One long gap is an outage or a restart, which the ledger records. Only a slow link keeps losing broadcasts.</summary>
    private const int MaxLostAtOnce = 6;

    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, Sender> _senders = [];
    private long _heard;

    /// <summary>
    /// The share of the recent broadcasts that has not arrived, as the lower median over the senders. So a sender with a bad link does not
    /// make its receivers look incomplete.
    /// </summary>
    public double MissedShare
    {
        get
        {
            lock (_lock)
            {
                Span<double> shares = stackalloc double[_senders.Count];
                int count = 0;

                // A sender that has left must not count forever.
                foreach ((_, double missed, long heardAt) in _senders.Values)
                {
                    if (_heard - heardAt < Window * _senders.Count)
                        shares[count++] = missed;
                }

                shares[..count].Sort();
                return count == 0 ? 0 : shares[(count - 1) / 2];
            }
        }
    }

    /// <summary>Returns false if a broadcast has been overtaken or has arrived before, as when its route changes.</summary>
    public bool IsNew(ulong origin, ushort sequence)
    {
        const double kept = 1 - 1.0 / Window;
        lock (_lock)
        {
            int jump = _senders.TryGetValue(origin, out Sender last) ? (short)(sequence - last.Sequence) : 1;
            if (jump is > -MaxJump and <= 0)
                return false;
            int lost = Math.Clamp(jump - 1, 0, MaxLostAtOnce);
            _senders[origin] = new(sequence, kept * (1 - (1 - last.Missed) * Math.Pow(kept, lost)), ++_heard);
            return true;
        }
    }

    /// <summary>Forgets the losses, because the model has been replaced.</summary>
    public void Reset()
    {
        lock (_lock)
        {
            foreach ((ulong origin, Sender last) in _senders.ToArray())
                _senders[origin] = last with { Missed = 0 };
        }
    }

    private readonly record struct Sender(ushort Sequence, double Missed, long HeardAt);
}
