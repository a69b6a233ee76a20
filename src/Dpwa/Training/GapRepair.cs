using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;

namespace Dpwa.Training;

/// <summary>Asks the workers to repeat the samples that the most complete model lacks. Only the training thread calls it.</summary>
/// <remarks>
/// Most gaps close by themselves, because a packet was only late. So a worker reviews its gaps at intervals, and asks for those that were
/// there the last time too. It does not ask if a peer lacks less: that model will be saved, so a slow receiver delays nobody.
/// </remarks>
internal sealed class GapRepair(WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers)
{
    /// <summary>The requests after which a sample is abandoned. Its update may be one that the outlier filter always rejects.</summary>
    private const int MaxRequests = 3;

    private const int ExchangesPerReview = 10;

    /// <summary>The gaps that were not being repeated at the last review.</summary>
    private readonly RangeSet _overdue = new();

    /// <summary>The gaps that this worker has asked for at least once, at least twice, and so on.</summary>
    private readonly RangeSet[] _requested = [.. Enumerable.Range(0, MaxRequests).Select(_ => new RangeSet())];
    private long _reviewedStep;
    private long _stepOfReviewBefore;
    private TimeSpan _reviewedAt;

    /// <summary>The samples that this worker has asked for only because it is going to save.</summary>
    private long _requestedAsSaver;

    /// <inheritdoc cref="PeerCoverage.Best"/>
    public BestCoverage BestPeer(Ledger own) => ledgers.Peers.Best(own, heartbeats.View, _stepOfReviewBefore);

    /// <summary>Reviews the gaps if that is due.</summary>
    /// <param name="ledger">A copy of the live ledger, which gets the same changes.</param>
    public void Review(Ledger ledger)
    {
        bool isDue = ledgers.Step >= _reviewedStep + ExchangesPerReview * context.Options.ExchangeEvery
            && context.Now >= _reviewedAt + context.Options.Timeout;

        // At the end, waiting for late packets would cost more steps than repeating them.
        bool isIdle = !ledger.HasSamplesToRead && !ledger.IsFull;
        if (isIdle)
            _overdue.CopyFrom(ledger.Gaps);
        else if (!isDue)
            return;

        _overdue.IntersectWith(ledger.Gaps);
        if (!isIdle)
            ledgers.LastingGaps.Observe(_overdue, ledger.Tolerance, ledgers.Step);
        _overdue.ExceptWith(ledger.Repeats);
        if (!_overdue.IsEmpty)
            Decide(ledger);
        if (!isDue)
            return;

        _overdue.CopyFrom(ledger.Gaps);
        _overdue.ExceptWith(ledger.Repeats);
        _stepOfReviewBefore = _reviewedStep;
        _reviewedStep = ledgers.Step;
        _reviewedAt = context.Now;
    }

    private void Decide(Ledger ledger)
    {
        // Going back in a stream means reading it again from its start.
        if (ledger.Plan.IsStream && _overdue.Length <= ledger.Tolerance)
            return;

        bool isCheaperThanCopy = !ledger.IsAllRead && _requestedAsSaver + _overdue.Length <= ledger.SaverAllowance;
        BestCoverage peer = BestPeer(ledger);
        long missing = _overdue.Length + ledger.Abandoned;
        if (missing <= peer.Missing && !peer.IsDone)
        {
            Request(ledger);
        }
        else if (heartbeats.View.IsFirstTrainer && isCheaperThanCopy)
        {
            _requestedAsSaver += _overdue.Length;
            Request(ledger);
        }
        else if (Reconciler.LacksClearlyMore(missing, peer.Missing, ledger))
        {
            // That peer has withdrawn the requests that this worker made while it was cut off, so they do not count.
            Array.ForEach(_requested, static samples => samples.Clear());
        }
    }

    private void Request(Ledger ledger)
    {
        var abandoned = new RangeSet();
        abandoned.CopyFrom(_overdue);
        if (context.Options.Policies.RepeatLostSamples)
            abandoned.IntersectWith(_requested[^1]);
        _overdue.ExceptWith(abandoned);
        CountRequest(ledger.Gaps);

        ledgers.Repeat(_overdue, abandoned);
        ledgers.LiveLedger(ledger);

        // The request of a worker that is cut off is usually withdrawn when it returns.
        double steps = _overdue.Length / ledger.SamplesPerStep;
        bool hearsPeers = BestPeer(ledger).Missing < long.MaxValue;
        if (steps > DecisionLog.NotableSteps && hearsPeers)
            context.Log.Sometimes("repeats")?.RepeatsLostSteps(steps);
        _overdue.Clear();
    }

    private void CountRequest(RangeSet gaps)
    {
        var again = new RangeSet();
        for (int times = MaxRequests - 1; times >= 0; times--)
        {
            again.CopyFrom(_overdue);
            if (times > 0)
                again.IntersectWith(_requested[times - 1]);
            _requested[times].IntersectWith(gaps);
            _requested[times].UnionWith(again);
        }
    }
}
