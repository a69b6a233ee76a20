using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;

namespace Dpwa.Gossip;

/// <summary>
/// Pushes this worker's state to a peer, together with half of its weight (GoSGD, arXiv 1611.09726). The peer averages in proportion to
/// the weights: <c>s ← s + (ŝ − s)·ŵ/(w + ŵ)</c> and <c>w ← w + ŵ</c>. So the sum of all weights stays the same, and that of all
/// weighted models.
/// </summary>
internal sealed class PushSum(RpcEndpoint endpoint, Replica replica, ReplicaClock clock, DecisionLog decisions, StepResults results)
    : IExchange
{
    /// <summary>
    /// The maximum ratio of a pushed weight to the receiver's. A pushed model then moves the receiver by 80 % at most, and never replaces
    /// its model.
    /// </summary>
    private const double MaxShare = 4;

    /// <summary>
    /// The bounds of the weight. A worker that only sends or only receives would otherwise drive it to 0 or infinity.
    /// </summary>
    private const double MinWeight = 1e-100, MaxWeight = 1e9;

    /// <summary>
    /// The number of pushes in one step after which a worker accepts more only from heavier peers. A straggler would otherwise collect
    /// most of the weight, and with it hold the others back.
    /// </summary>
    private const int MaxPushesPerStep = 2;

    /// <summary>_lock protects the fields. _weighing makes a change of the weight atomic with the change of the model.</summary>
    private readonly Lock _lock = new(), _weighing = new();
    private (long Round, int Count) _pushes;
    private volatile bool _isAnswering;
    private bool _accepts = true;

    /// <summary>The ledger of the last offered snapshot. The snapshot that is then pushed contains at least the same work.</summary>
    private readonly Ledger _offered = new();

    /// <inheritdoc/>
    public bool IsAnswering => _isAnswering;

    /// <inheritdoc/>
    public bool IsFree => !_isAnswering && replica.Newest is not null;

    private ModelRange Range => replica.Layout.Whole;

    /// <inheritdoc/>
    public void Accept(bool accepts)
    {
        lock (_lock)
            _accepts = accepts;
    }

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        // A worker that is much faster than its peers would otherwise give away all of its weight, and the next push would replace its
        // model. After a while it asks again, because the peer may have given its weight to others.
        if (clock.Weight * MaxShare < peer.Weight && endpoint.Now < peer.AnsweredAt + endpoint.Options.Timeout)
            return new(FailureKind.Busy, "the peer has a much larger push-sum weight, so it sends first; this is normal");

        // A fast peer's weight falls between contacts, so the first offer is often too heavy. Retry once with its current
        // weight.
        for (bool isFirst = true; ; isFirst = false)
        {
            double part = peer.Weight > 0 ? Math.Min(clock.Weight / 2, MaxShare * peer.Weight) : clock.Weight / 2;
            if (OfferTo(peer.Id, part) is not { } offer)
                return new(FailureKind.Leaving, "this worker has shut down");
            using ResponseLease answer = await endpoint.Connections.AskAsync(peer, offer, new(_offered)).ConfigureAwait(false);
            if (answer.Link is { } link)
                peer.Weight = link.Theirs.Weight;
            if (answer.Failure.Text is null)
                return await GiveAsync(answer.Link!, part).ConfigureAwait(false);
            bool wasTooMuch = answer.Link is not null && peer.Weight > 0 && part > MaxShare * peer.Weight;
            if (!isFirst || !wasTooMuch)
                return answer.Failure;
        }
    }

    /// <inheritdoc/>
    public async ValueTask AnswerAsync(Link link)
    {
        using IncomingPayload? pushed = replica.TryRent(Range);
        if (pushed is null || replica.Newest is null || !TryBeginToAnswer(link))
        {
            link.Answer(endpoint.Message(MessageType.Refusal, link.Peer) with { Reason = RefusalReason.Busy, Weight = clock.Weight });
            return;
        }

        TimeSpan began = endpoint.Now;
        try
        {
            link.Answer(endpoint.Message(MessageType.Accepted, link.Peer) with { Weight = clock.Weight });
            Failure failure = await link.Transfer.MoveAsync(outgoing: null, pushed).ConfigureAwait(false);
            bool isGood = failure.Text is null && TryCommit(link, pushed, began);
            await link.Transfer.ConfirmAsync(isGood).ConfigureAwait(false);
        }
        finally
        {
            _isAnswering = false;
        }
    }

    /// <summary>
    /// Sends the newest snapshot with part of the weight. The in-flight weight is restored only if the peer has certainly
    /// not applied it. If the receipt is lost, the weight is lost too, which is safer than counting it twice.
    /// </summary>
    private async ValueTask<Failure> GiveAsync(Link link, double part)
    {
        // Wait until any incoming push has been averaged, because its mixing factor depends on this worker's weight.
        Snapshot pushed;
        lock (_weighing)
        {
            pushed = replica.LeaseNewest() ?? throw new TransportException(new(FailureKind.Leaving, "this worker has shut down"));
            clock.Weight = Math.Max(MinWeight, clock.Weight - part);
        }

        using (pushed)
        {
            bool isDelivered = false;
            try
            {
                await link.Transfer.SendAsync(pushed, Range).ConfigureAwait(false);
                isDelivered = true;
                isDelivered = await link.Transfer.ConfirmAsync(isGood: true).ConfigureAwait(false);
                return isDelivered ? default : new(FailureKind.Busy, $"{link.PeerName} could not use the parameters");
            }
            finally
            {
                lock (_weighing)
                    clock.Weight += isDelivered ? 0 : part;
            }
        }
    }

    /// <summary>Averages this worker's state with a pushed model, and adds its weight.</summary>
    private bool TryCommit(Link link, IncomingPayload pushed, TimeSpan began)
    {
        (MessageHeader offer, MessageHeader before) = (link.Theirs, clock.Stamp(default(MessageHeader)));
        lock (_weighing)
        {
            // No outlier filter applies: a rejected push would leave the receiver without weight, and the sender with all of it.
            using Snapshot? own = replica.LeaseNewest();
            var plan = new ExchangePlan(ExchangeAction.Mix, Range) { Factor = offer.Weight / (clock.Weight + offer.Weight) };
            if (!replica.Commit(plan, pushed, offer, link.TheirLedger, own, encounter: default).IsApplied)
                return false;
            clock.Weight = Math.Min(MaxWeight, clock.Weight + offer.Weight);
            results.Averaged(link, plan.Factor, began, Range.Length, isOwn: false);
        }

        decisions.Met(ExchangeAction.Mix, before, offer);
        return true;
    }

    private MessageHeader? OfferTo(ulong peer, double weight)
    {
        using Snapshot? newest = replica.LeaseNewest();
        if (newest is null)
            return null;
        _offered.CopyFrom(newest.Ledger);
        return endpoint.Message(MessageType.Offer, peer, newest) with { Flags = (uint)ExchangeKind.PushSum, Weight = weight };
    }

    private bool TryBeginToAnswer(Link link)
    {
        (double offered, double own, long round) = (link.Theirs.Weight, clock.Weight, clock.Round);
        lock (_lock)
        {
            int pushes = _pushes.Round == round ? _pushes.Count : 0;
            bool isSaturated = pushes >= MaxPushesPerStep && own > 2 * offered;
            if (_isAnswering || !_accepts || offered > MaxShare * own || isSaturated)
                return false;
            _pushes = (round, pushes + 1);
            link.Record?.Weight = offered;
            return _isAnswering = true;
        }
    }
}
