using Dpwa.Gossip;
using Dpwa.Membership;
using Dpwa.Model;
using Dpwa.Policies;
using Dpwa.Replicas;
using Dpwa.Reporting;
using Dpwa.Rpc;
using Dpwa.Run;
using Dpwa.StateTransfer;

namespace Dpwa.Runtime;

/// <summary>Wires the parts of a worker that need the layout of its model. It decides nothing.</summary>
internal sealed class ModelParts
{
    private readonly RpcEndpoint _endpoint;
    private readonly Heartbeats _heartbeats;
    private readonly ReplicaClock _clock;
    private readonly ModelComparison _comparison;
    private readonly ModelTransfer _transfer;

    public ModelParts(
        RpcEndpoint endpoint, Heartbeats heartbeats, ReplicaClock clock, SnapshotStore store, bool isRejoining, Action exchangeEnded)
    {
        (_endpoint, _heartbeats, _clock) = (endpoint, heartbeats, clock);
        Policies = new(endpoint.Options, store.Layout);
        Replica = new(store, clock, Policies, () => endpoint.Now);
        (Results, Decisions) = (new(endpoint), new(endpoint, clock, Policies) { IsRejoining = isRejoining });
        _comparison = new(endpoint, heartbeats, clock, Policies);
        _transfer = new(endpoint, heartbeats, Replica, clock, Policies, _comparison);
        var scales = new ScaleAgreement(store.Layout);
        (Server, Takeover) = (new(endpoint, Replica, clock, scales.UsualDistance), new(endpoint, _transfer, clock, Decisions, Results));
        Method = endpoint.Options.Exchange switch
        {
            ExchangeKind.Swap => new AdPsgd(endpoint, Replica, clock, Policies, _comparison, Takeover, scales, Decisions, Results),
            ExchangeKind.PushSum => new PushSum(endpoint, Replica, clock, Decisions, Results),
            _ => new Pull(endpoint, Replica, clock, _comparison, Decisions, Results),
        };
        Exchange = new(endpoint, Method, clock, Policies, Results, exchangeEnded);
    }

    public WorkerPolicies Policies { get; }

    public Replica Replica { get; }

    public StepResults Results { get; }

    public DecisionLog Decisions { get; }

    public SnapshotServer Server { get; }

    public BackgroundTransfer Takeover { get; }

    public IExchange Method { get; }

    public StepExchange Exchange { get; }

    /// <summary>The end of the current run; null while this worker trains.</summary>
    public RunEnd? End { get; set; }

    public LateJoin NewLateJoin(AddressGossip? addresses) => new(_endpoint, addresses, _transfer, _clock, Decisions);

    /// <summary>Creates the end of a run.</summary>
    /// <param name="mayRound">Whether models may be sent as differences on slow links, which rounds the mean.</param>
    public RunEnd NewEnd(bool mayRound) => new(
        _endpoint,
        _heartbeats,
        Replica,
        Method,
        () => Exchange.IsUnderWay || Method.IsAnswering || Takeover.IsActive,
        new(_endpoint, _heartbeats, Replica, _transfer, _comparison, Decisions, mayRound),
        new(_endpoint, _heartbeats, Replica, _transfer, _comparison, Server));
}
