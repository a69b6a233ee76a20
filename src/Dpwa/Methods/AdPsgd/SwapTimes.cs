using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Policies;

namespace Dpwa.Methods.AdPsgd;

/// <summary>Tells from the last swaps how fast this worker's own link is, and recommends sparse gossip if it is too slow.</summary>
/// <remarks>A slow peer delays only its own swaps, whereas a slow link delays all of them. Any thread may call this class.</remarks>
internal sealed class SwapTimes(WorkerContext context, WorkerPolicies policies)
{
    /// <summary>The number of swaps that are remembered. A single slow peer is very unlikely to be the partner in all of them.</summary>
    private const int Window = 8;

    /// <summary>The duration up to which thread scheduling, and not the link, determines the time of a swap.</summary>
    private static readonly TimeSpan MinSlowSwap = TimeSpan.FromMilliseconds(10);

    /// <summary>The time for which all swaps must have been slow. The first ones also wait for memory and for the compiler.</summary>
    private static readonly TimeSpan MinSlowPeriod = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly Queue<TimeSpan> _recent = new(Window);
    private TimeSpan _fastest;
    private int _slowSwaps;
    private TimeSpan _slowPeriod;
    private ulong _lastPartner;
    private TimeSpan _lastEnd;

    /// <summary>The shortest of the last transfers; zero before the first.</summary>
    public TimeSpan Fastest
    {
        get
        {
            lock (_lock)
                return _fastest;
        }
    }

    /// <summary>Returns true if a slow swap with a peer has just ended, so that the other peers should get a turn first.</summary>
    /// <remarks>
    /// On slow links, two workers that finish a swap usually find all others busy. If they chose each other again, the pairs would
    /// never change. Within the time of one swap, every other pair finishes too.
    /// </remarks>
    public bool HasJustSwappedWith(ulong peer)
    {
        TimeSpan usual = Fastest;
        if (!IsSlow(usual))
            return false;
        lock (_lock)
            return peer == _lastPartner && context.Now < _lastEnd + usual;
    }

    /// <summary>Records the duration of a swap that has just ended, and the round-trip time to its peer.</summary>
    public void Add(ulong peer, TimeSpan duration, TimeSpan roundTrip)
    {
        // The round trips do not count, because they leave the link idle, and no other method would save them.
        TimeSpan transfer = duration > 2 * roundTrip ? duration - 2 * roundTrip : TimeSpan.Zero;
        bool isSlow = IsSlow(transfer);
        bool isLinkSlow;
        lock (_lock)
        {
            if (_recent.Count == Window)
                _recent.Dequeue();
            _recent.Enqueue(transfer);
            _fastest = transfer;
            foreach (TimeSpan time in _recent)
            {
                if (time < _fastest)
                    _fastest = time;
            }

            _lastPartner = peer;
            _lastEnd = context.Now;

            // A single slow swap may be due to a peer that has hung.
            _slowSwaps = isSlow ? _slowSwaps + 1 : 0;
            _slowPeriod = isSlow ? _slowPeriod + transfer : TimeSpan.Zero;
            isLinkSlow = _slowSwaps > 1 && _slowPeriod >= MinSlowPeriod;
        }

        if (isLinkSlow && context.Log.Once("slow swaps") is { } log && GossipMethods.MayUseSparse(context.Options))
            log.SwapsAreSlow();
    }

    private bool IsSlow(TimeSpan transfer)
    {
        TimeSpan step = policies.StepTime;
        return step > TimeSpan.Zero && transfer > GossipMethods.MaxStepsPerSwap * step && transfer > MinSlowSwap;
    }
}
