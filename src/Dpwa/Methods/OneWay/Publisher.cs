using Dpwa.Execution;
using Dpwa.Membership;
using Dpwa.Peers;
using Dpwa.Policies;
using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Methods.OneWay;

/// <summary>Batches a method's messages into packets, and tells it how many bytes it may send. All stripes share it.</summary>
/// <remarks>
/// A <i>message</i> concerns one block, and is often much smaller than the status that must go with it. So messages collect
/// in one packet for all peers, and one for each peer that is addressed alone. A packet is sent when it is full, or when
/// <see cref="MethodRunner"/> ends a <i>round</i>, the visits of one step. Visits run on several threads, so a lock guards
/// the packets.
/// </remarks>
internal sealed class Publisher(
    WorkerContext context, ReplicaLedgers ledgers, WorkerPolicies policies, LiveModel live, PeerContacts contacts, CopyPriority copies)
{
    /// <summary>The size at which a packet is sent although its step has more messages.</summary>
    private const int FullPacketBytes = Frame.MaxContent / 4;

    /// <summary>A packet should be this many times as large as its frame and status, so that a slow link carries mostly messages.</summary>
    private const int MinOverheads = 8;

    /// <summary>Stands for the ID of a peer where there is none.</summary>
    private const ulong NoPeer = 0;

    /// <summary>The weight of the latest round in <see cref="Rate"/>.</summary>
    private const double RateSmoothing = 0.1;

    private readonly Lock _lock = new();
    private readonly Ledger _ledger = new();
    private readonly Packet _toAll = new(NoPeer);
    private readonly List<Packet> _toPeers = [];

    /// <summary>The peer that the topology has selected: NoPeer if none is available, and null until one has been drawn.</summary>
    private ulong? _drawnPeer;

    private int _overhead = Frame.HeaderSize;
    private long _stepOfLastRound;
    private long _bytesInRound;
    private long _messageBytesBeforeRound;
    private double? _budgetOfRound;
    private int _fullRoundsAhead;
    private INeighbors? _sentTo;

    /// <summary>The peers of the current run; null between runs.</summary>
    public INeighbors? Neighbors { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>The number of workers whose messages arrive, plus this one.</summary>
    public int Workers => 1 + (Neighbors?.Sources ?? 0);

    /// <summary>Whether anyone would get this worker's updates: a peer, or a relay that keeps its copy up to date with them.</summary>
    public bool HasListeners => Workers > 1 || (ledgers.IsSparse && !HadPeers && Neighbors is { FeedsRelay: true });

    /// <summary>Whether peers were there until lately. After an outage, they return later than the relay, and need the updates.</summary>
    public bool HadPeers { get; set; }

    /// <summary>Whether a packet stands for this worker's latest steps. Otherwise, it holds their updates back.</summary>
    public bool HasReceivers => HasListeners && !IsConnecting;

    /// <summary>Whether the first updates are held back, because some peers have no route to this worker yet.</summary>
    public bool IsConnecting { get; set; }

    /// <summary>The recent bytes per second for each peer.</summary>
    public double Rate { get; private set; }

    /// <summary>The size of all messages so far, including those whose packet has not been sent.</summary>
    public long MessageBytes { get; private set; }

    /// <summary>Whether most rounds have used more than half of their budget, so that the links limit what is published.</summary>
    public bool FillsLinks => _fullRoundsAhead > 0;

    /// <summary>Called after each round that its peers could receive.</summary>
    public Action<UploadCounts>? Uploaded { get; init; }

    /// <summary>Called with each message, for tests.</summary>
    public Action<ReadOnlySpan<byte>>? Appended { get; set; }

    /// <summary>Whether the links have room for a packet that consists mostly of messages.</summary>
    public bool HasRoom => !HasListeners || Budget >= (MinOverheads - 1) * _overhead;

    /// <summary>The bytes that all messages of the next packet may have.</summary>
    public double Budget
    {
        get
        {
            if (Neighbors is not { } neighbors)
                return 0;
            TimeSpan interval = Interval;
            double bytes = neighbors.Budget(interval);
            if (copies.MaxRate(neighbors.Streams) is { } rate)
                bytes = Math.Min(bytes, rate * interval.TotalSeconds);
            return Math.Max(0, bytes - _overhead);
        }
    }

    /// <summary>The number of steps since the last round of visits, for which the <see cref="Budget"/> is.</summary>
    public long StepsInRound => Math.Clamp(ledgers.Step - _stepOfLastRound, 1, 1000);

    /// <summary>The time since the last round of visits, without pauses of the training.</summary>
    private TimeSpan Interval => policies.StepTime * StepsInRound;

    /// <summary>Begins a round of visits, and returns its <see cref="Budget"/>.</summary>
    public double BeginRound()
    {
        double budget = Budget;
        lock (_lock)
            _budgetOfRound = HasReceivers ? budget : null;
        return budget;
    }

    public void ToAll(int block, ReadOnlySpan<byte> message)
    {
        lock (_lock)
            Queue(_toAll, block, message);
    }

    public bool ToOne(int block, ReadOnlySpan<byte> message)
    {
        lock (_lock)
        {
            _drawnPeer ??= DrawPeer();
            if (_drawnPeer == NoPeer)
                return false;
            Queue(PacketFor(_drawnPeer.Value), block, message);
            return true;
        }
    }

    public bool To(string peer, int block, ReadOnlySpan<byte> message)
    {
        ulong id = NameHash.Of(peer);
        lock (_lock)
        {
            if (!IsConnected(id))
                return false;
            Queue(PacketFor(id), block, message);
            return true;
        }
    }

    /// <summary>Sends the messages so far.</summary>
    public void Flush()
    {
        lock (_lock)
        {
            Send(_toAll);
            foreach (Packet packet in _toPeers)
                Send(packet);
            _drawnPeer = null;
        }
    }

    /// <summary>Ends a round of visits. Without a message, it still sends the ledger, which peers need to divide the samples.</summary>
    public void EndRound()
    {
        UploadCounts upload = default;
        lock (_lock)
        {
            if (_toAll.Length == 0 && _drawnPeer is null)
                Begin(_toAll, HasReceivers);
            Flush();
            double seconds = Interval.TotalSeconds;
            if (seconds > 0)
            {
                Rate += RateSmoothing * (_bytesInRound / seconds - Rate);
                copies.Sent(_bytesInRound / seconds);
            }

            if (_budgetOfRound is { } budget)
            {
                bool isFull = _bytesInRound > budget / 2;
                _fullRoundsAhead += isFull ? 1 : -1;
                upload = new UploadCounts(StepsInRound, MessageBytes - _messageBytesBeforeRound);
                if (isFull)
                    upload = upload with { FullSteps = upload.Steps, FullBudget = (long)budget };
            }

            _budgetOfRound = null;
            _stepOfLastRound = ledgers.Step;
            _bytesInRound = 0;
            _messageBytesBeforeRound = MessageBytes;
        }

        // An outage says nothing about the link's speed.
        if (upload.Steps > 0 && Workers > 1 && Neighbors is { IsStalled: false })
            Uploaded?.Invoke(upload);
    }

    /// <summary>Sends only the ledger. That packet stands for no steps, because updates that were held back are not in it.</summary>
    public void RepeatLedger()
    {
        lock (_lock)
        {
            if (_toAll.Length > 0)
                return;
            Begin(_toAll, hasUpdates: false);
            Send(_toAll);
        }
    }

    private bool IsConnected(ulong peer) => Neighbors?.SendsTo(peer) is true;

    /// <summary>Appends a message, and sends the packet if it is full.</summary>
    private void Queue(Packet packet, int block, ReadOnlySpan<byte> message)
    {
        if (packet.Length == 0)
            Begin(packet, HasReceivers);
        Appended?.Invoke(message);
        MessageBytes += message.Length;
        packet.Length += PacketFormat.WriteMessage(packet.Reserve(PacketFormat.MessageOverhead + message.Length), block, message);
        if (packet.Length >= FullPacketBytes)
            Send(packet);
    }

    /// <summary>Reuses an empty packet, so that a method with one peer at a time needs only one buffer.</summary>
    private Packet PacketFor(ulong peer)
    {
        Packet? empty = null;
        foreach (Packet packet in _toPeers)
        {
            if (packet.Peer == peer)
                return packet;
            if (packet.Length == 0)
                empty ??= packet;
        }

        if (empty is null)
        {
            empty = new(peer);
            _toPeers.Add(empty);
        }

        empty.Peer = peer;
        return empty;
    }

    private ulong DrawPeer()
    {
        ulong exchange = contacts.NextExchange();
        for (int tries = 0; tries < context.Peers.Count; tries++)
        {
            PeerRecord? peer = contacts.Draw(exchange, out _);
            if (peer is null)
                break;
            if (IsConnected(peer.Id))
                return peer.Id;
        }

        return NoPeer;
    }

    private void Begin(Packet packet, bool hasUpdates)
    {
        ModelInfo status = policies.Annotate(ledgers.Info, ledgers.Step);
        status = status with { NewSteps = ledgers.FillPacketLedger(_ledger, hasUpdates, Workers) };
        var writer = new WireWriter(packet.Reserve(PacketFormat.MaxStatusBytes(_ledger)));
        PacketFormat.WriteStatus(ref writer, status with { Loss = live.Loss, IsFirstPacket = _sentTo != Neighbors }, _ledger);
        if (hasUpdates)
            _sentTo = Neighbors;
        packet.Length = writer.Length;
        _overhead = Frame.HeaderSize + writer.Length;
    }

    private void Send(Packet packet)
    {
        if (packet.Length == 0)
            return;
        if (packet == _toAll)
            Neighbors?.Broadcast(packet.Bytes);
        else
            Neighbors?.Send(packet.Peer, packet.Bytes);
        _bytesInRound += packet.Length;
        packet.Length = 0;
    }

    private sealed class Packet(ulong peer)
    {
        private byte[] _buffer = [];

        public ulong Peer { get; set; } = peer;

        public int Length { get; set; }

        public ReadOnlySpan<byte> Bytes => _buffer.AsSpan(0, Length);

        /// <summary>Returns memory for at least a number of further bytes.</summary>
        public Span<byte> Reserve(int count)
        {
            if (_buffer.Length < Length + count)
                Array.Resize(ref _buffer, 2 * (Length + count));
            return _buffer.AsSpan(Length);
        }
    }
}
