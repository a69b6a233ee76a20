using Dpwa.Data;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Protocol;
using Dpwa.Replicas;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>A worker: an endpoint with a replica. It exchanges with one peer in each step, and answers the others at any time.</summary>
internal sealed class Worker : RpcEndpoint
{
    private readonly RequestHandler _handler;
    private readonly TrainingNumber _number;

    public Worker(DpwaNode self, DpwaOptions options, Membership members, Random random, ulong incarnation, IHost host, WorkerLog log)
        : base(self, options, members, random, incarnation, host, log)
    {
        (Clock, Weight) = (new(incarnation), 1.0 / Math.Max(1, members.Nodes.Length));
        (_handler, Exchange, Results, Decisions, Frozen, End) = (new(this), new(this), new(this), new(this), new(this), new(this));
        Discovery = options.Members?.Gossip is null ? null : new(this);
        (_number, SlowAskers, Claims) = (new(this), new(this), new(this));
    }

    public ReplicaClock Clock { get; }

    public StepExchange Exchange { get; }

    public StepResults Results { get; }

    public DecisionLog Decisions { get; }

    public FrozenSnapshots Frozen { get; }

    public TrainingEnd End { get; }

    /// <summary>Learns the addresses of the peers from each other; null if the options provide them in another way.</summary>
    public Discovery? Discovery { get; }

    public SlowAskers SlowAskers { get; }

    public ClockClaims Claims { get; }

    /// <summary>This worker's share of the data. The simulator of large clusters has none.</summary>
    public DataShard Shard { get; set; }

    /// <summary>The policies; null until the model is known.</summary>
    public WorkerPolicies? Policies { get; private set; }

    /// <summary>The shared state; null until the model is known.</summary>
    public Replica? Replica { get; private set; }

    /// <summary>The method of exchanging; null until the model is known.</summary>
    public IExchange? Method { get; private set; }

    /// <summary>This worker's final merge; null before the first.</summary>
    public FinalMerge? Merge { get; set; }

    /// <summary>Returns the body of the answer to a status request.</summary>
    public Func<MessageHeader, byte[]> Status { get; init; } = static _ => [];

    /// <summary>Called when something has ended for which the trainer may be waiting.</summary>
    public Action? Changed { get; set; }

    /// <summary>The state that peers get; null before the first.</summary>
    public Snapshot? Newest => Replica?.Newest;

    /// <summary>The present version of the model.</summary>
    public ModelVersion Version
    {
        get
        {
            lock (Gate)
                return Clock.Version;
        }
    }

    /// <summary>The number of steps that have started.</summary>
    public long Round => Clock.Round;

    /// <inheritdoc/>
    public override Lineage Lineage => Clock.Version.Lineage;

    /// <summary>The weight of this worker's state in a push-sum. All workers start with 1/N.</summary>
    public double Weight { get; set; }

    /// <summary>Whether this worker is in its final merge, or has finished it, and so begins no exchanges.</summary>
    public bool IsFinal { get; set; }

    /// <summary>Whether it accepts no exchanges either, because no peer trains any more.</summary>
    public bool HasStoppedExchanging => IsFinal && !Merge!.IsRelaying;

    /// <inheritdoc/>
    public override bool AvoidsConnecting => base.AvoidsConnecting || IsFinal;

    public bool HasTrained { get; set; }

    /// <summary>Sets the layout of the model, once, and the memory for its snapshots if other processes should read them.</summary>
    public void Bind(ParameterLayout layout, ISnapshotMemory? memory)
    {
        var policies = new WorkerPolicies(Options, layout);
        var replica = new Replica(new SnapshotStore(layout, memory), Clock, policies, Gate, () => Now);
        lock (Gate)
        {
            (Layout, Policies, Replica) = (layout, policies, replica);
            Method = Options.Exchange switch
            {
                ExchangeKind.Swap => new AdPsgd(this, replica, policies),
                ExchangeKind.PushSum => new PushSum(this, replica),
                _ => new Pull(this),
            };
        }
    }

    /// <summary>Returns the state that peers get, with a lease; null if there is none.</summary>
    public Snapshot? LeaseNewest()
    {
        lock (Gate)
            return Newest?.Lease();
    }

    /// <inheritdoc/>
    public override IncomingPayload? TryRent(ModelRange range) => Replica?.TryRent(range);

    /// <summary>Returns the facts for the outlier filter about a model that includes those of some peers.</summary>
    public Encounter EncounterWith(in MessageHeader theirs, params ReadOnlySpan<ulong> peers)
    {
        lock (Gate)
        {
            // A worker meets each peer once in so many steps, and others bring their models together meanwhile.
            double clock = Clock.Version.Clock, apart = Math.Abs(theirs.Clock - clock);
            foreach (ulong peer in peers)
                apart = Math.Max(apart, (Round - (Peers.Record(peer)?.MetInRound ?? Round)) / Math.Max(1.0, Peers.Count));
            return new(theirs.Sender, apart, theirs.Clock / Math.Max(1, clock), Policies!.Jumps.HasJumped)
            {
                PeerHasJumped = theirs.HasJumped,
            };
        }
    }

    /// <summary>Shuts down, and ends what is still under way.</summary>
    public void Close()
    {
        if (!TryClose())
            Connections.AbortBusy();
        Merge?.Leave();
        Changed?.Invoke();
    }

    /// <inheritdoc/>
    public override ValueTask AnswerAsync(Link link) => _handler.AnswerAsync(link);

    /// <inheritdoc/>
    public override MessageHeader Message(MessageType type, ulong to)
    {
        lock (Gate)
            return End.AddTo(base.Message(type, to)) with { Version = Clock.Version, Round = (ulong)Round, Share = ShareNumber };
    }

    /// <inheritdoc/>
    public override void EndReceived(in MessageHeader message) => End.Heard(message);

    /// <inheritdoc/>
    protected override void LineageReceived(in MessageHeader message) => _number.Heard(message);

    /// <summary>Creates a message about a snapshot.</summary>
    public MessageHeader Message(MessageType type, ulong to, Snapshot about) => Message(type, to) with
    {
        Version = about.Version,
        Sequence = about.Sequence,
        AgeMicroseconds = (ulong)Math.Max(0, (Now - about.PublishedAt).TotalMicroseconds),
        Loss = about.Loss,
        Round = about.Round,
    };

    private ushort ShareNumber => Shard.Workers is > 1 and <= ushort.MaxValue ? (ushort)(Shard.Worker + 1) : default;
}
