using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.StateTransfer;
using Dpwa.Training;
using Dpwa.Transport;

namespace Dpwa.Methods;

/// <summary>Wires the parts of a worker that every method builds on. It decides nothing.</summary>
internal sealed class MethodParts
{
    public MethodParts(
        WorkerContext context, ITransport transport, Heartbeats heartbeats, ReplicaLedgers ledgers, IParameterSet model,
        ISlotMemory? memory, bool isRejoining)
    {
        Context = context;
        Heartbeats = heartbeats;
        Ledgers = ledgers;
        Policies = new(context.Options, model.Layout);
        Transport = transport;
        Replica = new(new(model.Layout, memory), ledgers, Policies, () => context.Now);
        Results = new(context);
        Decisions = new(context, () => ledgers.Step, Policies) { IsRejoining = isRejoining };
        Live = new(context, Replica, Policies, model);
        Steps = new(context, ledgers, Policies);
        Contacts = new(context, transport, heartbeats, model.Layout, ledgers, Results);
        Comparison = new(context, heartbeats, ledgers, Policies);
        Hashes = new(ledgers);
        Transfer = new(context, transport, heartbeats, Replica, ledgers, Comparison, Hashes);
        Server = new(context, Replica, ledgers, Hashes);
    }

    public WorkerContext Context { get; }

    public ITransport Transport { get; }

    /// <summary>Creates the streams of a one-way method, for one run.</summary>
    public required Func<StreamOwner, IStreams> CreateStreams { get; init; }

    public Heartbeats Heartbeats { get; }

    public ReplicaLedgers Ledgers { get; }

    public WorkerPolicies Policies { get; }

    public Replica Replica { get; }

    public StepResults Results { get; }

    public DecisionLog Decisions { get; }

    public LiveModel Live { get; }

    public LocalSteps Steps { get; }

    public PeerContacts Contacts { get; }

    public PeerComparison Comparison { get; }

    public PieceHashes Hashes { get; }

    public SnapshotDownload Transfer { get; }

    public SnapshotServer Server { get; }

    public required Handover Handover { get; init; }

    /// <summary>Returns the changes to the recipe of the current training, with which sparse gossip's settings go together.</summary>
    public required Func<RecipeScaling> Scaling { get; init; }

    /// <summary>Wakes the training thread if it waits for an exchange.</summary>
    public required Action ExchangeEnded { get; init; }
}
