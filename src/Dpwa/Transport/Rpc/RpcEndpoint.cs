using Dpwa.Monitoring;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>One end of the wire protocol: an identity, its peers and the connections to them. It knows nothing about models.</summary>
/// <remarks>
/// <see cref="Dialer"/> opens links, <see cref="Connections"/> keeps them, <see cref="Client"/> sends requests on them, and
/// <see cref="Owner"/> answers those of peers. <see cref="Upload"/> paces the bytes, and <see cref="Dispatcher"/> keeps that work off the
/// training thread.
/// </remarks>
internal sealed class RpcEndpoint
{
    private readonly long _start;
    private readonly Lock _lock = new();
    private TimeSpan? _toldOfDuplicateName;
    private long _bytesSent;
    private volatile bool _isClosing;
    private ulong _lastRequest;

    public RpcEndpoint(
        WorkerAddress self, DpwaOptions options, PeerList workers, Random random, ulong incarnation, IHost host, WorkerLog log)
    {
        (Name, Id, Cluster, Incarnation) = (self.Name, Envelope.IdOf(self.Name), Envelope.IdOf(options.Cluster), incarnation);
        (Options, Host, Log) = (options, host, log);
        _start = host.Time.GetTimestamp();

        // A tool has no incarnation, but may have the certificate of a worker.
        Peers = new(workers, incarnation == 0 ? 0 : Id, random);
        (Connections, Dialer, Client, Upload) = (new(this), new(this), new(this), new(this));
    }

    /// <summary>The worker that answers requests; null for a tool, which refuses all.</summary>
    public IEndpointOwner? Owner { get; set; }

    public Dispatcher Dispatcher { get; } = new();

    public string Name { get; }

    public ulong Id { get; }

    public ulong Cluster { get; }

    public ulong Incarnation { get; }

    public DpwaOptions Options { get; }

    public IHost Host { get; }

    /// <summary>The log. Write to it without a lock, because the user's logger may be slow.</summary>
    public WorkerLog Log { get; }

    public PeerTable Peers { get; }

    public Connections Connections { get; }

    public Dialer Dialer { get; }

    public RpcClient Client { get; }

    public Upload Upload { get; }

    /// <summary>The time since the start of the worker.</summary>
    public TimeSpan Now => Host.Time.GetElapsedTime(_start);

    /// <summary>The size of the largest payload in bytes; 0 until it is known.</summary>
    public long PayloadBytes { get; set; }

    /// <summary>The memory of the snapshots if peers on this host may read it; otherwise, null.</summary>
    public ISharedMemory? Memory { get; set; }

    /// <summary>The maximum duration of an exchange with all peers that are tried. It depends on <see cref="PayloadBytes"/>.</summary>
    public TimeSpan Deadline => Options.DeadlineFor(PayloadBytes);

    /// <summary>
    /// Whether this worker opens connections in the background before it needs them, because an attempt has timed out, or peers may be
    /// behind NAT.
    /// </summary>
    public bool ConnectsAhead { get; set; }

    /// <summary>Whether this worker prefers a peer's incoming connection to a connection attempt that may time out.</summary>
    public bool AvoidsConnecting => IsEnding || ConnectsAhead;

    /// <summary>Whether this worker has taken its last step, so that it has no exchanges of its own that could collide.</summary>
    public bool IsEnding { get; set; }

    public bool IsClosing { get => _isClosing; set => _isClosing = value; }

    /// <summary>The bytes of published payloads that this worker has sent.</summary>
    public long PayloadBytesSent => Interlocked.Read(ref _bytesSent);

    /// <summary>Returns a number that differs between workers, their starts and the counts, and is repeatable in a simulation.</summary>
    public uint Nonce(ulong count) => (uint)((Incarnation + Id + count) * 0x9E3779B97F4A7C15 >> 32);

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

    /// <summary>Starts work in the background, and returns at its first wait. An exception of it is logged.</summary>
    public void RunInBackground(Func<Task> work) => Dispatcher.Run((this, work), static state => _ = state.Item1.GuardAsync(state.work));

    /// <summary>Records that a payload has been sent to a peer.</summary>
    public void CountPayload(PeerRecord? peer, long bytes)
    {
        Interlocked.Add(ref _bytesSent, bytes);
        peer?.Sent(bytes);
    }

    /// <summary>Waits for a time.</summary>
    public ValueTask PauseAsync(TimeSpan time) => new Alarm(this).WaitAsync(time);

    /// <summary>Returns the refusal for a message of another cluster or for another receiver, which must change nothing; or null.</summary>
    public RefusalReason? Misdirected(in Envelope message) =>
        message.Cluster != Cluster ? RefusalReason.OtherCluster
        : message.Receiver != 0 && message.Receiver != Id ? RefusalReason.WrongWorker
        : null;

    /// <summary>
    /// Records the message that has just arrived on a link, and sets the link's <see cref="Link.Record"/>. If two processes use the
    /// sender's name or, as the sender says, this worker's, that is reported once.
    /// </summary>
    public void MessageReceived(Link link)
    {
        ref readonly Envelope message = ref link.Theirs;

        // Tools may have the certificate of a worker, but no incarnation.
        PeerRecord? peer = link.Record = message.Incarnation == 0 ? null : Peers.Record(message.Sender);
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
            return Now < _toldOfDuplicateName + PeerHealth.DuplicateNameMemory ? [.. peers, Name] : peers;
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

    /// <summary>Returns a peer's name and address, for messages.</summary>
    public string Describe(ulong peer) => Peers.Find(peer)?.ToString() ?? "a removed peer";

    public string NameOf(ulong worker) => worker == Id ? Name : Peers.Find(worker)?.Name ?? "a removed peer";

    /// <summary>Adds a worker, or changes the address of a known one.</summary>
    public void AddPeer(WorkerAddress address)
    {
        if (Peers.Add(address))
            Connections.Drop(Envelope.IdOf(address.Name));
    }

    /// <summary>Removes a worker. Returns true if it was known.</summary>
    public bool RemovePeer(string name)
    {
        if (!Peers.Remove(name))
            return false;

        Connections.Drop(Envelope.IdOf(name));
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

    private async Task GuardAsync(Func<Task> work)
    {
        try
        {
            await work().ConfigureAwait(false);
        }
        catch (Exception e)
        {
            Unexpected(e);
        }
    }
}
