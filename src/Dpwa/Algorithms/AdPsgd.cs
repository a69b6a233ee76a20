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
/// Gossip averaging (AD-PSGD, arXiv 1710.06952). Two workers tell each other their shared states ŝ, and each moves its own
/// half-way: <c>s_i ← s_i + ½(ŝ_j − ŝ_i)</c> and <c>s_j ← s_j + ½(ŝ_i − ŝ_j)</c>.
/// </summary>
internal sealed class AdPsgd(Worker worker, Replica replica, WorkerPolicies policies) : IExchange
{
    private readonly MemorySharing _sharing = new(worker);
    private readonly ReceiveBuffers _buffers = new();
    private readonly ExchangePlanner _planner = new(worker.Layout!);
    private readonly ScaleAgreement _scales = new(worker.Layout!);

    // The trainer may publish its progress meanwhile, which is added afterwards. 16-bit values would then be rounded twice.
    private readonly bool _averagesOnArrival = worker.Layout!.Tensors.All(tensor => tensor.Type.Size() > 2);

    /// <summary>The peer that this worker is asking; 0 if it asks none.</summary>
    private ulong _asked;
    private bool _hasAnswer;
    private bool _isAnswering;

    /// <summary>Called for tests after each commit, applied or not, with the peer's message and the own state.</summary>
    public Action<MessageHeader, Snapshot, CommitOutcome>? Decided { get; set; }

    /// <inheritdoc/>
    public bool IsAnswering => _isAnswering;

    /// <inheritdoc/>
    public bool IsFree => !_isAnswering && worker.Newest is not null;

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
        if (failure.Text is not null)
            return failure;
        TimeSpan began = worker.Now;
        using Snapshot own = BeginToAsk(peer.Id);
        MessageHeader offer = Offer(peer, own);
        using ResponseLease answer = await worker.Connections.AskAsync(peer, offer).ConfigureAwait(false);
        try
        {
            if (answer.Failure.Text is not null)
                return answer.Failure;
            lock (worker.Gate)
                _hasAnswer = true;
            ExchangePlan plan = PlanOfAnswer(answer.Link!, offer, own);
            return await SwapAsync(answer.Link!, plan, own, began, isOwn: true).ConfigureAwait(false);
        }
        catch (TransportException e) when (e.Failure.Kind == FailureKind.TimedOut)
        {
            // A raw model may take too long for this network.
            lock (worker.Gate)
            {
                policies.Wait.Exchanged(worker.Now - began);
                policies.Codec.Measured(worker.Now - began, isQuantized: false);
                policies.Codec.SetDistant(peer.Id, false);
            }

            throw;
        }
        finally
        {
            lock (worker.Gate)
                (_asked, _hasAnswer) = (0, false);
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

        using Snapshot? own = TryBeginToAnswer(link, out MessageHeader wishes, out RefusalReason reason);
        if (own is null)
        {
            link.Refuse(reason);
            return;
        }

        try
        {
            ExchangeAction action = Takeover.Decide(own.Version, link.Theirs.Version, worker.Options);
            MessageHeader answer = _planner.Accept(link.Theirs, wishes, action, isInMemory: link.Memory is not null);
            link.Answer(answer);
            await SwapAsync(link, _planner.PlanOf(answer, action), own, worker.Now, isOwn: false).ConfigureAwait(false);
        }
        finally
        {
            lock (worker.Gate)
                _isAnswering = false;
        }
    }

    /// <summary>
    /// Both sides do this once they have a plan: the states cross, and each side commits. That counts only if both have arrived.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> SwapAsync(Link link, ExchangePlan plan, Snapshot own, TimeSpan began, bool isOwn)
    {
        using IncomingPayload theirs = MemoryFor(plan, own, isInMemory: link.Memory is not null);
        QuantizedCodec? codec = plan.IsQuantized ? await _scales.AgreeAsync(link, own, theirs).ConfigureAwait(false) : null;

        // If the connection breaks or falls silent, these two throw, and the state stays as it was.
        Failure failure = await link.Transfer.SwapAsync(own, theirs, codec).ConfigureAwait(false);
        bool isConfirmed = await link.Transfer.ConfirmAsync(isGood: failure.Text is null).ConfigureAwait(false);
        if (failure.Text is not null)
            return failure;
        if (!isConfirmed)
            return new(FailureKind.Checksum, $"{link.PeerName} could not use the parameters: they were damaged in transit");

        ModelVersion before = worker.Version;
        CommitResult result = replica.Commit(plan, theirs, link.Theirs, own, worker.EncounterWith(link.Theirs, link.Peer));
        Decided?.Invoke(link.Theirs, own, result.Outcome);
        Note(link, plan, result, codec, began, isOwn);
        worker.Decisions.Exchanged(plan, before, link.Theirs, result);
        return default;
    }

    /// <summary>
    /// Returns the memory for the peer's state: if possible, that of the next one, where it is averaged while it arrives.
    /// </summary>
    private IncomingPayload MemoryFor(in ExchangePlan plan, Snapshot own, bool isInMemory) =>
        (_averagesOnArrival && plan.Action == ExchangeAction.Average ? replica.TryBeginAverage(plan, own, isInMemory) : null)
        ?? _buffers.Rent(worker.Layout!, plan.Range);

    /// <summary>Gives the facts of an exchange to the policies, and its result to the trainer.</summary>
    private void Note(Link link, in ExchangePlan plan, in CommitResult result, QuantizedCodec? codec, TimeSpan began, bool isOwn)
    {
        ref readonly MessageHeader theirs = ref link.Theirs;
        bool isRejected = result.Outcome == CommitOutcome.Rejected;
        lock (worker.Gate)
        {
            if (isOwn)
                policies.Wait.Exchanged(worker.Now - began);
            if (link.Memory is null)
                policies.Codec.Measured(worker.Now - began, plan.IsQuantized);
            policies.Codec.SetDistant(link.Peer, isRejected || codec is { HasOverflowed: true });
            if (result.Outcome is CommitOutcome.Rejected or CommitOutcome.AppliedToOutlier)
                policies.NonIid.Disturbed();
            link.Record?.MetInRound = worker.Round;
            if (result.IsApplied)
            {
                policies.NonIid.Exchanged(theirs is { IsNonIid: true, Rejects: false }, plan.IsQuantized);
                policies.Isolation.Averaged();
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
            return _planner.PlanOf(link.Theirs, action);
        link.Abort();
        throw new TransportException(
            new(FailureKind.Protocol, $"{link.PeerName} sends a difference or optimizer state, which this worker has not offered"));
    }

    private MessageHeader Offer(PeerRecord peer, Snapshot own)
    {
        lock (worker.Gate)
        {
            return worker.Message(MessageType.Offer, peer.Id, own) with
            {
                Flags = (uint)ExchangeKind.Swap,
                Codec = policies.Codec.WishFor(peer.Id),
                WithOptimizerState = worker.Options.Policies.AverageOptimizerState,
                IsNonIid = policies.NonIid.SeesBias,
                IsIsolated = policies.Isolation.IsActive(worker.Round),
                HasJumped = policies.Jumps.HasJumped,
                Rejects = peer.IsRejected,
            };
        }
    }

    private Snapshot BeginToAsk(ulong peer)
    {
        lock (worker.Gate)
        {
            _asked = peer;
            return worker.Newest!.Lease();
        }
    }

    /// <summary>
    /// Returns this worker's state for an exchange that a peer wants; null if it refuses. While it waits for an answer itself, it
    /// still accepts others: otherwise, workers in lockstep would all refuse each other. It may then be in two exchanges, which does
    /// no harm, because each adds only the difference of the states that have crossed. Only if two workers ask each other, on two
    /// connections, one of them refuses.
    /// </summary>
    private Snapshot? TryBeginToAnswer(Link link, out MessageHeader wishes, out RefusalReason reason)
    {
        (wishes, reason) = (default, RefusalReason.Busy);
        lock (worker.Gate)
        {
            bool isAskingElsewhere = _asked != 0 && !link.IsAskedInstead;
            bool mustYield = isAskingElsewhere && (_hasAnswer || (link.Peer == _asked && link.Peer > worker.Id));
            if (!IsFree || worker.IsFinal || mustYield || link.Record is not { } peer)
                return null;
            (wishes, reason) = (Offer(peer, worker.Newest!), RefusalReason.Isolated);
            if (LoadIsolation.KeepsApart(wishes, link.Theirs))
                return null;
            _isAnswering = true;
            return worker.Newest!.Lease();
        }
    }
}
