using System.Runtime.CompilerServices;
using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// The exchange of the original dpwa (arXiv 1611.04581): copies the newest parameters of a peer, which the trainer then averages
/// with its own. The peer does not change.
/// </summary>
internal sealed class Pull(Worker worker) : IExchange
{
    private readonly MemorySharing _sharing = new(worker);
    private readonly MixingFactor _factor = new(worker);

    /// <summary>The peer's parameters, until the trainer takes them.</summary>
    private Response? _fetched;
    private TimeSpan _askedAt;

    /// <inheritdoc/>
    public bool IsFree => _fetched is null;

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        Failure failure = await _sharing.AgreeAsync(peer).ConfigureAwait(false);
        if (failure.Text is not null)
            return failure;
        _askedAt = worker.Now;

        // No snapshot is averaged with twice.
        Response response = await worker.Client
            .AskAsync(peer, worker.Message(MessageType.Fetch, peer.Id) with
            {
                Flags = MessageHeader.NewerOnly,
                Sequence = peer.Averaged.Sequence,
                SeenIncarnation = peer.Averaged.Incarnation,
            })
            .ConfigureAwait(false);
        if (!response.IsSuccess)
            return response.Failure;
        if (_factor.JudgeLossOf(response.Header) is { Text: not null } fault)
        {
            response.Body!.Dispose();
            return fault;
        }

        lock (worker.Gate)
        {
            (_fetched, peer.Averaged) = (response, (response.Header.Incarnation, response.Header.Sequence));
            peer.Received(response.Body!.Range.Length, worker.Now - peer.AnsweredAt);
            return default;
        }
    }

    /// <summary>
    /// Hands the fetched parameters to the trainer, which averages and disposes them. The clock becomes <c>c_i ← a·c_j + (1−a)·c_i</c>,
    /// with the peer's clock at the time of publishing.
    /// </summary>
    public UpdateResult Take(double loss, out IncomingPayload? theirs)
    {
        (Response response, ModelVersion own, theirs) = (_fetched!.Value, worker.Version, null);
        ExchangePlan plan = new(Takeover.Decide(own, response.Header.Version, worker.Options), response.Body!.Range);
        bool isAveraged = plan.Action == ExchangeAction.Average;
        MessageHeader message = isAveraged ? worker.Claims.Checked(response.Header, own) : response.Header;
        UpdateResult result;
        lock (worker.Gate)
        {
            worker.Results.Forget();
            result = worker.Results.Of(response.Header, factor: 0, _askedAt, plan.Range.Length);
            if (_factor.Compute(message, result.Age, loss, out double a) is { } unusable)
            {
                Discard();
                return worker.Results.Rejection(response.Header, $"the parameters of {result.Peer} are not averaged: {unusable}");
            }

            if (isAveraged)
            {
                plan = new(ExchangeAction.Mix, plan.Range) { Factor = a };
                worker.Clock.Meet(response.Header);
            }

            worker.Clock.Apply(plan, own, message);
            (theirs, _fetched) = (response.Body, null);
        }

        worker.Decisions.Met(plan.Action, own, response.Header);
        return result with { Factor = plan.Factor };
    }

    /// <summary>Drops the fetched parameters, if there are any. The caller holds <see cref="RpcEndpoint.Gate"/>.</summary>
    public void Discard()
    {
        _fetched?.Body!.Dispose();
        _fetched = null;
    }

    /// <summary>Refuses: a pull is a fetch, which every worker answers.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        link.Refuse(RefusalReason.Unsupported);
        return default;
    }
}
