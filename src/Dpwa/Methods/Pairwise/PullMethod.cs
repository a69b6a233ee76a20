using Dpwa.Model;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;

namespace Dpwa.Methods.Pairwise;

/// <summary>The training thread's side of <see cref="Pull"/>: it publishes a copy of the model, and waits for a peer's.</summary>
internal sealed class PullMethod : IMethod
{
    private readonly MethodParts _parts;
    private readonly Pull _pull;
    private readonly MixingFactor _factor;
    private readonly Func<bool> _hasExchanged;

    public PullMethod(MethodParts parts)
    {
        (_parts, _factor) = (parts, new(parts.Endpoint, parts.Clock));
        _pull = new(parts.Endpoint, parts.Replica, parts.Clock, parts.Comparison, parts.Decisions, parts.Results);
        Exchange = new(parts.Endpoint, _pull, parts.Contacts, parts.ExchangeEnded);
        _hasExchanged = () => !Exchange.IsUnderWay;

        // Each peer gets the snapshot of the step in which it asks.
        parts.Server.MaxVersions = int.MaxValue;
    }

    public StepExchange Exchange { get; }

    public bool SendReadsModel => _parts.Steps.ExchangesNext;

    public bool WaitReadsModel => true;

    public bool IsExchanging => Exchange.IsUnderWay;

    public void BeginStep(double loss)
    {
        bool isUsable = _factor.ProblemOf(loss) is null, publishes = _parts.Steps.ExchangesNext, exchanges = _parts.Steps.Begin();

        // Without a valid loss, send the largest one, so that peers give these parameters almost no weight.
        if (publishes)
            _parts.Live.PublishCopy(isUsable ? loss : _parts.Replica.Newest?.Loss ?? double.MaxValue);
        if (exchanges && isUsable)
            Exchange.Begin();
    }

    public async ValueTask<UpdateResult?> EndStepAsync(double loss, WaitUntil wait, TimeSpan limit, bool hasModel)
    {
        if (!await wait(_hasExchanged, limit).ConfigureAwait(false))
            return null;
        if (_factor.ProblemOf(loss) is { } problem)
            return StepResults.Nothing(UpdateOutcome.Skipped, problem);
        if (_pull.IsFree)
            return _parts.Results.Take(isUnderWay: false);
        UpdateResult result = _pull.Take(loss, out IncomingPayload? theirs);
        if (theirs is not null)
            _parts.Live.Mix(theirs, result.Factor);
        return result;
    }

    public Task<BootstrapResult> JoinAsync(TimeSpan timeout, bool isOptional) => _parts.NewLateJoin().RunAsync(timeout, isOptional);

    public void TakeJoinedModel() => _parts.Live.Sync();

    /// <summary>Does nothing, because each step publishes the model as it is.</summary>
    public void WeightsLoaded()
    {
    }

    public LastModel? TryFinish()
    {
        SyncResult result = _parts.Live.PublishCopy(_parts.Live.Loss);
        return !result.IsFinite ? LastModel.NotFinite : result.IsPublished ? LastModel.Frozen : null;
    }

    /// <summary>Drops the parameters of a last pull, which the final model supersedes.</summary>
    public void Accept(bool accepts) => _pull.Discard();

    /// <summary>Refuses, because a pull uses a fetch request instead, which every worker serves.</summary>
    public ValueTask AnswerAsync(Link link) => link.RefuseAsync(RefusalReason.Unsupported);

    public WorkerDecisions Describe(WorkerDecisions decisions) => decisions with { Method = GossipMethods.Pull };

    public void Dispose() => _pull.Discard();
}
