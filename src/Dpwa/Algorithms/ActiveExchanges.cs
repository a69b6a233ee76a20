using Dpwa.Policies;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// The swaps that a worker is in, and the rule for another one: one at a time, so that each has the link to itself. But the oldest does not
/// count once it is overdue, so a slow link costs only those who use it. The caller of each method holds <see cref="RpcEndpoint.Gate"/>.
/// </summary>
/// <remarks>
/// Several exchanges at a time do no harm, because each adds only the difference of the states that have crossed. One of the
/// <see cref="SlowAskers"/> may be answered beside them, and never counts.
/// </remarks>
internal sealed class ActiveExchanges(RpcEndpoint worker, FragmentSizer fragments)
{
    private readonly List<(ulong Peer, Stage Stage, TimeSpan Since)> _all = new(capacity: 2);
    private bool _isAnsweringSlowAsker;

    private enum Stage
    {
        Asking,
        Accepted,
        Answering,
    }

    public bool IsAnswering => _isAnsweringSlowAsker || _all.Exists(static exchange => exchange.Stage == Stage.Answering);

    /// <summary>Whether this worker may ask a peer.</summary>
    public bool IsFree => _all.Count == Overdue;

    /// <summary>Whether the only exchange is an overdue one that this worker has asked for.</summary>
    public bool HasOverdueRequest => IsFree && _all is [{ Stage: not Stage.Answering }];

    /// <summary>The number of exchanges that do not count: 0 or 1.</summary>
    private int Overdue => _all.Count > 0 && worker.Now - _all[0].Since > fragments.Overdue ? 1 : 0;

    /// <summary>Notes that this worker asks a peer. Returns false if the two are already exchanging.</summary>
    public bool TryAsk(ulong peer)
    {
        if (IndexOf(peer, isOwn: true) >= 0 || IndexOf(peer, isOwn: false) >= 0)
            return false;
        _all.Add((peer, Stage.Asking, worker.Now));
        return true;
    }

    /// <summary>Notes that a peer has accepted.</summary>
    public void Accepted(ulong peer)
    {
        int index = IndexOf(peer, isOwn: true);
        _all[index] = _all[index] with { Stage = Stage.Accepted };
    }

    /// <summary>
    /// Returns true if this worker may accept an offer. While it only waits for an answer itself, it still does: otherwise, workers in
    /// lockstep would all refuse each other. Only if two workers ask each other, on two connections, one of them refuses.
    /// </summary>
    public bool MayAnswer(Link link, bool isSlow)
    {
        for (int i = 0, overdue = Overdue; i < _all.Count; i++)
        {
            (ulong peer, Stage stage, _) = _all[i];
            bool mustYield = stage == Stage.Asking
                ? peer == link.Peer && peer > worker.Id && !link.IsAskedInstead
                : peer == link.Peer || i >= overdue;
            if (mustYield)
                return false;
        }

        return !(isSlow && _isAnsweringSlowAsker);
    }

    /// <summary>Notes that this worker has accepted an offer.</summary>
    public void Answer(ulong peer, bool isSlow)
    {
        if (isSlow)
            _isAnsweringSlowAsker = true;
        else
            _all.Add((peer, Stage.Answering, worker.Now));
    }

    public void End(ulong peer, bool isOwn, bool isSlow = false)
    {
        if (isSlow)
            _isAnsweringSlowAsker = false;
        else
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
