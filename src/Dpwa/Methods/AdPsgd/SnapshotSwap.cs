using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Methods.Pairwise;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.AdPsgd;

/// <summary>
/// Gossip averaging (AD-PSGD, arXiv 1710.06952). Two workers send each other snapshots ŝ of their shared states, and both move
/// half-way: <c>s_i ← s_i + ½(ŝ_j − ŝ_i)</c> and <c>s_j ← s_j + ½(ŝ_i − ŝ_j)</c>.
/// </summary>
internal sealed class SnapshotSwap(
    WorkerContext context, ITransport transport, Replica replica, ReplicaLedgers ledgers, WorkerPolicies policies,
    PeerComparison comparison, DecisionLog decisions, StepResults results, Handover handover, SwapTimes times) : IExchange
{
    private static readonly Pool<Ledger> Ledgers = new(static () => new());

    private readonly ActiveExchanges _active = new(context, policies, times);

    // Progress published during the transfer is added in a second pass, which would round 16-bit values twice.
    private readonly bool _averagesOnArrival = replica.Layout.Tensors.All(tensor => tensor.Type.Size() > 2);

    private static readonly Failure AlreadyExchanging = new(FailureKind.Busy, "the previous exchange with the peer is still in progress");
    private static readonly Failure OthersFirst = new(FailureKind.Busy, "the last exchange was with this peer, and others come first");

    /// <summary>A test hook, called after each commit attempt with the peer's model and the snapshot that was sent.</summary>
    public Action<ModelInfo, Snapshot, CommitOutcome>? Decided { get; set; }

    /// <summary>Called after an exchange has changed the shared state.</summary>
    public Action? Applied { get; set; }

    /// <inheritdoc/>
    public bool IsAnswering => _active.IsAnswering;

    /// <inheritdoc/>
    public bool IsFree => _active.IsFree && replica.Newest is not null;

    /// <inheritdoc/>
    public bool MayAskAgain => _active.IsFree;

    public bool IsAccepting => _active.IsAccepting;

    /// <summary>Starts or stops accepting offers. Once it has stopped, <see cref="IsAnswering"/> cannot become true.</summary>
    public void Accept(bool accepts) => _active.Accept(accepts);

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        if (times.HasJustSwappedWith(peer.Id) && comparison.Situation.LiveWorkers > 2)
            return OthersFirst;
        if (!_active.TryAsk(peer.Id))
            return AlreadyExchanging;
        Ledger ledger = Ledgers.Rent();

        try
        {
            Failure failure = await transport.ShareMemoryAsync(peer).ConfigureAwait(false);
            if (failure.Exists)
                return failure;
            TimeSpan began = context.Now;
            using Snapshot own = replica.LeaseNewest()
                ?? throw new TransportException(new Failure(FailureKind.Leaving, "this worker has shut down"));
            var offer = new Offer(Describe(own, peer), own.Ledger);
            using ResponseLease answer = await transport.AskAsync(peer, offer).ConfigureAwait(false);
            if (answer.Failure.Exists)
                return answer.Failure;

            ICall call = answer.Call!;
            var accepted = Acceptance.Read(call, ledger);
            SenderHeader.RequireModel(call, replica.Layout);
            _active.Accepted(call);
            ExchangePlan plan = comparison.PlanOf(accepted.Counterpart, own.Ledger, ledger);
            return await SwapAsync(call, plan, own, new Offer(accepted.Model, ledger), began, isOwn: true).ConfigureAwait(false);
        }
        finally
        {
            _active.End(peer.Id, isOwn: true);
            Ledgers.Return(ledger);
        }
    }

    /// <summary>Handles the offer that has just arrived.</summary>
    public async ValueTask AnswerAsync(ICall call)
    {
        if (!call.SharesMemory && context.Options.Transport == TransportChoice.SharedMemory)
        {
            call.Refuse(RefusalReason.NotShared);
            return;
        }

        if (call.Record is not { } peer || !_active.TryAnswer(call))
        {
            call.Refuse(RefusalReason.Busy);
            return;
        }

        Ledger ledger = Ledgers.Rent();
        try
        {
            var offer = Offer.Read(call, ledger);
            using Snapshot? own = replica.LeaseNewest();
            if (own is null)
            {
                call.Refuse(RefusalReason.Busy);
                return;
            }

            ModelInfo info = Describe(own, peer);
            if (LoadIsolation.KeepsApart(info, offer.Model))
            {
                call.Refuse(RefusalReason.Isolated);
                return;
            }

            // Only one side decides whether a model is stale, because the two may count different numbers of live workers.
            ExchangeAction action = comparison.Decide(own.Version, own.Ledger, offer.Model, ledger);
            TimeSpan began = context.Now;
            call.Answer(new Acceptance(action, info, own.Ledger));
            await SwapAsync(call, comparison.PlanOf(action, own.Ledger, ledger), own, offer, began, isOwn: false).ConfigureAwait(false);
        }
        finally
        {
            _active.End(peer.Id, isOwn: false);
            Ledgers.Return(ledger);
        }
    }

    /// <summary>Carries out a planned swap; both sides run this. Each side commits only if both payloads have been confirmed.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> SwapAsync(ICall call, ExchangePlan plan, Snapshot own, Offer theirs, TimeSpan began, bool isOwn)
    {
        using IncomingPayload incoming = MemoryFor(plan, own, call);

        // If the connection breaks or times out, these calls throw, and the shared state is unchanged.
        Failure failure;
        bool isConfirmed;
        try
        {
            failure = await call.Transfer.SwapAsync(own, incoming, theirs.Model.Sequence).ConfigureAwait(false);
            isConfirmed = await call.Transfer.ConfirmAsync(isGood: !failure.Exists, context.Now - began).ConfigureAwait(false);
        }
        catch (TransportException) when (context.Now - began > context.Deadline / 2)
        {
            // A transfer lasts this long only if it makes progress. On a very slow link, no swap ends in another way.
            RecordDuration(call, began, roundTrip: TimeSpan.Zero);
            throw;
        }

        RecordDuration(call, began, call.Record?.Estimate.RoundTrip ?? TimeSpan.Zero);
        if (isOwn)
            policies.Exchanged(context.Now - began);
        if (failure.Exists)
            return failure;
        if (!isConfirmed)
            return new(FailureKind.Checksum, $"{call.PeerName} could not use the parameters: they were corrupted in transit");

        ModelInfo before = ledgers.Info;
        OutlierEvidence evidence = comparison.EvidenceFor(theirs.Model);
        CommitResult result = replica.Commit(plan, incoming, theirs.Model, theirs.Ledger, own, evidence);
        Decided?.Invoke(theirs.Model, own, result.Outcome);
        Note(call, theirs.Model, plan, result, began, isOwn);
        decisions.Exchanged(plan, before, theirs.Model, result, DiscardedSteps.Of(own.Ledger, theirs.Ledger));
        if (result.IsApplied)
            Applied?.Invoke();
        return default;
    }

    /// <summary>
    /// Returns the buffer for the peer's snapshot. If possible, this is the next shared state, so that it is averaged on
    /// arrival.
    /// </summary>
    /// <exception cref="TransportException">No memory is free.</exception>
    private IncomingPayload MemoryFor(in ExchangePlan plan, Snapshot own, ICall call)
    {
        IncomingPayload? memory = _averagesOnArrival && plan.Action == ExchangeAction.Average
            ? replica.TryBeginAverage(own, isInMemory: call.SharesMemory)
            : replica.TryRent();
        return memory ?? throw call.Abort(SnapshotClient.NoMemory(call.PeerName));
    }

    private void RecordDuration(ICall call, TimeSpan began, TimeSpan roundTrip)
    {
        TimeSpan duration = context.Now - began;
        times.Add(call.Message.Sender, duration, roundTrip);
        call.Record?.SwapSeconds = (float)duration.TotalSeconds;
    }

    /// <summary>Reports an exchange to the policies, and its result to the training thread.</summary>
    private void Note(ICall call, in ModelInfo theirs, in ExchangePlan plan, in CommitResult result, TimeSpan began, bool isOwn)
    {
        if (result.Outcome is CommitOutcome.Rejected or CommitOutcome.AppliedToOutlier)
            policies.Disturbed();
        call.Record?.MetInStep = ledgers.Step;
        if (result.IsApplied)
        {
            policies.Averaged(theirs, call.Record?.Estimate.Step);
            if (plan.Action == ExchangeAction.Adopt)
            {
                ledgers.Grace = StepsSince(began, call);
                handover.BeginFetch(call.Message.Sender);
            }

            call.Record?.Received(replica.Layout.PayloadLength, context.Now - (isOwn ? call.Record.AnsweredAt : began));
            results.Add(results.Of(theirs, plan.Factor, began, replica.Layout.PayloadLength));
        }
        else if (isOwn && result.Outcome != CommitOutcome.Superseded)
        {
            results.Add(results.Rejection(theirs, decisions.WhyNotApplied(theirs, result)));
        }
    }

    /// <summary>Estimates the steps that the workers have taken during an exchange.</summary>
    private double StepsSince(TimeSpan began, ICall call)
    {
        TimeSpan step = call.Record?.Estimate.Step ?? policies.StepTime;
        if (step <= TimeSpan.Zero)
            return 0;
        return comparison.Situation.LiveWorkers * ((context.Now - began) / step);
    }

    private ModelInfo Describe(Snapshot own, PeerRecord peer) =>
        policies.Annotate(ledgers.InfoOf(own, context.Now) with { Rejects = peer.IsRejected }, ledgers.Step);
}
