using Dpwa.Execution;
using Dpwa.Policies;
using Dpwa.Transport;

namespace Dpwa.Methods.AdPsgd;

/// <summary>A swap in progress.</summary>
/// <param name="Peer">The peer.</param>
/// <param name="IsOwn">Whether this worker has offered it.</param>
/// <param name="Since">The time of the offer.</param>
/// <param name="Call">The call; null until the offer has been accepted.</param>
internal readonly record struct ActiveSwap(ulong Peer, bool IsOwn, TimeSpan Since, ICall? Call = null);

/// <summary>Tracks the swaps that a worker is taking part in, and decides whether another one may start.</summary>
/// <remarks>
/// Only one runs at a time, but the oldest stops counting once it is <i>overdue</i>, so that one slow peer does not block the others. A
/// swap is overdue if it takes longer than a step, and much longer than this worker's own link needs. If that link is the slow one, a
/// second swap would only halve the speed of both. Concurrent swaps are safe, because each only adds the difference of the two
/// snapshots that it exchanged. On a long line, the round trips make every swap overdue, and up to three overlap. That keeps the mean
/// of all models, and a limit of two made the workers repeat more samples.
/// </remarks>
internal sealed class ActiveExchanges(WorkerContext context, WorkerPolicies policies, SwapTimes times)
{
    /// <summary>The multiple of the fastest swap beyond which the peer is to blame. Sharing a link with another swap doubles it.</summary>
    private const double MaxSlowdown = 3;

    /// <summary>The duration up to which thread scheduling can explain a slow swap.</summary>
    private static readonly TimeSpan MinOverdue = TimeSpan.FromMilliseconds(50);

    private readonly Lock _lock = new();
    private readonly List<ActiveSwap> _all = new(capacity: 4);
    private volatile bool _accepts = true;

    public bool IsAccepting => _accepts;

    public bool IsAnswering
    {
        get
        {
            lock (_lock)
                return _all.Exists(static swap => !swap.IsOwn);
        }
    }

    /// <summary>Whether this worker may start another exchange.</summary>
    public bool IsFree
    {
        get
        {
            lock (_lock)
                return _all.Count == Overdue;
        }
    }

    /// <summary>The number of overdue exchanges that do not count towards the limit: 0 or 1.</summary>
    private int Overdue => IsOldestOverdue() ? 1 : 0;

    /// <summary>Starts or stops accepting offers.</summary>
    public void Accept(bool accepts)
    {
        lock (_lock)
            _accepts = accepts;
    }

    /// <summary>Registers an offer to a peer. Returns false if an exchange with that peer is already in progress.</summary>
    public bool TryAsk(ulong peer)
    {
        lock (_lock)
        {
            if (IndexOf(peer, isOwn: true) >= 0 || IndexOf(peer, isOwn: false) >= 0)
                return false;
            _all.Add(new(peer, IsOwn: true, context.Now));
            return true;
        }
    }

    /// <summary>Records that a peer has accepted.</summary>
    public void Accepted(ICall call)
    {
        lock (_lock)
        {
            int index = IndexOf(call.Message.Sender, isOwn: true);
            _all[index] = _all[index] with { Call = call };
        }
    }

    /// <summary>Registers a peer's offer, or returns false if this worker is busy.</summary>
    public bool TryAnswer(ICall call)
    {
        lock (_lock)
        {
            if (!_accepts)
                return false;
            int overdue = Overdue;
            for (int i = 0; i < _all.Count; i++)
            {
                if (Blocks(_all[i], call, isOverdue: i < overdue))
                    return false;
            }

            _all.Add(new(call.Message.Sender, IsOwn: false, context.Now, call));
            return true;
        }
    }

    public void End(ulong peer, bool isOwn)
    {
        lock (_lock)
            _all.RemoveAt(IndexOf(peer, isOwn));
    }

    /// <summary>Returns true if a swap in progress keeps this worker from accepting an offer.</summary>
    private bool Blocks(ActiveSwap swap, ICall offer, bool isOverdue)
    {
        bool isSamePeer = swap.Peer == offer.Message.Sender;
        if (swap.Call is not null)
            return isSamePeer || !isOverdue;

        // This worker's own offer is still unanswered. That does not make it busy, or workers in lockstep would all reject each
        // other. But if two workers have sent each other offers on separate connections, the one with the lower ID rejects.
        return isSamePeer && swap.Peer > context.Id && !offer.ReplacesOwnOffer;
    }

    private bool IsOldestOverdue()
    {
        if (_all.Count == 0)
            return false;
        TimeSpan step = policies.StepTime;
        if (step <= TimeSpan.Zero)
            return false;
        TimeSpan age = context.Now - _all[0].Since;
        return age > step && age > MinOverdue && age > MaxSlowdown * times.Fastest;
    }

    private int IndexOf(ulong peer, bool isOwn)
    {
        for (int i = 0; i < _all.Count; i++)
        {
            if (_all[i].Peer == peer && _all[i].IsOwn == isOwn)
                return i;
        }

        return -1;
    }
}
