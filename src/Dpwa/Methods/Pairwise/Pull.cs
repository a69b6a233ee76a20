using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;
using Dpwa.StateTransfer;

namespace Dpwa.Methods.Pairwise;

/// <summary>
/// The exchange of the original dpwa library (arXiv 1611.04581): downloads a peer's newest parameters, which the training
/// thread then averages into its model. The peer is unchanged. As in the original, the snapshot of a paused peer can be
/// used repeatedly.
/// </summary>
internal sealed class Pull(
    RpcEndpoint endpoint, Replica replica, ReplicaClock clock, ModelComparison comparison, DecisionLog decisions, StepResults results)
    : IExchange
{
    private readonly Lock _lock = new();
    private readonly MemorySharing _sharing = new(endpoint);
    private readonly MixingFactor _factor = new(endpoint, clock);
    private readonly ModelSink _sink = new(replica.TryRent, new());
    private readonly Ledger _own = new();

    /// <summary>The peer's parameters, until the training thread takes them.</summary>
    private Response? _fetched;
    private TimeSpan _askedAt;

    /// <inheritdoc/>
    public bool IsFree
    {
        get
        {
            lock (_lock)
                return _fetched is null;
        }
    }

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
        if (failure.Text is not null)
            return failure;
        _askedAt = endpoint.Now;

        Response response = await endpoint.Client.AskAsync(peer, endpoint.Message(MessageType.Fetch, peer.Id), _sink).ConfigureAwait(false);
        if (!response.IsSuccess)
            return response.Failure;
        if (_factor.JudgeLossOf(response.Header) is { Text: not null } fault)
        {
            response.Body!.Dispose();
            return fault;
        }

        peer.Received(response.Body!.Range.Length, endpoint.Now - peer.AnsweredAt);
        lock (_lock)
            _fetched = response;
        return default;
    }

    /// <summary>
    /// Hands the fetched parameters to the training thread, which averages and disposes them. The clock becomes <c>c_i ←
    /// a·c_j + (1−a)·c_i</c>, where c_j is the peer's clock when it published them.
    /// </summary>
    public UpdateResult Take(double loss, out IncomingPayload? theirs)
    {
        (Response response, MessageHeader own, theirs) = (TakeFetched()!.Value, clock.Stamp(default(MessageHeader)), null);

        // The original library keeps averaging with the last snapshot of a peer that pauses.
        ExchangeAction action = comparison.Decide(own.Version, clock.LiveLedger(_own), response.Header, _sink.Ledger, allowsLag: true);
        ExchangePlan plan = new(action);
        results.Forget();
        UpdateResult result = results.Of(response.Header, factor: 0, _askedAt, response.Body!.Range.Length);
        if (_factor.Compute(response.Header, result.Age, loss, out double a) is { } unusable)
        {
            response.Body.Dispose();
            return results.Rejection(response.Header, $"the parameters of {result.Peer} are not averaged: {unusable}");
        }

        if (action == ExchangeAction.Average)
            plan = new(ExchangeAction.Mix) { Factor = a };
        clock.Pulled(plan, response.Header, _sink.Ledger);
        theirs = response.Body;
        decisions.Met(plan.Action, own, response.Header);
        return result with { Factor = plan.Factor };
    }

    /// <summary>Drops the fetched parameters, if there are any.</summary>
    public void Discard() => TakeFetched()?.Body!.Dispose();

    private Response? TakeFetched()
    {
        lock (_lock)
        {
            (Response? fetched, _fetched) = (_fetched, null);
            return fetched;
        }
    }
}
