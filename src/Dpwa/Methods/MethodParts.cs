using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Transport;

namespace Dpwa.Methods;

/// <summary>Wires the parts of a worker that every method builds on. It decides nothing.</summary>
internal sealed class MethodParts
{
    public MethodParts(
        WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaHistory history, IParameterSet model,
        ISlotMemory? memory, bool isRejoining)
    {
        Context = context;
        Heartbeats = heartbeats;
        History = history;
        Policies = new(context.Options, model.Layout);
        Transport = transport;
        Replica = new(new(model.Layout, memory), history, Policies, () => context.Now);
        Results = new(context);
        Decisions = new(context, () => history.Step, Policies) { IsRejoining = isRejoining };
        Live = new(context, Replica, Policies, model);
        Steps = new(context, history, Policies);
        Contacts = new(context, transport, heartbeats, model.Layout, history, Results);
        Comparison = new(context, heartbeats, history, Policies);
        Hashes = new(history);
        Transfer = new(context, transport, heartbeats, Replica, history, Comparison, Hashes);
        Server = new(context, Replica, history, Hashes);
    }

    public WorkerContext Context { get; }

    public ITransport Transport { get; }

    /// <summary>Creates the streams of a one-way method, for one run.</summary>
    public required Func<StreamOwner, IStreams> CreateStreams { get; init; }

    public Heartbeats Heartbeats { get; }

    public ReplicaHistory History { get; }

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

    public required RunEntry Entry { get; init; }

    /// <summary>Returns <see cref="OptimizerScale.Beta1Phase"/>.</summary>
    public Func<double>? Beta1Phase { get; init; }

    /// <summary>Wakes the training thread if it waits for an exchange.</summary>
    public required Action ExchangeEnded { get; init; }
}
