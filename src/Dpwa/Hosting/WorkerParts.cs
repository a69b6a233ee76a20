using Dpwa.Discovery;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Methods;
using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Relays;
using Dpwa.Replication;
using Dpwa.Training;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Streams;

namespace Dpwa.Hosting;

/// <summary>
/// Wires the parts of a worker, on sockets and in the simulator. Each part gets what it needs, and none gets this object.
/// </summary>
internal sealed class WorkerParts
{
    private readonly RequestHandler _handler;

    /// <summary>Creates the parts. The caller then lets the endpoint accept connections, and calls <see cref="Begin"/>.</summary>
    public WorkerParts(RpcEndpoint endpoint, WorkerStart start, IWaiter waiter)
    {
        Endpoint = endpoint;
        Start = start;
        Waiter = waiter;
        bool hasRank = start.Shard.WorldSize > 1 || endpoint.IsAlone;
        Ledgers = new(Ledger.CounterOf(hasRank ? start.Shard.Rank : null, endpoint.Id));
        Heartbeats = new(
            endpoint, start.Shard.Rank, start.RunNumber, start.IsReturning, start.Host,
            isStarting: peer => start.Launcher?.HasMark(peer, WorkerMark.Preparing) is true);
        Heartbeats.Lifetime.Backdate(start.Uptime);
        Addresses = endpoint.Options.Discovery?.Gossip is null ? null : new(endpoint, transport: endpoint);
        Sessions = new(endpoint, Heartbeats, Ledgers, start.Store);
        Tasks = new(endpoint, waiter);
        Loop = new(endpoint, Heartbeats, Ledgers, start.Shard) { Processors = start.Processors };
        Handover = new(endpoint, transport: endpoint, Heartbeats, Ledgers)
        {
            LatestTraining = start.Memory?.LatestBeforeRestart ?? 0,
            ProgramSteps = () => Loop.Plan.ProgramSteps,
        };
        Rejections = new(endpoint, transport: endpoint, Heartbeats, Ledgers);
        Keys = new(endpoint, Heartbeats);
        if (endpoint.Options.HasToken)
        {
            Relays = new(endpoint, Addresses!, Heartbeats, () => Model?.Supply.Offer ?? default);
            endpoint.Dialer.Relays = Relays;
        }

        if (start.TrialFolder is { } folder)
        {
            Trial = new TrialWorker(endpoint, Loop, () => Model!, folder);
            Sessions.Role.IsDeclined = true;
            endpoint.Dialer.OnlyRoute = TrialWorker.RefuseConnection;
        }

        _handler = new(endpoint, Heartbeats, Ledgers, Addresses, Rejections, Sessions);
        endpoint.Owner = _handler;
        endpoint.Dialer.ThroughPeerRelay = _handler.PeerRelay.TryConnectAsync;
    }

    public RpcEndpoint Endpoint { get; }

    public WorkerStart Start { get; }

    /// <summary>Lets the training thread wait for the other parts.</summary>
    public IWaiter Waiter { get; }

    public ReplicaLedgers Ledgers { get; }

    public Heartbeats Heartbeats { get; }

    /// <summary>Discovers the addresses of peers by gossip, or null if the options use another discovery method.</summary>
    public AddressGossip? Addresses { get; }

    /// <summary>The addresses of the token; null without one.</summary>
    public RendezvousSessions? Relays { get; }

    public SessionSequence Sessions { get; }

    public TrainerTasks Tasks { get; }

    public Handover Handover { get; }

    /// <summary>The watch of the current session.</summary>
    public EndWatch Watch => Sessions.Current.Watch;

    public RejectionWatch Rejections { get; }

    public KeyCheck Keys { get; }

    public TrainingLoop Loop { get; }

    /// <summary>null unless <c>dpwa run --estimate</c> has started this worker.</summary>
    public TrialWorker? Trial { get; }

    /// <summary>The parts that need the layout of the model; null until it is known.</summary>
    public BoundParts? Model { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>The layout of the model; null until it is known.</summary>
    public ParameterLayout? Layout => Model?.Parts.Replica.Layout;

    /// <inheritdoc cref="RequestHandler.Status"/>
    public Func<StatusRequest, byte[]>? Status { get => _handler.Status; set => _handler.Status = value; }

    /// <summary>Starts to send heartbeats, and to call the addresses of the token.</summary>
    public void Begin()
    {
        Heartbeats.Sender.StartIfSmall();
        Relays?.Start();
        Start.Launcher?.Mark(Endpoint.Name, WorkerMark.Joined);
        Start.Launcher?.Unmark(Endpoint.Name, WorkerMark.Preparing);
        Start.Launcher?.Unmark(Endpoint.Name, WorkerMark.Ended);
        Start.Launcher?.Unmark(Endpoint.Name, WorkerMark.Saves);
        Endpoint.Options.HeldRank?.Report(null);
    }

    /// <summary>Sets the live model, once, and the memory for its snapshots if other processes should read them.</summary>
    public BoundParts Bind(IParameterSet model, ISlotMemory? memory)
    {
        Endpoint.PayloadBytes = model.Layout.PayloadLength;
        Heartbeats.OwnHeader.Fingerprint = model.Layout.Fingerprint;

        var parts = new MethodParts(Endpoint, transport: Endpoint, Heartbeats, Ledgers, model, memory, Start.IsRejoining)
        {
            Handover = Handover,
            Scaling = () => Loop.Scaling,
            ExchangeEnded = Waiter.Changed,
            CreateStreams = CreateStreams,
        };
        var modelParts = new BoundParts(parts, Sessions);
        Model = modelParts;
        _handler.Model = new ServedModel(model.Layout, modelParts.Method, parts.Server, modelParts.Supply);
        return modelParts;
    }

    /// <summary>The simulator's bare workers have no program, and so no use for these.</summary>
    public JoinRefusals CreateRefusals() =>
        new(Endpoint, Heartbeats, Ledgers, Sessions, Handover, Rejections, Keys) { Start = Start, Relays = Relays, Explain = Explain };

    /// <summary>Returns true if a relay is known to keep a model of this run; otherwise, false.</summary>
    public bool RelayHasModel() =>
        Relays?.Saved is { Run: > 0 }
        || Endpoint.Options.HeldRank is { RelayHasModel: true }
        || Start.Launcher?.HasMark(Endpoint.Name, WorkerMark.RelayHasModel) is true;

    /// <summary>Returns true if a worker runs on this machine, and must reach its run before it trains; otherwise, false.</summary>
    public bool ExpectsContact(string worker) =>
        (worker == Endpoint.Name && Endpoint.Options.HeldRank is { ExpectsContact: true })
        || Start.Launcher?.HasMark(worker, WorkerMark.ExpectsContact) is true;

    /// <summary>Records that this worker has reached its run.</summary>
    public void NoteContact()
    {
        Endpoint.Options.HeldRank?.ExpectsContact = false;
        Start.Launcher?.Unmark(Endpoint.Name, WorkerMark.ExpectsContact);
    }

    /// <summary>Shuts down, and ends what is still in progress.</summary>
    public void Close()
    {
        Model?.Method.Close();
        if (!Endpoint.TryClose(Heartbeats.Close()))
            Endpoint.Connections.AbortBusy();
        Heartbeats.Sender.Wake();
        Waiter.Changed();
    }

    private Failure Explain(PeerRecord peer, Failure reason)
    {
        Task<Failure> details = Tasks.Run(() => Model!.Parts.Contacts.ExplainAsync(peer, reason).AsTask(), fallback: reason);
        bool hasDetails = Waiter.Block(() => details.IsCompleted, Endpoint.Options.Timeout).AsTask().Result;
        return hasDetails ? details.Result : reason;
    }

    /// <summary>Only sparse gossip sends nothing but broadcasts, so only it can do without a circuit to each peer behind a relay.</summary>
    private StreamMesh CreateStreams(StreamOwner owner)
    {
        bool usesRelay = Relays is not null && owner.Method == GossipMethods.Sparse;
        return new StreamMesh(Endpoint, owner, usesRelay ? new RelayedPeers(Endpoint, new HeaderCheck(Heartbeats)) : null);
    }
}
