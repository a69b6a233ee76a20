using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Pushes this worker's state to a peer, together with half of its weight (GoSGD, arXiv 1611.09726). The peer averages in proportion to
/// the weights: <c>s ← s + (ŝ − s)·ŵ/(w + ŵ)</c> and <c>w ← w + ŵ</c>. So the sum of all weights stays the same, and that of all
/// weighted models.
/// </summary>
internal sealed class PushSum(Worker worker, Replica replica) : IExchange
{
    /// <summary>
    /// The maximum ratio of a pushed weight to the receiver's. A pushed model then moves the receiver by 80 % at most, and never replaces
    /// its model.
    /// </summary>
    private const double MaxShare = 4;

    /// <summary>The limits of the weight. A peer that only takes or only gives would otherwise drive it to 0 or to infinity.</summary>
    private const double MinWeight = 1e-100, MaxWeight = 1e9;

    /// <summary>
    /// The number of pushes in one step after which a worker accepts more only from heavier peers. A straggler would otherwise collect
    /// most of the weight, and with it hold the others back.
    /// </summary>
    private const int MaxPushesPerStep = 2;

    private (long Round, int Count) _pushes;

    /// <summary>Whether a push is arriving. That of one of the <see cref="SlowAskers"/> keeps no other peer waiting.</summary>
    private bool _isAnswering, _isAnsweringSlowAsker;

    /// <inheritdoc/>
    public bool IsAnswering => _isAnswering || _isAnsweringSlowAsker;

    /// <inheritdoc/>
    public bool IsFree => !_isAnswering && worker.Newest is not null;

    private ModelRange Range => worker.Layout!.Range(withOptimizerState: false);

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        // A worker that is much faster than its peers would otherwise give away all of its weight, and the next push would replace its
        // model. After a while it asks again, because the peer may have given its weight to others.
        if (worker.Weight * MaxShare < peer.Weight && worker.Now < peer.AnsweredAt + worker.Options.Timeout)
            return new(FailureKind.Busy, "the peer has much more weight than this worker, so it gives first; this is normal");
        double part = PartFor(peer);
        using ResponseLease answer = await worker.Connections.AskAsync(peer, Offer(peer.Id, part)).ConfigureAwait(false);
        if (answer.Link is { } link)
            peer.Weight = link.Theirs.Weight;
        return answer.Failure.Text is null ? await GiveAsync(answer.Link!, part).ConfigureAwait(false) : answer.Failure;
    }

    /// <inheritdoc/>
    public async ValueTask AnswerAsync(Link link)
    {
        using IncomingPayload? pushed = replica.TryRent(Range);
        if (pushed is null || !TryBeginToAnswer(link, out bool isSlow))
        {
            link.Answer(worker.Message(MessageType.Refusal, link.Peer) with { Reason = RefusalReason.Busy, Weight = worker.Weight });
            return;
        }

        (TimeSpan began, bool hasFailed) = (worker.Now, true);
        try
        {
            link.Answer(worker.Message(MessageType.Accepted, link.Peer) with { Weight = worker.Weight });
            Failure failure = await link.Transfer.MoveAsync(outgoing: null, pushed).ConfigureAwait(false);
            bool isGood = failure.Text is null && TryCommit(link, pushed, began);
            await link.Transfer.ConfirmAsync(isGood).ConfigureAwait(false);
            hasFailed = failure.IsBadPayload;
        }
        finally
        {
            lock (worker.Gate)
                IsTaken(isSlow) = false;
            worker.SlowAskers.Answered(link, worker.Now - began, hasFailed);
        }
    }

    /// <summary>
    /// Sends the newest state, with a part of the weight. The in-flight weight comes back only if the peer surely has not averaged: if
    /// its receipt is lost, the weight is too, which is better than counting it twice.
    /// </summary>
    private async ValueTask<Failure> GiveAsync(Link link, double part)
    {
        // Not while a model that another peer has pushed is averaged: that depends on this worker's weight.
        Snapshot pushed;
        lock (replica.Writer)
        {
            lock (worker.Gate)
            {
                pushed = worker.Newest!.Lease();
                worker.Weight = Math.Max(MinWeight, worker.Weight - part);
            }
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
                lock (replica.Writer)
                {
                    lock (worker.Gate)
                        worker.Weight += isDelivered ? 0 : part;
                }
            }
        }
    }

    /// <summary>Averages this worker's state with a pushed model, and adds its weight.</summary>
    private bool TryCommit(Link link, IncomingPayload pushed, TimeSpan began)
    {
        MessageHeader offer = worker.Claims.Checked(link.Theirs, worker.Version);
        ModelVersion before;
        lock (replica.Writer)
        {
            // No outlier filter applies: a rejected push would leave the receiver without weight, and the sender with all of it.
            Snapshot own = worker.Newest!;
            before = own.Version;
            var plan = new ExchangePlan(ExchangeAction.Mix, Range) { Factor = offer.Weight / (worker.Weight + offer.Weight) };
            if (!replica.Commit(plan, pushed, offer, own, encounter: default).IsApplied)
                return false;
            lock (worker.Gate)
            {
                worker.Weight = Math.Min(MaxWeight, worker.Weight + offer.Weight);
                worker.Results.Averaged(link, plan.Factor, began, Range.Length, isOwn: false);
            }
        }

        worker.Decisions.Met(ExchangeAction.Mix, before, offer);
        return true;
    }

    /// <summary>Returns the weight for a peer: half of this worker's, or less if the peer itself has little.</summary>
    private double PartFor(PeerRecord peer)
    {
        lock (worker.Gate)
            return peer.Weight > 0 ? Math.Min(worker.Weight / 2, MaxShare * peer.Weight) : worker.Weight / 2;
    }

    private MessageHeader Offer(ulong peer, double weight) => worker.Message(MessageType.Offer, peer, worker.Newest!) with
    {
        Flags = (uint)ExchangeKind.PushSum,
        Weight = weight,
    };

    private ref bool IsTaken(bool isSlow) => ref isSlow ? ref _isAnsweringSlowAsker : ref _isAnswering;

    private bool TryBeginToAnswer(Link link, out bool isSlow)
    {
        ref readonly MessageHeader offer = ref link.Theirs;
        lock (worker.Gate)
        {
            isSlow = worker.SlowAskers.Contains(link);
            if (IsTaken(isSlow))
            {
                worker.SlowAskers.Contended();
                return false;
            }

            bool isFair = offer.Weight > 0 && offer.Weight <= MaxShare * worker.Weight;
            int pushes = _pushes.Round == worker.Round ? _pushes.Count : 0;
            bool isSaturated = pushes >= MaxPushesPerStep && worker.Weight > 2 * offer.Weight;
            if (worker.IsFinal || worker.Newest is null || !isFair || isSaturated)
                return false;
            _pushes = (worker.Round, pushes + 1);
            if (worker.Peers.Record(offer.Sender) is { } peer)
                peer.Weight = offer.Weight;
            return IsTaken(isSlow) = true;
        }
    }
}
