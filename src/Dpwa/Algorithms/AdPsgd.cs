using System.Runtime.CompilerServices;
using Dpwa.Codecs;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// Gossip averaging (AD-PSGD, arXiv 1710.06952). Two workers tell each other a fragment of their shared states ŝ, or all of them, and
/// each moves its own half-way: <c>s_i ← s_i + ½(ŝ_j − ŝ_i)</c> and <c>s_j ← s_j + ½(ŝ_i − ŝ_j)</c>.
/// </summary>
internal sealed class AdPsgd(Worker worker, Replica replica, WorkerPolicies policies) : IExchange
{
    private readonly MemorySharing _sharing = new(worker);
    private readonly ActiveExchanges _active = new(worker, policies.Fragments);
    private readonly BackgroundTakeover _takeover = new(worker, replica);
    private readonly ExchangePlanner _planner = new(worker.Layout!, policies.Fragments);
    private readonly ScaleAgreement _scales = new(worker.Layout!);
    private readonly ModelRange _model = worker.Layout!.Range(withOptimizerState: false);

    // The trainer may publish its progress meanwhile, which is added afterwards. 16-bit values would then be rounded twice.
    private readonly bool _averagesOnArrival = worker.Layout!.Tensors.All(tensor => tensor.Type.Size() > 2);

    private static readonly Failure AlreadyExchanging = new(FailureKind.Busy, "the last exchange with the peer has not ended yet");
    private static readonly Failure TakingOver = new(FailureKind.Busy, "one of the two workers takes over the other's model first");

    /// <summary>Called for tests after each commit, applied or not, with the peer's message and the own state.</summary>
    public Action<MessageHeader, Snapshot, CommitOutcome>? Decided { get; set; }

    /// <inheritdoc/>
    public bool IsAnswering => _active.IsAnswering || _takeover.IsActive;

    /// <inheritdoc/>
    public bool IsFree => _active.IsFree && MayAsk;

    /// <inheritdoc/>
    public bool MayAskAgain => _active.HasOverdueRequest;

    /// <inheritdoc/>
    public bool IsWorthRetry => policies.Rate.Limit == FragmentLimit.Link && MayAsk;

    private bool MayAsk => worker.Newest is not null && !_takeover.SuspendsRequests;

    private bool MayAccept => worker.Newest is not null && !_takeover.SuspendsAnswers && !worker.HasStoppedExchanging;

    /// <inheritdoc/>
    public void StepBegan() => _takeover.BeginIfPlanned();

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        lock (worker.Gate)
        {
            if (_takeover.IsPlannedFrom(peer))
                return TakingOver;
            if (!_active.TryAsk(peer.Id))
                return AlreadyExchanging;
        }

        try
        {
            Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
            if (failure.Text is not null)
                return failure;
            TimeSpan began = worker.Now;
            using Snapshot own = worker.LeaseNewest()
                ?? throw new TransportException(new(FailureKind.Leaving, "this worker has shut down"));
            MessageHeader offer = Offer(peer, own);
            using ResponseLease answer = await worker.Connections.AskAsync(peer, offer).ConfigureAwait(false);
            if (answer.Failure.Text is not null)
                return answer.Failure;
            lock (worker.Gate)
                _active.Accepted(peer.Id);
            return await SwapAsync(answer.Link!, PlanOfAnswer(answer.Link!, offer, own), own, began, isOwn: true).ConfigureAwait(false);
        }
        finally
        {
            lock (worker.Gate)
                _active.End(peer.Id, isOwn: true);
        }
    }

    /// <inheritdoc/>
    public async ValueTask AnswerAsync(Link link)
    {
        if (link.Memory is null && worker.Options.Transport == TransportChoice.SharedMemory)
        {
            link.Refuse(RefusalReason.NotShared);
            return;
        }

        using Snapshot? own = TryAccept(link, out MessageHeader answer, out ExchangePlan plan, out bool isSlow);
        if (own is null)
        {
            link.Refuse(answer.Reason);
            return;
        }

        (TimeSpan began, bool hasFailed) = (worker.Now, true);
        try
        {
            link.Answer(answer);
            hasFailed = (await SwapAsync(link, plan, own, began, isOwn: false).ConfigureAwait(false)).IsBadPayload;
        }
        finally
        {
            lock (worker.Gate)
                _active.End(link.Peer, isOwn: false, isSlow);
            worker.SlowAskers.Answered(link, worker.Now - began, hasFailed);
        }
    }

    /// <summary>
    /// Both sides do this once they have a plan: the states cross, and each side commits. That counts only if both have arrived.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> SwapAsync(Link link, ExchangePlan plan, Snapshot own, TimeSpan began, bool isOwn)
    {
        // A fragment of a model cannot be taken over.
        if (plan is { Action: not ExchangeAction.Average, Limit: not FragmentLimit.None })
        {
            if (plan.Action == ExchangeAction.Adopt && link.Record is { } donor)
                _takeover.Plan(donor, own.Version);
            return TakingOver;
        }

        using IncomingPayload theirs = MemoryFor(plan, own, link);
        (TimeSpan start, long bytes) = (worker.Now, _planner.BytesOf(plan.Range, plan.IsQuantized));
        QuantizedCodec? codec;
        Failure failure;
        bool isConfirmed;
        try
        {
            // If the connection breaks or falls silent, these throw, and the state stays as it was.
            codec = plan.IsQuantized ? await _scales.AgreeAsync(link, own, theirs).ConfigureAwait(false) : null;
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
            return new(FailureKind.Checksum, $"{link.PeerName} could not use the parameters: they were damaged in transit");

        ModelVersion before = worker.Version;
        MessageHeader message = plan.Action == ExchangeAction.Average ? worker.Claims.Checked(link.Theirs, own.Version) : link.Theirs;
        Encounter encounter = worker.EncounterWith(message, link.Peer) with { MayBeFurther = codec is { Fit: not Fit.Fits } };
        CommitResult result = replica.Commit(plan, theirs, message, own, encounter);
        Decided?.Invoke(link.Theirs, own, result.Outcome);
        Note(link, plan, result, codec, began, isOwn);
        worker.Decisions.Exchanged(plan, before, link.Theirs, result);
        return default;
    }

    /// <summary>
    /// Returns the memory for the peer's state: if possible, that of the next one, where it is averaged while it arrives.
    /// </summary>
    /// <exception cref="TransportException">There is none.</exception>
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
        lock (worker.Gate)
        {
            return link is { Memory: null, Record.Speed: { IsKnown: true } speed }
                ? TimeSpan.FromSeconds(Math.Min(bytes / speed.RateOf(isQuantized), worker.Deadline.TotalSeconds))
                : TimeSpan.Zero;
        }
    }

    /// <summary>Tells the policies how long a transfer has taken since its start, and the exchange since it began.</summary>
    private void Measured(Link link, in ExchangePlan plan, long bytes, TimeSpan start, TimeSpan began, bool isOwn)
    {
        lock (worker.Gate)
        {
            if (isOwn)
                policies.Wait.Exchanged(worker.Now - began);
            if (link is not { Memory: null, Record: { } peer })
                return;

            // The side that answers waits for the other's scales before it sends.
            TimeSpan roundTrips = peer.Estimate.RoundTrip * (plan.IsQuantized && !isOwn ? 2 : 1);
            policies.Fragments.Measured(ref peer.Speed, bytes, worker.Now - start, roundTrips, plan.IsQuantized);
        }
    }

    /// <summary>Gives the facts of an exchange to the policies, and its result to the trainer.</summary>
    private void Note(Link link, in ExchangePlan plan, in CommitResult result, QuantizedCodec? codec, TimeSpan began, bool isOwn)
    {
        ref readonly MessageHeader theirs = ref link.Theirs;
        bool isRejected = result.Outcome == CommitOutcome.Rejected;
        lock (worker.Gate)
        {
            // Only raw values bring a distant range back, or show that it is an outlier.
            bool isDistant = isRejected || codec is { Fit: Fit.Overflows };
            if (link.Record is { } peer)
                peer.Speed = peer.Speed with { IsDistant = isDistant };
            if (isDistant)
                policies.Fragments.Repeat(plan.Range);
            if (result.Outcome is CommitOutcome.Rejected or CommitOutcome.AppliedToOutlier)
                policies.NonIid.Disturbed();
            link.Record?.MetInRound = worker.Round;
            if (result.IsApplied)
            {
                double? peerSlowdown = link.Record?.Estimate.Step / policies.Steps.Step;
                policies.NonIid.Exchanged(theirs is { IsNonIid: true, Rejects: false }, plan.IsQuantized, peerSlowdown);
                policies.Isolation.Averaged();
                policies.Rate.Averaged(Math.Min(1, (double)plan.Range.Length / _model.Length), plan.Limit, worker.Round);
                worker.Results.Averaged(link, plan.Factor, began, codec?.EncodedLength ?? plan.Range.Length, isOwn);
            }
            else if (isOwn && result.Outcome != CommitOutcome.Stale)
            {
                worker.Results.Rejected(theirs, worker.Decisions.WhyNotApplied(theirs, result));
            }
        }

        if (codec is not null && !isRejected)
            _scales.Learn(link.Peer, codec);
    }

    /// <summary>Returns the plan that the peer's answer states.</summary>
    /// <exception cref="TransportException">The peer has decided against this worker's offer.</exception>
    private ExchangePlan PlanOfAnswer(Link link, in MessageHeader offer, Snapshot own)
    {
        ExchangeAction action = Takeover.Decide(own.Version, link.Theirs.Version, worker.Options);
        if (_planner.Respects(offer, link.Theirs, action, isInMemory: link.Memory is not null))
        {
            lock (worker.Gate)
                return _planner.Begin(link.Theirs, action);
        }

        link.Abort();
        throw new TransportException(
            new(FailureKind.Protocol, $"{link.PeerName} sends a difference, a range or optimizer state that this worker has not offered"));
    }

    private MessageHeader Offer(PeerRecord peer, Snapshot own)
    {
        lock (worker.Gate)
        {
            PayloadCodec codec = policies.Codec.WishFor(policies.Fragments.Expected(peer.Speed));
            bool isQuantized = codec == PayloadCodec.Difference;
            return worker.Message(MessageType.Offer, peer.Id, own) with
            {
                Flags = (uint)ExchangeKind.Swap,
                Codec = codec,
                Budget = policies.Fragments.Budget(peer.Speed, isQuantized, peer.Estimate.RoundTrip, peer.Estimate.Step),
                Window = replica.Window,
                WithOptimizerState = own.HasOptimizerState,
                IsNonIid = policies.NonIid.SeesBias,
                IsIsolated = policies.Isolation.IsActive(worker.Round),
                HasJumped = policies.Jumps.HasJumped,
                Rejects = peer.IsRejected,
            };
        }
    }

    /// <summary>
    /// Returns this worker's state for an exchange that a peer wants, with the answer and the plan; null if it refuses, with the reason in
    /// the answer.
    /// </summary>
    private Snapshot? TryAccept(Link link, out MessageHeader answer, out ExchangePlan plan, out bool isSlow)
    {
        (answer, plan) = (new() { Reason = RefusalReason.Busy }, default);
        lock (worker.Gate)
        {
            isSlow = worker.SlowAskers.Contains(link);
            if (!MayAccept || link.Record is not { } peer || peer == _takeover.Source)
                return null;
            if (!_active.MayAnswer(link, isSlow))
            {
                worker.SlowAskers.Contended();
                return null;
            }

            MessageHeader wishes = Offer(peer, worker.Newest!);
            answer = new() { Reason = RefusalReason.Isolated };
            if (LoadIsolation.KeepsApart(wishes, link.Theirs))
                return null;
            ExchangeAction action = Takeover.Decide(wishes.Version, link.Theirs.Version, worker.Options);
            answer = _planner.Accept(link.Theirs, wishes, action, isInMemory: link.Memory is not null);
            plan = _planner.Begin(answer, action);
            _active.Answer(link.Peer, isSlow);
            return worker.Newest!.Lease();
        }
    }
}
