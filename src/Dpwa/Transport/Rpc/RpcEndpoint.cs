using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Transport.Wire;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Transport.Rpc;

/// <summary>A worker, a relay or a tool with its connections: the implementation of the transport. It knows nothing about models.</summary>
/// <remarks>
/// <see cref="Dialer"/> opens links, <see cref="Connections"/> keeps them and sends requests on them, and <see cref="Owner"/> answers those
/// of peers. <see cref="Upload"/> paces the bytes.
/// </remarks>
internal sealed class RpcEndpoint : WorkerContext, ITransport
{
    private readonly Lock _lock = new();
    private TimeSpan? _toldOfDuplicateName;
    private ulong _lastRequest;

    public RpcEndpoint(
        WorkerAddress self, DpwaOptions options, PeerList workers, Random random, ulong incarnation, IHost host, WorkerLog log)
        : base(self.Name, options, workers, random, incarnation, host.Time, log)
    {
        Cluster = NameHash.Of(options.Scope);
        Host = host;
        Connections = new(this);
        Dialer = new(this, host);
        Upload = new(this);
    }

    /// <summary>The worker that answers requests; null for a tool, which refuses all.</summary>
    public IEndpointOwner? Owner { get; set; }

    /// <summary>If several endpoints share a port, returns the one that serves a connection, given its first request; or null.</summary>
    public Func<Link, RpcEndpoint?>? Route { get; set; }

    public ulong Cluster { get; }

    public IHost Host { get; }

    public Connections Connections { get; }

    public Dialer Dialer { get; }

    public Upload Upload { get; }

    /// <summary>The memory of the snapshots if peers on this host may read it; otherwise, null.</summary>
    public ISharedMemory? Memory { get; set; }

    public IEnumerable<ulong> ConnectedPeers =>
        Connections.All().Where(link => !link.HasEnded && !Peers.IsRelay(link.Peer)).Select(link => link.Peer);

    public IConnectionPool Pool => Connections;

    /// <summary>Counts a connection that has ended because the other side misbehaved or failed to authenticate.</summary>
    public void CountRejection(FailureKind kind) => DpwaMeter.ClientRejected(Name, kind.ToString());

    public override bool TryRunInParallel(int count, Action<int> action) => Host.TryRunInParallel(count, action);

    public bool IsConnected(ulong peer) => Connections.IsConnected(peer);

    public ValueTask<ResponseLease> AskAsync<T>(PeerRecord peer, T request)
        where T : IMessage => Connections.AskAsync(peer, request);

    public ValueTask<Failure> ShareMemoryAsync(PeerRecord peer) => MemorySharing.AgreeAsync(this, peer);

    /// <summary>Creates a silent endpoint with this one's name and host, but other peers. By default, it counts as a tool.</summary>
    public RpcEndpoint NewClient(TimeSpan timeout, WorkerAddress[] peers, ulong incarnation = 0)
    {
        var withoutAddress = new WorkerAddress(Name, "", 0);
        DpwaOptions options = Options with { Timeout = timeout };
        var silentLog = new WorkerLog(NullLogger.Instance);
        return new RpcEndpoint(withoutAddress, options, new PeerList(peers), new Random(0), incarnation, Host, silentLog);
    }

    /// <summary>Creates the envelope for a message of this worker, with a new request number.</summary>
    /// <param name="type">The type.</param>
    /// <param name="to">The ID of the receiver, or 0 for any.</param>
    public Envelope NewEnvelope(MessageType type, ulong to) => new()
    {
        Type = type,
        Cluster = Cluster,
        Sender = Id,
        Receiver = to,
        HasDuplicateName = to != 0 && Peers.HasDuplicateName(to, Now),
        Incarnation = Incarnation,
        Request = Interlocked.Increment(ref _lastRequest),
    };

    /// <summary>Encodes a message of this worker that is not sent as part of a call.</summary>
    public byte[] Encode<T>(in T message, ulong to)
        where T : IMessage
    {
        using var encoded = EncodedMessage.Of(NewEnvelope(message.Type, to), Owner, message);
        return encoded.Bytes.ToArray();
    }

    /// <summary>Returns the refusal for a message of another cluster or for another receiver, which must change nothing; or null.</summary>
    public RefusalReason? Misdirected(in Envelope message)
    {
        if (message.Cluster != Cluster)
            return RefusalReason.OtherCluster;
        bool isForAnyone = message.Receiver == 0;
        if (!isForAnyone && message.Receiver != Id)
            return RefusalReason.WrongWorker;
        return null;
    }

    /// <summary>
    /// Records the message that has just arrived on a link, and sets the link's <see cref="Link.Record"/>. If two processes use the
    /// sender's name or, as the sender says, this worker's, that is reported once.
    /// </summary>
    public void MessageReceived(Link link)
    {
        Envelope message = link.Message.Envelope;

        // Tools may have the certificate of a worker, but no incarnation.
        PeerRecord? peer = message.Incarnation == 0 ? null : Peers.Record(message.Sender);
        link.Record = peer;

        TimeSpan now = Now;
        peer?.MessageReceived(now, message.Incarnation, link.Duplex.IsRelayed);
        Owner?.Heard(link);
        if (message.HasDuplicateName && message.Receiver == Id)
        {
            lock (_lock)
                _toldOfDuplicateName = now;
            Log.Once("duplicate", Name)?.TwoProcesses(Name);
        }
        else if (peer?.HasDuplicateName(now) is true)
        {
            string name = NameOf(message.Sender);
            Log.Once("duplicate", name)?.TwoProcesses(name);
        }
    }

    /// <summary>Returns the names that two processes use at the same time, as far as this worker knows.</summary>
    public string[] DuplicateNames()
    {
        string[] peers = Peers.DuplicateNames(Now);
        lock (_lock)
            return Now < _toldOfDuplicateName + PeerBackOff.DuplicateNameMemory ? [.. peers, Name] : peers;
    }

    /// <summary>Adds a worker, or changes the address of a known one.</summary>
    public void AddPeer(WorkerAddress address)
    {
        if (Peers.Add(address))
            Connections.Drop(NameHash.Of(address.Name));
    }

    /// <summary>Removes a worker. Returns true if it was known.</summary>
    public bool RemovePeer(string name)
    {
        if (!Peers.Remove(name))
            return false;

        Connections.Drop(NameHash.Of(name));
        return true;
    }

    /// <summary>
    /// Shuts down: no new exchange starts, and the peers are told. Returns false if some are still in progress: call it again then.
    /// </summary>
    /// <param name="record">The last record, which the goodbye carries.</param>
    public bool TryClose(byte[] record)
    {
        IsClosing = true;
        return Connections.TryClose(record);
    }
}
