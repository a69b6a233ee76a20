using Dpwa.Model;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Protocol;

namespace Dpwa.Rpc;

/// <summary>One end of the wire protocol: an identity, its peers and the connections to them. It knows nothing about averaging.</summary>
internal class RpcEndpoint
{
    private readonly long _start;
    private TimeSpan? _toldOfDuplicateName;
    private ulong _lastRequest;

    public RpcEndpoint(DpwaNode self, DpwaOptions options, Membership members, Random random, ulong incarnation, IHost host, WorkerLog log)
    {
        (Name, Id, Cluster, Incarnation) = (self.Name, MessageHeader.IdOf(self.Name), MessageHeader.IdOf(options.Cluster), incarnation);
        (Options, Random, Host, Log) = (options, random, host, log);
        _start = host.Time.GetTimestamp();

        // A tool has no incarnation, but may have the certificate of a worker.
        Peers = new(members, incarnation == 0 ? 0 : Id, random);
        (Connections, Client) = (new(this), new(this));
    }

    /// <summary>Protects the state that connections share. It is never held while data is sent, received or averaged.</summary>
    public Lock Gate { get; } = new();

    /// <summary>Held by a thread from the request that it sends until it has returned from the exchange's calls.</summary>
    public Lock Dispatching { get; } = new();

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

    public RpcClient Client { get; }

    /// <summary>The time since the start of the worker.</summary>
    public TimeSpan Now => Host.Time.GetElapsedTime(_start);

    /// <summary>The lineage of the model, which tells trainings apart.</summary>
    public virtual Lineage Lineage => default;

    /// <summary>The layout of the model; null until it is known.</summary>
    public ParameterLayout? Layout { get; protected set; }

    /// <summary>The memory of the snapshots if peers on this host may read it; otherwise, null.</summary>
    public ISharedMemory? Memory { get; set; }

    /// <summary>The maximum duration of an exchange with all peers that are tried. It depends on the size of the model.</summary>
    public TimeSpan Deadline => Options.DeadlineFor(Layout?.PayloadLength ?? 0);

    /// <summary>Whether an address was silent, so that this worker opens connections before it needs them.</summary>
    public bool ConnectsAhead { get; set; }

    /// <summary>
    /// Whether this worker would rather share a peer's connection than wait for an address that may be silent. Of two pushes that collide
    /// on one connection, one is lost.
    /// </summary>
    public virtual bool AvoidsConnecting => ConnectsAhead && Options.Exchange != ExchangeKind.PushSum;

    public bool IsClosing { get; set; }

    /// <summary>The bytes of models that this worker has sent.</summary>
    public long BytesSent { get; private set; }

    /// <summary>Creates a message of this worker.</summary>
    /// <param name="type">The type.</param>
    /// <param name="to">The id of the receiver.</param>
    public virtual MessageHeader Message(MessageType type, ulong to) => new()
    {
        Type = type,
        Cluster = Cluster,
        Sender = Id,
        Receiver = to,
        HasDuplicateName = HasDuplicateName(to),
        Incarnation = Incarnation,
        Request = Interlocked.Increment(ref _lastRequest),
        Weight = 1,
        Fingerprint = Layout?.Fingerprint ?? 0,
    };

    /// <summary>Returns memory for a range of a peer's model; null if there is none.</summary>
    public virtual IncomingPayload? TryRent(ModelRange range) => null;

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
    /// Waits until no thread is <see cref="Dispatching"/>. Otherwise, an exchange could continue synchronously on that thread, which may
    /// be the trainer's.
    /// </summary>
    public void WaitUntilDispatched()
    {
        Dispatching.Enter();
        Dispatching.Exit();
    }

    /// <summary>Waits for a time.</summary>
    public async ValueTask PauseAsync(TimeSpan time)
    {
        var over = new TaskCompletionSource();
        ContinuationScope.BeforeWait(this);
        using ITimer timer = Host.Time.CreateTimer(
            _ =>
            {
                using (new ContinuationScope(this))
                    over.TrySetResult();
            },
            null,
            time,
            Timeout.InfiniteTimeSpan);
        await over.Task.ConfigureAwait(false);
    }

    /// <summary>Returns the refusal for a message of another cluster or for another receiver, which must change nothing; or null.</summary>
    public RefusalReason? Misdirected(in MessageHeader message) =>
        message.Cluster != Cluster ? RefusalReason.OtherCluster
        : message.Receiver != 0 && message.Receiver != Id ? RefusalReason.OtherNode
        : null;

    /// <summary>
    /// Notes a message: its sender is alive. If two processes use the sender's name or, as the sender says, this worker's, that is
    /// reported once. Returns the sender's record, if it is a peer.
    /// </summary>
    public PeerRecord? MessageReceived(in MessageHeader message)
    {
        string? duplicate = null;
        PeerRecord? peer;
        lock (Gate)
        {
            // Tools may have the certificate of a worker, but no incarnation.
            peer = message.Incarnation == 0 ? null : Peers.Record(message.Sender);
            peer?.MessageReceived(Now, message.Incarnation);
            peer?.Estimate.Reached(message.Round, Now);
            peer?.Share = message.Share;
            if (message.HasDuplicateName && message.Receiver == Id)
                (_toldOfDuplicateName, duplicate) = (Now, Name);
            else if (peer?.Health.HasDuplicateName(Now) is true)
                duplicate = NameOf(message.Sender);
        }

        if (duplicate is not null)
            Log.Once("duplicate", duplicate)?.TwoProcesses(duplicate);
        if (peer is not null)
            LineageReceived(message);
        if (peer is not null && message.End != 0)
            EndReceived(message);
        return peer;
    }

    /// <summary>Notes a message of a peer that tells of the end of the training.</summary>
    public virtual void EndReceived(in MessageHeader message)
    {
    }

    /// <summary>Notes the lineage in a message of a peer.</summary>
    protected virtual void LineageReceived(in MessageHeader message)
    {
    }

    /// <summary>Returns the names that two processes use at the same time, as far as this worker knows.</summary>
    public IEnumerable<string> DuplicateNames() =>
        Now < _toldOfDuplicateName + PeerHealth.DuplicateNameMemory ? Peers.DuplicateNames(Now).Append(Name) : Peers.DuplicateNames(Now);

    private bool HasDuplicateName(ulong peer)
    {
        lock (Gate)
            return Peers.HasDuplicateName(peer, Now);
    }

    /// <summary>Counts and logs that perhaps only the peer has applied an exchange.</summary>
    public void OneSided(ulong peer, string why)
    {
        DpwaMeter.OneSidedSwap(Name);
        Log.OneSidedSwap(NameOf(peer), why);
    }

    /// <summary>Logs an unexpected exception, and returns it as a failure.</summary>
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

    /// <summary>Answers the request that has just arrived on a link. A tool refuses all.</summary>
    public virtual ValueTask AnswerAsync(Link link)
    {
        link.Refuse(RefusalReason.Unsupported);
        return default;
    }
}
