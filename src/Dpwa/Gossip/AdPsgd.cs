using System.Runtime.CompilerServices;
using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;
using Dpwa.StateTransfer;

namespace Dpwa.Gossip;

/// <summary>
/// Gossip averaging (AD-PSGD, arXiv 1710.06952). Two workers send each other snapshots ŝ of their shared states, whole or
/// as a fragment, and both move half-way: <c>s_i ← s_i + ½(ŝ_j − ŝ_i)</c> and <c>s_j ← s_j + ½(ŝ_i − ŝ_j)</c>.
/// </summary>
internal sealed class AdPsgd(
    RpcEndpoint endpoint, Replica replica, ReplicaClock clock, WorkerPolicies policies, ModelComparison comparison,
    BackgroundTransfer takeover, ScaleAgreement scales, DecisionLog decisions, StepResults results) : IExchange
{
    private readonly MemorySharing _sharing = new(endpoint);
    private readonly ActiveExchanges _active = new(endpoint, policies);

    // Progress published during the transfer is added in a second pass, which would round 16-bit values twice.
    private readonly bool _averagesOnArrival = replica.Layout.Tensors.All(tensor => tensor.Type.Size() > 2);

    private static readonly Failure AlreadyExchanging = new(FailureKind.Busy, "the previous exchange with the peer is still in progress");
    private static readonly Failure TakingOver = new(FailureKind.Busy, "a state transfer between the two workers must finish first");

    /// <summary>A test hook, called after each commit attempt with the peer's message and the snapshot that was sent.</summary>
    public Action<MessageHeader, Snapshot, CommitOutcome>? Decided { get; set; }

    /// <summary>Called after an exchange has changed the shared state.</summary>
    public Action? Applied { get; set; }

    /// <inheritdoc/>
    public bool IsAnswering => _active.IsAnswering;

    /// <inheritdoc/>
    public bool IsFree => _active.IsFree && MayAsk;

    /// <inheritdoc/>
    public bool MayAskAgain => _active.IsFree;

    /// <inheritdoc/>
    public bool FillsLink => policies.FillsLink && MayAsk;

    /// <inheritdoc/>
    public bool CanRelay => true;

    private bool MayAsk => replica.Newest is not null && !takeover.SuspendsRequests;

    /// <inheritdoc/>
    public void Accept(bool accepts) => _active.Accept(accepts);

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        if (takeover.IsFrom(peer))
            return TakingOver;
        if (!_active.TryAsk(peer.Id))
            return AlreadyExchanging;

        try
        {
            Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
            if (failure.Text is not null)
                return failure;
            TimeSpan began = endpoint.Now;
            using Snapshot own = replica.LeaseNewest()
                ?? throw new TransportException(new(FailureKind.Leaving, "this worker has shut down"));
            MessageHeader offer = Offer(peer, own);
            var attached = new Attached(own.Ledger, policies.AgesForOffer());
            using ResponseLease answer = await endpoint.Connections.AskAsync(peer, offer, attached).ConfigureAwait(false);
            if (answer.Failure.Text is not null)
                return answer.Failure;
            _active.Accepted(peer.Id);
            return await SwapAsync(answer.Link!, PlanOfAnswer(answer.Link!, offer), own, began, isOwn: true).ConfigureAwait(false);
        }
        finally
        {
            _active.End(peer.Id, isOwn: true);
        }
    }

    /// <inheritdoc/>
    public async ValueTask AnswerAsync(Link link)
    {
        if (link.Memory is null && endpoint.Options.Transport == TransportChoice.SharedMemory)
        {
            link.Refuse(RefusalReason.NotShared);
            return;
        }

        if (link.Record is not { } peer || takeover.SuspendsAnswersTo(peer) || !_active.TryAnswer(link))
        {
            link.Refuse(RefusalReason.Busy);
            return;
        }

        try
        {
            using Snapshot? own = replica.LeaseNewest();
            MessageHeader wishes = own is null ? default : Offer(peer, own);
            if (own is null || LoadIsolation.KeepsApart(wishes, link.Theirs))
            {
                link.Refuse(own is null ? RefusalReason.Busy : RefusalReason.Isolated);
                return;
            }

            // Only one side decides whether a model is stale, because the two may count different numbers of live workers.
            ExchangeAction action = comparison.Decide(own.Version, own.Ledger, link.Theirs, link.TheirLedger);
            (MessageHeader answer, ExchangePlan plan) =
                policies.Accept(link.Theirs, link.TheirBlockAges, wishes, action, isInMemory: link.Memory is not null);
            TimeSpan began = endpoint.Now;
            link.Answer(answer, own.Ledger);
            await SwapAsync(link, plan, own, began, isOwn: false).ConfigureAwait(false);
        }
        finally
        {
            _active.End(peer.Id, isOwn: false);
        }
    }

    /// <summary>Carries out a planned swap; both sides run this. Each side commits only if both payloads have been confirmed.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> SwapAsync(Link link, ExchangePlan plan, Snapshot own, TimeSpan began, bool isOwn)
    {
        // A state transfer needs the whole model, so it runs separately in the background.
        if (plan is { Action: not ExchangeAction.Average, Limit: not FragmentLimit.None })
        {
            if (plan.Action == ExchangeAction.Adopt && link.Record is { } donor)
                takeover.Plan(donor, own.Version);
            return TakingOver;
        }

        using IncomingPayload theirs = MemoryFor(plan, own, link);
        (TimeSpan start, long bytes) = (endpoint.Now, policies.BytesOf(plan));
        QuantizedCodec? codec;
        Failure failure;
        bool isConfirmed;
        try
        {
            // If the connection breaks or times out, these throw, and the shared state is unchanged.
            codec = plan.IsQuantized ? await scales.AgreeAsync(link, own, theirs).ConfigureAwait(false) : null;
            failure = await link.Transfer.SwapAsync(own, theirs, codec).ConfigureAwait(false);
            link.Watchdog.Extend(2 * ExpectedTime(link, bytes, plan.IsQuantized));
            isConfirmed = await link.Transfer.ConfirmAsync(isGood: failure.Text is null).ConfigureAwait(false);
        }
        catch (TransportException e) when (e.Failure.Kind == FailureKind.TimedOut)
        {
            // The range may be too large for this link.
            Measured(link, plan, bytes / 2, start, began, isOwn);
            throw;
        }

        Measured(link, plan, bytes, start, began, isOwn);
        if (failure.Text is not null)
            return failure;
        if (!isConfirmed)
            return new(FailureKind.Checksum, $"{link.PeerName} could not use the parameters: they were corrupted in transit");

        MessageHeader before = clock.Stamp(default(MessageHeader));
        Encounter encounter = comparison.EncounterWith(link.Theirs, link.Peer) with { MayBeFurther = codec is { Fit: not Fit.Fits } };
        CommitResult result = replica.Commit(plan, theirs, link.Theirs, link.TheirLedger, own, encounter);
        Decided?.Invoke(link.Theirs, own, result.Outcome);
        Note(link, plan, result, codec, began, isOwn);
        decisions.Exchanged(plan, before, link.Theirs, result);
        if (result.IsApplied)
            Applied?.Invoke();
        return default;
    }

    /// <summary>
    /// Returns the buffer for the peer's snapshot. If possible, this is the next shared state, so that it is averaged on
    /// arrival.
    /// </summary>
    /// <exception cref="TransportException">No memory is free.</exception>
    private IncomingPayload MemoryFor(in ExchangePlan plan, Snapshot own, Link link)
    {
        IncomingPayload? memory = _averagesOnArrival && plan.Action == ExchangeAction.Average
            ? replica.TryBeginAverage(plan, own, isInMemory: link.Memory is not null)
            : replica.TryRent(plan.Range);
        if (memory is null)
            link.Abort();
        return memory ?? throw new TransportException(link.NoMemory);
    }

    private TimeSpan ExpectedTime(Link link, long bytes, bool isQuantized)
    {
        return link is { Memory: null, Record.Speed: { IsKnown: true } speed }
            ? TimeSpan.FromSeconds(Math.Min(bytes / speed.RateOf(isQuantized), endpoint.Deadline.TotalSeconds))
            : TimeSpan.Zero;
    }

    /// <summary>
    /// Reports the duration of the transfer (since <paramref name="start"/>) and of the whole exchange (since
    /// <paramref name="began"/>) to the policies.
    /// </summary>
    private void Measured(Link link, in ExchangePlan plan, long bytes, TimeSpan start, TimeSpan began, bool isOwn)
    {
        if (isOwn)
            policies.Exchanged(endpoint.Now - began);
        if (link is not { Memory: null, Record: { } peer })
            return;

        // The side that answers waits for the other's scales before it sends.
        TimeSpan roundTrips = peer.Estimate.RoundTrip * (plan.IsQuantized && !isOwn ? 2 : 1);
        peer.Speed = policies.Measured(peer.Speed, bytes, endpoint.Now - start, roundTrips, plan.IsQuantized);
    }

    /// <summary>Reports an exchange to the policies, and its result to the training thread.</summary>
    private void Note(Link link, in ExchangePlan plan, in CommitResult result, QuantizedCodec? codec, TimeSpan began, bool isOwn)
    {
        ref readonly MessageHeader theirs = ref link.Theirs;
        bool isRejected = result.Outcome == CommitOutcome.Rejected;
        // A range that is too far away to quantize needs raw values, to be averaged or identified as an outlier.
        bool isDistant = isRejected || codec is { Fit: Fit.Overflows };
        if (link.Record is { } peer)
            peer.Speed = peer.Speed with { IsDistant = isDistant };
        if (isDistant)
            policies.Repeat(plan.Range);
        if (result.Outcome is CommitOutcome.Rejected or CommitOutcome.AppliedToOutlier)
            policies.Disturbed();
        link.Record?.MetInRound = clock.Round;
        if (result.IsApplied)
        {
            policies.Averaged(plan, theirs, link.Record?.Estimate.Step, (clock.Round, clock.Version.Clock), comparison.Pace.Workers);
            if (plan.Action == ExchangeAction.Adopt)
                clock.Grace = WorkSince(began, link);
            results.Averaged(link, plan.Factor, began, codec?.EncodedLength ?? plan.Range.Length, isOwn);
        }
        else if (isOwn && result.Outcome != CommitOutcome.Stale)
        {
            results.Rejected(theirs, decisions.WhyNotApplied(theirs, result));
        }

        if (codec is not null && !isRejected)
            scales.Learn(link.Peer, codec);
    }

    /// <summary>Estimates the steps that the workers have taken during an exchange.</summary>
    private double WorkSince(TimeSpan began, Link link) =>
        (link.Record?.Estimate.Step ?? policies.Step) is { Ticks: > 0 } step
            ? comparison.Pace.Workers * ((endpoint.Now - began) / step)
            : 0;

    /// <summary>Returns the plan in the peer's response.</summary>
    /// <exception cref="TransportException">The response is incompatible with this worker's offer.</exception>
    private ExchangePlan PlanOfAnswer(Link link, in MessageHeader offer)
    {
        ExchangeAction? action = (ExchangeAction)link.Theirs.Flags switch
        {
            ExchangeAction.Average => ExchangeAction.Average,
            ExchangeAction.Adopt => ExchangeAction.Donate,
            ExchangeAction.Donate => ExchangeAction.Adopt,
            _ => null,
        };
        if (action is not null && policies.PlanOf(offer, link.Theirs, action.Value, isInMemory: link.Memory is not null) is { } plan)
            return plan;
        link.Abort();
        throw new TransportException(
            new(FailureKind.Protocol, $"{link.PeerName} sent a difference or a fragment that this worker did not request"));
    }

    private MessageHeader Offer(PeerRecord peer, Snapshot own)
    {
        MessageHeader offer = endpoint.Message(MessageType.Offer, peer.Id, own) with
        {
            Flags = (uint)ExchangeKind.Swap,
            Window = replica.Window,
            Rejects = peer.IsRejected,
        };
        LinkEstimate link = peer.Estimate;
        return policies.Wishes(offer, peer.Speed, link.RoundTrip, link.Step, clock.Round);
    }
}
