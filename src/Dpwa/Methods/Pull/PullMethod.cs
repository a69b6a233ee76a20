using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Methods.Pairwise;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Methods.Pull;

/// <summary>
/// The method of the original dpwa library (arXiv 1611.04581): each step publishes a copy of the model, downloads a peer's, waits for it,
/// and averages it into the model. The peer is unchanged. As in the original, the snapshot of a paused peer can be used repeatedly.
/// </summary>
/// <remarks>
/// The training thread starts the download in <see cref="BeginStep"/>. <see cref="ExchangeAsync"/> runs in the background,
/// and leaves the peer's model in a field. <see cref="EndStepAsync"/> takes it from there and averages it, so only the
/// training thread writes the live model.
/// </remarks>
internal sealed class PullMethod : IMethod, IExchange
{
    private readonly WorkerContext _context;
    private readonly ITransport _transport;
    private readonly Replica _replica;
    private readonly LiveModel _live;
    private readonly PeerComparison _comparison;
    private readonly DecisionLog _decisions;
    private readonly StepResults _results;
    private readonly LocalSteps _steps;
    private readonly SnapshotCatchUp _catchUp;
    private readonly MixingFactor _factor;
    private readonly SnapshotClient _client;
    private readonly Ledger _own = new();
    private readonly Func<bool> _hasExchanged;

    /// <summary>The peer's parameters, until the training thread takes them, and their description.</summary>
    private IncomingPayload? _fetched;
    private (ModelInfo Info, TimeSpan AskedAt) _response;

    public PullMethod(
        WorkerContext context, ITransport transport, Replica replica, LiveModel live, PeerComparison comparison, DecisionLog decisions,
        StepResults results, LocalSteps steps, SnapshotCatchUp catchUp, Func<IExchange, StepExchange> createExchange)
    {
        _context = context;
        _transport = transport;
        _replica = replica;
        _live = live;
        _comparison = comparison;
        _decisions = decisions;
        _results = results;
        _steps = steps;
        _catchUp = catchUp;
        _factor = new MixingFactor(context, replica.Ledgers);
        _client = new SnapshotClient(transport, replica);
        Exchange = createExchange(this);
        _hasExchanged = () => !Exchange.IsUnderWay;
    }

    public string Name => GossipMethods.Pull;

    public StepExchange Exchange { get; }

    public bool IsExchanging => Exchange.IsUnderWay || _catchUp.IsActive;

    public bool IsFree => Volatile.Read(ref _fetched) is null;

    /// <summary>Whether a copy has replaced the shared state in the background, and has not reached the live model yet.</summary>
    private bool HasCopiedModel => _replica.State == ReplicaState.Replaced;

    public void BeginStep(double loss)
    {
        bool isUsable = _factor.ProblemOf(loss) is null;
        bool publishes = _steps.ExchangesNext && !HasCopiedModel;
        bool exchanges = _steps.Begin();

        // Without a valid loss, send the largest one, so that peers give these parameters almost no weight.
        if (publishes)
            _live.PublishCopy(isUsable ? loss : _replica.Newest?.Loss ?? double.MaxValue);
        if (exchanges && isUsable)
            Exchange.Begin();
    }

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<Failure> ExchangeAsync(PeerRecord peer)
    {
        Failure failure = await _transport.ShareMemoryAsync(peer).ConfigureAwait(false);
        if (failure.Exists)
            return failure;
        TimeSpan asked = _context.Now;
        Fetched response = await _client.FetchAsync(peer, new()).ConfigureAwait(false);
        failure = response.Body is not null ? _factor.JudgeLossOf(response.Info) : response.Failure;
        if (failure.Exists)
        {
            response.Body?.Dispose();
            return failure;
        }

        peer.Received(response.Body!.Length, _context.Now - peer.AnsweredAt);
        _response = (response.Info, asked);
        Volatile.Write(ref _fetched, response.Body);
        return default;
    }

    public async ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit)
    {
        if (!await wait(_hasExchanged, limit).ConfigureAwait(false))
            return null;
        if (HasCopiedModel)
            return TakeCopiedModel();
        if (_factor.ProblemOf(loss) is { } problem)
            return StepResults.Nothing(UpdateOutcome.Skipped, problem);
        UpdateResult earlier = _results.Take(StepResults.Nothing());
        using IncomingPayload? theirs = Interlocked.Exchange(ref _fetched, null);
        return theirs is null ? earlier : Mix(theirs, _response.Info, loss);
    }

    public void TakeJoinedModel() => _live.Sync();

    public void CatchUpFrom(PeerRecord source) => _catchUp.Begin(source);

    public LastModel? TryFinish()
    {
        if (HasCopiedModel)
            TakeCopiedModel();

        SyncResult result = _live.PublishCopy(_live.Loss);
        if (!result.IsFinite)
            return LastModel.NotFinite;
        return result.IsPublished ? LastModel.StopsGossiping : null;
    }

    /// <summary>Drops a last pull and a copy in progress, which the final model supersedes.</summary>
    public void StopUpdates()
    {
        _catchUp.Cancel();
        DropFetched();
    }

    public void DropLateUpdates() => DropFetched();

    public void Dispose() => DropFetched();

    private void DropFetched() => Interlocked.Exchange(ref _fetched, null)?.Dispose();

    /// <summary>Replaces the live model with the copy. This step's pull is dropped, because no peer had a model as good.</summary>
    private UpdateResult TakeCopiedModel()
    {
        DropFetched();
        _live.Sync();
        return _results.Take(StepResults.Nothing());
    }

    /// <summary>Averages the models. The clock becomes <c>c_i ← a·c_j + (1−a)·c_i</c>, where c_j is that of the peer's model.</summary>
    private UpdateResult Mix(IncomingPayload model, in ModelInfo theirs, double loss)
    {
        UpdateResult result = _results.Of(theirs, factor: 0, _response.AskedAt, model.Length);
        if (_factor.Compute(theirs, result.Age, loss, out double a) is { } unusable)
            return _results.Rejection(theirs, $"the parameters of {result.Peer} are not averaged: {unusable}");

        ModelInfo own = _replica.Ledgers.Info;
        ExchangeAction action = _comparison.Decide(own.Version, _replica.Ledgers.LiveLedger(_own), theirs, _client.Ledger);
        ExchangePlan plan = action == ExchangeAction.Average ? new(ExchangeAction.Mix) { Factor = a } : new(action);
        _replica.Ledgers.Pulled(plan, theirs, _client.Ledger);
        _decisions.Met(plan.Action, own, theirs, DiscardedSteps.Of(_own, _client.Ledger));
        _live.Mix(model, model.Range, plan.Factor);
        return result with { Factor = plan.Factor };
    }
}
