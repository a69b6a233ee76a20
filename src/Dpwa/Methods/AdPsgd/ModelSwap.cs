using System.Runtime.CompilerServices;
using Dpwa.Cluster.Membership;
using Dpwa.Methods.Pairwise;
using Dpwa.Monitoring;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.AdPsgd;

/// <summary>
/// Gossip averaging (AD-PSGD, arXiv 1710.06952). Two workers send each other snapshots ŝ of their shared states, and both move
/// half-way: <c>s_i ← s_i + ½(ŝ_j − ŝ_i)</c> and <c>s_j ← s_j + ½(ŝ_i − ŝ_j)</c>.
/// </summary>
internal sealed class ModelSwap(
    RpcEndpoint endpoint, Replica replica, ReplicaClock clock, WorkerPolicies policies, ModelComparison comparison,
    DecisionLog decisions, StepResults results, ScheduleTransfer schedules) : IExchange
{
    private static readonly Pool<Ledger> Ledgers = new(static () => new());

    private readonly MemorySharing _sharing = new(endpoint);
    private readonly ActiveExchanges _active = new(endpoint, policies);

    // Progress published during the transfer is added in a second pass, which would round 16-bit values twice.
    private readonly bool _averagesOnArrival = replica.Layout.Tensors.All(tensor => tensor.Type.Size() > 2);

    private static readonly Failure AlreadyExchanging = new(FailureKind.Busy, "the previous exchange with the peer is still in progress");

    /// <summary>A test hook, called after each commit attempt with the peer's model and the snapshot that was sent.</summary>
    public Action<ModelInfo, Snapshot, CommitOutcome>? Decided { get; set; }

    /// <summary>Called after an exchange has changed the shared state.</summary>
    public Action? Applied { get; set; }

    /// <summary>Called with the connection and the duration of each swap that has been completed.</summary>
    public Action<Link, TimeSpan>? Swapped { get; set; }

    /// <summary>Returns true once another method has taken over.</summary>
    public Func<bool>? Retired { get; set; }

    /// <inheritdoc/>
    public bool IsRetired => Retired?.Invoke() is true;

    /// <inheritdoc/>
    public bool IsAnswering => _active.IsAnswering;

    /// <inheritdoc/>
    public bool IsFree => _active.IsFree && replica.Newest is not null && !IsRetired;

    /// <inheritdoc/>
    public bool MayAskAgain => _active.IsFree;

    /// <summary>Starts or stops accepting offers. Once it has stopped, <see cref="IsAnswering"/> cannot become true.</summary>
    public void Accept(bool accepts) => _active.Accept(accepts);

    /// <inheritdoc cref="ActiveExchanges.ListTransfers"/>
    public void ListTransfers(List<(Link Link, TimeSpan Since)> transfers) => _active.ListTransfers(transfers);

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        if (!_active.TryAsk(peer.Id))
            return AlreadyExchanging;
        Ledger ledger = Ledgers.Rent();

        try
        {
            Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
            if (failure.Text is not null)
                return failure;
            TimeSpan began = endpoint.Now;
            using Snapshot own = replica.LeaseNewest()
                ?? throw new TransportException(new(FailureKind.Leaving, "this worker has shut down"));
            var offer = new Offer(Describe(own, peer), own.Ledger);
            using ResponseLease answer = await endpoint.Connections.AskAsync(peer, offer).ConfigureAwait(false);
            if (answer.Failure.Text is not null)
                return answer.Failure;

            Link link = answer.Link!;
            var accepted = Acceptance.Read(link, ledger);
            RunStamp.RequireModel(link, replica.Layout);
            _active.Accepted(link);
            return await SwapAsync(link, new(accepted.Counterpart), own, new(accepted.Model, ledger), began, isOwn: true)
                .ConfigureAwait(false);
        }
        finally
        {
            _active.End(peer.Id, isOwn: true);
            Ledgers.Return(ledger);
        }
    }

    /// <summary>Handles the offer that has just arrived on a link.</summary>
    public async ValueTask AnswerAsync(Link link)
    {
        if (link.Memory is null && endpoint.Options.Transport == TransportChoice.SharedMemory)
        {
            link.Refuse(RefusalReason.NotShared);
            return;
        }

        if (link.Record is not { } peer || IsRetired || !_active.TryAnswer(link))
        {
            link.Refuse(RefusalReason.Busy);
            return;
        }

        Ledger ledger = Ledgers.Rent();
        try
        {
            var offer = Offer.Read(link, ledger);
            using Snapshot? own = replica.LeaseNewest();
            ModelInfo info = own is null ? default : Describe(own, peer);
            if (own is null || LoadIsolation.KeepsApart(info, offer.Model))
            {
                link.Refuse(own is null ? RefusalReason.Busy : RefusalReason.Isolated);
                return;
            }

            // Only one side decides whether a model is stale, because the two may count different numbers of live workers.
            ExchangeAction action = comparison.Decide(own.Version, own.Ledger, offer.Model, ledger);
            TimeSpan began = endpoint.Now;
            link.Answer(new Acceptance(action, info, own.Ledger));
            await SwapAsync(link, new(action), own, offer, began, isOwn: false).ConfigureAwait(false);
        }
        finally
        {
            _active.End(peer.Id, isOwn: false);
            Ledgers.Return(ledger);
        }
    }

    /// <summary>Carries out a planned swap; both sides run this. Each side commits only if both payloads have been confirmed.</summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<Failure> SwapAsync(Link link, ExchangePlan plan, Snapshot own, Offer theirs, TimeSpan began, bool isOwn)
    {
        using IncomingPayload incoming = MemoryFor(plan, own, link);

        // If the connection breaks or times out, these calls throw, and the shared state is unchanged.
        Failure failure = await link.Transfer.SwapAsync(own, incoming, theirs.Model.Sequence).ConfigureAwait(false);
        link.Watchdog.Extend(2 * (endpoint.Now - began));
        bool isConfirmed = await link.Transfer.ConfirmAsync(isGood: failure.Text is null).ConfigureAwait(false);
        Swapped?.Invoke(link, endpoint.Now - began);
        if (isOwn)
            policies.Exchanged(endpoint.Now - began);
        if (failure.Text is not null)
            return failure;
        if (!isConfirmed)
            return new(FailureKind.Checksum, $"{link.PeerName} could not use the parameters: they were corrupted in transit");

        ModelInfo before = clock.Info;
        Encounter encounter = comparison.EncounterWith(theirs.Model, link.Peer);
        CommitResult result = replica.Commit(plan, incoming, theirs.Model, theirs.Ledger, own, encounter);
        Decided?.Invoke(theirs.Model, own, result.Outcome);
        Note(link, theirs.Model, plan, result, began, isOwn);
        decisions.Exchanged(plan, before, theirs.Model, result);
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
            ? replica.TryBeginAverage(own, isInMemory: link.Memory is not null)
            : replica.TryRent();
        return memory ?? throw link.Abort(SnapshotClient.NoMemory(link.PeerName));
    }

    /// <summary>Reports an exchange to the policies, and its result to the training thread.</summary>
    private void Note(Link link, in ModelInfo theirs, in ExchangePlan plan, in CommitResult result, TimeSpan began, bool isOwn)
    {
        if (result.Outcome is CommitOutcome.Rejected or CommitOutcome.AppliedToOutlier)
            policies.Disturbed();
        link.Record?.MetInRound = clock.Round;
        if (result.IsApplied)
        {
            policies.Averaged(theirs, link.Record?.Estimate.Step);
            if (plan.Action == ExchangeAction.Adopt)
            {
                clock.Grace = WorkSince(began, link);
                schedules.BeginFetch(link.Peer);
            }

            link.Record?.Received(replica.Layout.PayloadLength, endpoint.Now - (isOwn ? link.Record.AnsweredAt : began));
            results.Add(results.Of(theirs, plan.Factor, began, replica.Layout.PayloadLength));
        }
        else if (isOwn && result.Outcome != CommitOutcome.Stale)
        {
            results.Add(results.Rejection(theirs, decisions.WhyNotApplied(theirs, result)));
        }
    }

    /// <summary>Estimates the steps that the workers have taken during an exchange.</summary>
    private double WorkSince(TimeSpan began, Link link) =>
        (link.Record?.Estimate.Step ?? policies.Step) is { Ticks: > 0 } step
            ? comparison.Pace.Workers * ((endpoint.Now - began) / step)
            : 0;

    private ModelInfo Describe(Snapshot own, PeerRecord peer) =>
        policies.Annotate(clock.InfoOf(own, endpoint.Now) with { Rejects = peer.IsRejected }, clock.Round);
}
