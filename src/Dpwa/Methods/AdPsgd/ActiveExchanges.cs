using Dpwa.Run.Policies;
using Dpwa.Transport.Rpc;

namespace Dpwa.Methods.AdPsgd;

/// <summary>Tracks the swaps that a worker is taking part in, and decides whether another one may start.</summary>
/// <remarks>
/// Only one runs at a time, but the oldest stops counting once it has taken longer than a step, so that one slow link does not block the
/// others. Concurrent swaps are safe, because each only adds the difference of the two snapshots that it exchanged.
/// </remarks>
internal sealed class ActiveExchanges(RpcEndpoint endpoint, WorkerPolicies policies)
{
    /// <summary>The duration up to which thread scheduling can explain a slow swap.</summary>
    private static readonly TimeSpan MinOverdue = TimeSpan.FromMilliseconds(50);

    private readonly Lock _lock = new();
    private readonly List<(ulong Peer, Stage Stage, TimeSpan Since, Link? Link)> _all = new(capacity: 4);
    private bool _accepts = true;

    private enum Stage
    {
        Asking,
        Accepted,
        Answering,
    }

    public bool IsAnswering
    {
        get
        {
            lock (_lock)
                return _all.Exists(static exchange => exchange.Stage == Stage.Answering);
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
    private int Overdue =>
        _all.Count > 0 && policies.Step is { Ticks: > 0 } step && endpoint.Now - _all[0].Since > (step > MinOverdue ? step : MinOverdue)
            ? 1
            : 0;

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
            _all.Add((peer, Stage.Asking, endpoint.Now, null));
            return true;
        }
    }

    /// <summary>Records that a peer has accepted.</summary>
    public void Accepted(Link link)
    {
        lock (_lock)
        {
            int index = IndexOf(link.Peer, isOwn: true);
            _all[index] = _all[index] with { Stage = Stage.Accepted, Link = link };
        }
    }

    /// <summary>
    /// Registers a peer's offer, or returns false if this worker is busy. An unanswered offer of its own does not make it
    /// busy, because workers in lockstep would otherwise all reject each other. If two workers send each other offers on
    /// separate connections, one of them rejects.
    /// </summary>
    public bool TryAnswer(Link link)
    {
        lock (_lock)
        {
            for (int i = 0, overdue = Overdue; i < _all.Count; i++)
            {
                (ulong peer, Stage stage, _, _) = _all[i];
                bool mustYield = stage == Stage.Asking
                    ? peer == link.Peer && peer > endpoint.Id && !link.IsAskedInstead
                    : peer == link.Peer || i >= overdue;
                if (mustYield)
                    return false;
            }

            if (_accepts)
                _all.Add((link.Peer, Stage.Answering, endpoint.Now, link));
            return _accepts;
        }
    }

    public void End(ulong peer, bool isOwn)
    {
        lock (_lock)
            _all.RemoveAt(IndexOf(peer, isOwn));
    }

    /// <summary>Lists the connections on which models are being transferred, and since when.</summary>
    public void ListTransfers(List<(Link Link, TimeSpan Since)> transfers)
    {
        transfers.Clear();
        lock (_lock)
        {
            foreach ((_, _, TimeSpan since, Link? link) in _all)
            {
                if (link is not null)
                    transfers.Add((link, since));
            }
        }
    }

    private int IndexOf(ulong peer, bool isOwn)
    {
        for (int i = 0; i < _all.Count; i++)
        {
            if (_all[i].Peer == peer && (_all[i].Stage != Stage.Answering) == isOwn)
                return i;
        }

        return -1;
    }
}
