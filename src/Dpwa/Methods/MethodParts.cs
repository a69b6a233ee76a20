using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Membership;
using Dpwa.Run.Policies;
using Dpwa.Run.Progress;
using Dpwa.Run.Replicas;
using Dpwa.Run.StateTransfer;
using Dpwa.Transport.Rpc;

namespace Dpwa.Methods;

/// <summary>Wires the parts of a worker that every method builds on. It decides nothing.</summary>
internal sealed class MethodParts
{
    public MethodParts(
        RpcEndpoint endpoint, Heartbeats heartbeats, ReplicaClock clock, IParameterSet model, ISlotMemory? memory, bool isRejoining)
    {
        (Endpoint, Heartbeats, Clock, Policies) = (endpoint, heartbeats, clock, new(endpoint.Options, model.Layout));
        Replica = new(new(model.Layout, memory), clock, Policies, () => endpoint.Now);
        (Results, Decisions) = (new(endpoint), new(endpoint, () => clock.Round, Policies) { IsRejoining = isRejoining });
        Live = new(endpoint, Replica, Policies, model);
        (Steps, Contacts) = (new(endpoint, clock, Policies), new(endpoint, model.Layout, clock, Results));
        Comparison = new(endpoint, heartbeats, clock, Policies);
        Hashes = new(clock);
        Transfer = new(endpoint, heartbeats, Replica, clock, Comparison, Hashes);
        Server = new(endpoint, Replica, clock, Hashes);
        Schedules = new(endpoint);
    }

    public RpcEndpoint Endpoint { get; }

    public Heartbeats Heartbeats { get; }

    public ReplicaClock Clock { get; }

    public WorkerPolicies Policies { get; }

    public Replica Replica { get; }

    public StepResults Results { get; }

    public DecisionLog Decisions { get; }

    public LiveModel Live { get; }

    public LocalSteps Steps { get; }

    public PeerContacts Contacts { get; }

    public ModelComparison Comparison { get; }

    public PieceHashes Hashes { get; }

    public ModelTransfer Transfer { get; }

    public SnapshotServer Server { get; }

    public ScheduleTransfer Schedules { get; }

    /// <summary>Discovers the addresses of peers by gossip, or null if the options use another discovery method.</summary>
    public required AddressGossip? Addresses { get; init; }

    /// <inheritdoc cref="LateJoin.Saver"/>
    public string? LastSaver { get; set; }

    /// <summary>Wakes the training thread if it waits for an exchange.</summary>
    public required Action ExchangeEnded { get; init; }

    /// <summary>Creates a late join that copies a model with a function, or as an immutable snapshot.</summary>
    public LateJoin NewLateJoin(CopyModel? copy = null, Func<ModelInfo, bool>? catchesUpWith = null) =>
        new(Endpoint, Heartbeats, Addresses, Clock, Decisions, Schedules, copy ?? Transfer.CopyAsync)
        {
            Saver = LastSaver,
            CatchesUpWith = catchesUpWith ?? (static _ => false),
        };
}
