using Dpwa.Averaging;
using Dpwa.Exchange.Peers;
using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Protocol;

namespace Dpwa.Exchange;

/// <summary>
/// A worker: it exchanges with one peer in each step, and answers the others at any time. This is what all of its conversations share: its
/// identity, its newest state and its peers.
/// </summary>
internal sealed class Worker
{
    private readonly long _start;
    private TimeSpan? _toldOfTwin;
    private ulong _lastRequest;
    private ulong _lastSequence;

    public Worker(DpwaNode self, DpwaOptions options, Membership members, Random random, ulong incarnation, IHost host, WorkerLog log)
    {
        (Name, Id, Cluster, Incarnation) = (self.Name, MessageHeader.IdOf(self.Name), MessageHeader.IdOf(options.Cluster), incarnation);
        (Options, Random, Host, Log) = (options, random, host, log);
        _start = host.Time.GetTimestamp();
        Weight = 1.0 / Math.Max(1, members.Nodes.Length);

        // Whoever has no incarnation is no worker, but may have the certificate of one.
        Peers = new(members, incarnation == 0 ? 0 : Id, random);
        (Connections, Questions, Exchange, Results) = (new(this), new(this), new(this), new(this));
    }

    /// <summary>
    /// Protects what follows, and what the conversations share. It is held for moments, never while data is sent, received or
    /// averaged.
    /// </summary>
    public Lock Gate { get; } = new();

    /// <summary>Held while the next <see cref="State"/> is written. Take it before <see cref="Gate"/>.</summary>
    public Lock Writer { get; } = new();

    /// <summary>
    /// Held by the trainer's thread while it begins an exchange, until the question has been sent.
    /// </summary>
    public Lock Beginning { get; } = new();

    public string Name { get; }

    public ulong Id { get; }

    public ulong Cluster { get; }

    public ulong Incarnation { get; }

    public DpwaOptions Options { get; }

    public IHost Host { get; }

    public Random Random { get; }

    /// <summary>The log. Write to it without a lock, because the user's logger may be slow.</summary>
    public WorkerLog Log { get; }

    public PeerTable Peers { get; }

    public Connections Connections { get; }

    public Questions Questions { get; }

    public StepExchange Exchange { get; }

    public StepResults Results { get; }

    /// <summary>How long steps and exchanges take.</summary>
    public Pace Pace { get; } = new();

    /// <summary>The time since the start of the worker.</summary>
    public TimeSpan Now => Host.Time.GetElapsedTime(_start);

    /// <summary>The layout of the model; null until it is known.</summary>
    public ParameterLayout? Layout { get; private set; }

    /// <summary>The memory of the snapshots if peers on this host may read it; otherwise, null.</summary>
    public ISharedMemory? Memory { get; set; }

    /// <summary>The maximum duration of an exchange with all peers that are tried. It depends on the size of the model.</summary>
    public TimeSpan Deadline => Options.DeadlineFor(Layout?.PayloadLength ?? 0);

    /// <summary>The parameters that peers get; null until the model is known.</summary>
    public SharedState? State { get; private set; }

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

    /// <summary>The training that this worker's model belongs to.</summary>
    public Training Training { get; set; }

    /// <summary>Whether what exchanges bring points the same way, step after step (<see cref="Averaging.Drift"/>).</summary>
    public bool HasDrift { get; set; }

    /// <summary>Whether this worker is in its final merge, or has finished it, and so neither begins nor accepts exchanges.</summary>
    public bool IsFinal { get; set; }

    /// <summary>Whether an address was silent, so that this worker opens connections before it needs them.</summary>
    public bool ConnectsAhead { get; set; }

    public bool IsClosing { get; set; }

    public bool HasTrained { get; set; }

    /// <summary>The bytes of models that this worker has sent.</summary>
    public long BytesSent { get; private set; }

    /// <summary>Called with each snapshot that peers get, for tests.</summary>
    public Action<Snapshot>? Published { get; set; }

    /// <summary>Sets the model, once.</summary>
    public void Bind(ParameterLayout layout, SharedState state)
    {
        (Layout, State, Pace.ModelBytes) = (layout, state, layout.PayloadLength);
        IExchange method = Options.Exchange switch
        {
            ExchangeKind.Swap => new GossipAveraging(this, state),
            ExchangeKind.PushSum => new PushSum(this, state),
            _ => new Pull(this),
        };
        lock (Gate)
            Method = method;
    }

    /// <summary>Makes a snapshot the one that peers get. The caller holds <see cref="Gate"/>.</summary>
    public void Publish(Snapshot next, double loss)
    {
        (next.Sequence, next.Clock, next.Loss, next.Round) = (++_lastSequence, Clock, loss, (ulong)Round);
        (next.Training, next.PublishedAt) = (Training, Now);
        State!.Publish(next);
        Published?.Invoke(next);
    }

    /// <summary>
    /// Returns 1 if this worker should take over the model of a peer that has trained more, 0 if the peer should take over this
    /// worker's, and ½ if they should average.
    /// </summary>
    public double FactorFor(Snapshot own, in MessageHeader theirs) => TakeoverFactor(own.Progress(Incarnation), theirs) ?? 0.5;

    /// <summary>
    /// Notes that this worker averages its live model with a peer's. Returns 1 or 0 if one of them should take over the other's model
    /// instead (see <see cref="FactorFor"/>), and null if not.
    /// </summary>
    public double? Meet(in MessageHeader theirs)
    {
        var own = new Progress(Training, Clock, Incarnation);
        double? factor = TakeoverFactor(own, theirs);
        Training = own.After(theirs.Progress, factor);
        return factor;
    }

    private double? TakeoverFactor(Progress own, in MessageHeader theirs) =>
        Options.Bootstrap == BootstrapSource.None ? null : own.FactorFor(theirs.Progress, age: Options.ExchangeEvery - 1);

    /// <summary>Creates a message of this worker.</summary>
    /// <param name="type">The type.</param>
    /// <param name="to">The id of the receiver.</param>
    /// <param name="about">The snapshot that the message is about; null for the present state.</param>
    public MessageHeader Message(MessageType type, ulong to, Snapshot? about = null) => new()
    {
        Type = type,
        Cluster = Cluster,
        Sender = Id,
        Receiver = to,
        HasTwin = HasTwin(to),
        HasDrift = HasDrift,
        Training = about?.Training ?? Training,
        Incarnation = Incarnation,
        Request = Interlocked.Increment(ref _lastRequest),
        Sequence = about?.Sequence ?? 0,
        AgeMicroseconds = about is null ? 0 : (ulong)Math.Max(0, (Now - about.PublishedAt).TotalMicroseconds),
        Clock = about?.Clock ?? Clock,
        Loss = about?.Loss ?? 0,
        Weight = 1,
        Round = about?.Round ?? (ulong)Round,
        Fingerprint = Layout?.Fingerprint ?? 0,
    };

    /// <summary>Notes that a model has been sent to a peer.</summary>
    public void Sent(PeerRecord? peer, long bytes)
    {
        lock (Gate)
        {
            BytesSent += bytes;
            peer?.BytesSent += bytes;
        }
    }

    /// <summary>
    /// Waits until the trainer's thread has sent its question. A thread that has the answer, or anything else that continues the
    /// worker's own work, calls this first: otherwise, the trainer's thread could have to carry out the exchange.
    /// </summary>
    public void LetTrainerLeave()
    {
        Beginning.Enter();
        Beginning.Exit();
    }

    /// <summary>Waits for a time.</summary>
    public async ValueTask PauseAsync(TimeSpan time)
    {
        var over = new TaskCompletionSource();
        using ITimer timer = Host.Time.CreateTimer(
            _ =>
            {
                LetTrainerLeave();
                over.TrySetResult();
            },
            null,
            time,
            Timeout.InfiniteTimeSpan);
        await over.Task.ConfigureAwait(false);
    }

    /// <summary>
    /// Notes a message: its sender is alive. If two processes use the sender's name or, as the sender says, this worker's, that is
    /// reported once. Returns the sender's record, if it is a peer.
    /// </summary>
    public PeerRecord? Heard(in MessageHeader message)
    {
        string? twin = null;
        PeerRecord? peer;
        lock (Gate)
        {
            // Tools may have the certificate of a worker, but no incarnation.
            peer = message.Incarnation == 0 ? null : Peers.Record(message.Sender);
            peer?.Heard(Now, message.Incarnation);
            peer?.Pace.Reached(message.Round, Now);
            if (message.HasTwin && message.Receiver == Id)
                (_toldOfTwin, twin) = (Now, Name);
            else if (peer?.Troubles.HasTwin(Now) is true)
                twin = NameOf(message.Sender);
        }

        if (twin is not null)
            Log.Once("twin", twin)?.TwoProcesses(twin);
        return peer;
    }

    /// <summary>Returns the names that two processes use at the same time, as far as this worker knows.</summary>
    public IEnumerable<string> Twins() => Now < _toldOfTwin + PeerTroubles.TwinMemory ? Peers.Twins(Now).Append(Name) : Peers.Twins(Now);

    private bool HasTwin(ulong peer)
    {
        lock (Gate)
            return Peers.HasTwin(peer, Now);
    }

    /// <summary>Counts and logs that perhaps only the peer has applied an exchange.</summary>
    public void OneSided(ulong peer, string why)
    {
        DpwaMeter.OneSidedSwap(Name);
        Log.OneSidedSwap(NameOf(peer), why);
    }

    /// <summary>Logs an exception that nobody expects, and returns it as a failure.</summary>
    public Failure Unexpected(Exception error)
    {
        Log.InternalError(error);
        return new(FailureKind.Closed, $"an internal error ended the exchange: {error.Message}");
    }

    /// <summary>Returns the record of a peer, or null if it is none.</summary>
    public PeerRecord? Record(ulong peer)
    {
        lock (Gate)
            return Peers.Record(peer);
    }

    /// <summary>Returns the ids of all peers.</summary>
    public ulong[] PeerIds()
    {
        lock (Gate)
            return [.. Peers.Ids];
    }

    /// <summary>Returns a peer's name and address, for messages.</summary>
    public string Describe(ulong peer) => Peers.Find(peer)?.ToString() ?? "a removed peer";

    public string NameOf(ulong worker) => worker == Id ? Name : Peers.Find(worker)?.Name ?? "a removed peer";

    /// <summary>Adds a worker, or changes the address of a known one.</summary>
    public void AddPeer(DpwaNode node)
    {
        ulong id = MessageHeader.IdOf(node.Name);
        bool hasMoved;
        lock (Gate)
        {
            hasMoved = Peers.Find(id) is { } known && known != node;
            Peers.Add(node);
        }

        if (hasMoved)
            Connections.Drop(id);
    }

    /// <summary>Removes a worker. Returns whether it was known.</summary>
    public bool RemovePeer(string name)
    {
        lock (Gate)
        {
            if (!Peers.Remove(name))
                return false;
        }

        Connections.Drop(MessageHeader.IdOf(name));
        return true;
    }

    /// <summary>
    /// Shuts down: no new exchange starts, and the peers are told. Returns false if some are still under way: call it again then.
    /// </summary>
    public bool TryClose()
    {
        IsClosing = true;
        return Connections.TryClose();
    }

    /// <summary>Shuts down, and ends what is still under way.</summary>
    public void Close()
    {
        if (!TryClose())
            Connections.AbortBusy();
        Merge?.Leave();
        Changed?.Invoke();
    }
}
