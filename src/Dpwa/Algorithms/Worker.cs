using Dpwa.Averaging;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>
/// A worker: it exchanges with one peer in each step, and answers the others at any time. This is what all of its conversations share: its
/// identity, its newest state and its peers.
/// </summary>
internal sealed class Worker : RpcEndpoint
{
    private readonly RequestHandler _handler;
    private ulong _lastSequence;

    public Worker(DpwaNode self, DpwaOptions options, Membership members, Random random, ulong incarnation, IHost host, WorkerLog log)
        : base(self, options, members, random, incarnation, host, log)
    {
        Weight = 1.0 / Math.Max(1, members.Nodes.Length);
        (_handler, Exchange, Results) = (new(this), new(this), new(this));
    }

    /// <summary>Held while the next <see cref="State"/> is written. Take it before <see cref="RpcEndpoint.Gate"/>.</summary>
    public Lock Writer { get; } = new();

    public StepExchange Exchange { get; }

    public StepResults Results { get; }

    /// <summary>How long steps and exchanges take.</summary>
    public Pace Pace { get; } = new();

    /// <summary>The parameters that peers get; null until the model is known.</summary>
    public Replica? State { get; private set; }

    /// <summary>The method of exchanging; null until the model is known.</summary>
    public IExchange? Method { get; private set; }

    /// <summary>This worker's final merge; null before the first.</summary>
    public FinalMerge? Merge { get; set; }

    /// <summary>Returns the body of the answer to a status question.</summary>
    public Func<MessageHeader, byte[]> Status { get; init; } = static _ => [];

    /// <summary>Called when something has ended for which the trainer may be waiting.</summary>
    public Action? Changed { get; set; }

    /// <summary>The state that peers get; null before the first.</summary>
    public Snapshot? Newest => State?.Newest;

    /// <summary>The clock: it increases by 1 with each step, and is averaged like the model.</summary>
    public double Clock { get; set; }

    /// <summary>The number of steps that have started.</summary>
    public long Round { get; set; }

    /// <summary>The weight of this worker's state in a push-sum. All workers start with 1/N.</summary>
    public double Weight { get; set; }

    /// <summary>Whether what exchanges bring points the same way, step after step (<see cref="Averaging.NonIidDetector"/>).</summary>
    public bool HasDrift { get; set; }

    /// <summary>Whether this worker is in its final merge, or has finished it, and so neither begins nor accepts exchanges.</summary>
    public bool IsFinal { get; set; }

    public bool HasTrained { get; set; }

    /// <summary>Called with each snapshot that peers get, for tests.</summary>
    public Action<Snapshot>? Published { get; set; }

    /// <summary>Sets the model, once.</summary>
    public void Bind(ParameterLayout layout, Replica state)
    {
        (Layout, State, Pace.ModelBytes) = (layout, state, layout.PayloadLength);
        IExchange method = Options.Exchange switch
        {
            ExchangeKind.Swap => new AdPsgd(this, state),
            ExchangeKind.PushSum => new PushSum(this, state),
            _ => new Pull(this),
        };
        lock (Gate)
            Method = method;
    }

    /// <summary>Makes a snapshot the one that peers get. The caller holds <see cref="RpcEndpoint.Gate"/>.</summary>
    public void Publish(Snapshot next, double loss)
    {
        (next.Sequence, next.Clock, next.Loss, next.Round) = (++_lastSequence, Clock, loss, (ulong)Round);
        (next.Lineage, next.PublishedAt) = (Lineage, Now);
        State!.Publish(next);
        Published?.Invoke(next);
    }

    /// <summary>
    /// Returns 1 if this worker should take over the model of a peer that has trained more, 0 if the peer should take over this
    /// worker's, and ½ if they should average.
    /// </summary>
    public double FactorFor(Snapshot own, in MessageHeader theirs) => TakeoverFactor(own.Version(Incarnation), theirs) ?? 0.5;

    /// <summary>
    /// Notes that this worker averages its live model with a peer's. Returns 1 or 0 if one of them should take over the other's model
    /// instead (see <see cref="FactorFor"/>), and null if not.
    /// </summary>
    public double? Meet(in MessageHeader theirs)
    {
        var own = new ModelVersion(Lineage, Clock, Incarnation);
        double? factor = TakeoverFactor(own, theirs);
        Lineage = own.After(theirs.Version, factor);
        return factor;
    }

    private double? TakeoverFactor(ModelVersion own, in MessageHeader theirs) =>
        Options.Bootstrap == BootstrapSource.None ? null : own.FactorFor(theirs.Version, age: Options.ExchangeEvery - 1);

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
    public override MessageHeader Message(MessageType type, ulong to) =>
        base.Message(type, to) with { HasDrift = HasDrift, Lineage = Lineage, Clock = Clock, Round = (ulong)Round };

    /// <summary>Creates a message about a snapshot.</summary>
    public MessageHeader Message(MessageType type, ulong to, Snapshot about) => Message(type, to) with
    {
        Lineage = about.Lineage,
        Sequence = about.Sequence,
        AgeMicroseconds = (ulong)Math.Max(0, (Now - about.PublishedAt).TotalMicroseconds),
        Clock = about.Clock,
        Loss = about.Loss,
        Round = about.Round,
    };
}
