using Dpwa.Policies;
using Dpwa.Rpc;

namespace Dpwa.Gossip;

/// <summary>
/// The swaps that a worker is in, and the rule for another one. Usually it is in one at a time. If the link is the limit, it is in several,
/// with different peers, so that some send while others wait for a round trip. The oldest does not count once it is overdue, so a slow link
/// costs only those who use it.
/// </summary>
/// <remarks>Several exchanges at a time do no harm, because each adds only the difference of the states that have crossed.</remarks>
internal sealed class ActiveExchanges(RpcEndpoint endpoint, WorkerPolicies policies)
{
    private readonly Lock _lock = new();
    private readonly List<(ulong Peer, Stage Stage, TimeSpan Since)> _all = new(capacity: 4);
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

    /// <summary>Whether this worker may ask a peer.</summary>
    public bool IsFree
    {
        get
        {
            lock (_lock)
                return _all.Count - Overdue < (policies.Overlaps ? FragmentSizer.Overlapping : 1);
        }
    }

    /// <summary>The number of exchanges that do not count: 0 or 1.</summary>
    private int Overdue => _all.Count > 0 && endpoint.Now - _all[0].Since > policies.Overdue ? 1 : 0;

    /// <summary>Starts or stops accepting offers.</summary>
    public void Accept(bool accepts)
    {
        lock (_lock)
            _accepts = accepts;
    }

    /// <summary>Notes that this worker asks a peer. Returns false if the two are already exchanging.</summary>
    public bool TryAsk(ulong peer)
    {
        lock (_lock)
        {
            if (IndexOf(peer, isOwn: true) >= 0 || IndexOf(peer, isOwn: false) >= 0)
                return false;
            _all.Add((peer, Stage.Asking, endpoint.Now));
            return true;
        }
    }

    /// <summary>Notes that a peer has accepted.</summary>
    public void Accepted(ulong peer)
    {
        lock (_lock)
        {
            int index = IndexOf(peer, isOwn: true);
            _all[index] = _all[index] with { Stage = Stage.Accepted };
        }
    }

    /// <summary>
    /// Notes that this worker answers an offer, or returns false if it is busy. While it only waits for an answer itself, it still accepts:
    /// otherwise, workers in lockstep would all refuse each other. Only if two ask each other, on two connections, one of them refuses.
    /// </summary>
    public bool TryAnswer(Link link)
    {
        lock (_lock)
        {
            int room = policies.Overlaps ? FragmentSizer.MaxOverlapping : 1;
            for (int i = 0, overdue = Overdue; i < _all.Count; i++)
            {
                (ulong peer, Stage stage, _) = _all[i];
                bool mustYield = stage == Stage.Asking
                    ? peer == link.Peer && peer > endpoint.Id && !link.IsAskedInstead
                    : peer == link.Peer || (i >= overdue && --room == 0);
                if (mustYield)
                    return false;
            }

            if (_accepts)
                _all.Add((link.Peer, Stage.Answering, endpoint.Now));
            return _accepts;
        }
    }

    public void End(ulong peer, bool isOwn)
    {
        lock (_lock)
            _all.RemoveAt(IndexOf(peer, isOwn));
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
