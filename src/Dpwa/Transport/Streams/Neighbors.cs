using System.Runtime.InteropServices;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>The peers that this worker has streams to or from. It queues packets for them, and routes and paces the broadcasts.</summary>
/// <remarks>
/// A relay is a neighbor too. It forwards the broadcasts of those peers whose streams lead through it anyway. These streams stay open:
/// they prove that the peer belongs to the run, and carry the packets for one receiver.
/// <para>
/// Not all workers can reach each other. Each therefore sends its neighbors its <see cref="Routes"/>: the workers that it
/// hears itself, and those whose broadcasts it wants that neighbor to forward. The method and the threads of the streams call
/// this class under one lock. It only queues frames, which a <see cref="FrameSender"/> then sends.
/// </para>
/// </remarks>
internal sealed class Neighbors(WorkerContext context, Upload upload, StreamOwner owner) : INeighbors
{
    /// <summary>The time for which a frame may wait in a queue, in intervals between two packets.</summary>
    private const int MaxWaitingIntervals = 8;

    /// <summary>The lower limit of that time, for very short steps.</summary>
    private static readonly TimeSpan MinQueueTimeout = TimeSpan.FromMilliseconds(250);

    private readonly Lock _lock = new();

    /// <summary>Sorted, so that every choice among them is repeatable.</summary>
    private readonly SortedList<ulong, Neighbor> _all = [];

    private TimeSpan _queueTimeout = context.Options.Timeout;
    private ushort _sequence = (ushort)context.Nonce(count: 0);
    private volatile int _sources;

    /// <summary>Whether the method has sent a packet to one peer, so that the peers' own streams must pace it.</summary>
    private bool _sendsToOne;

    public int Sources => _sources;

    public long BytesForwarded { get; private set; }

    /// <summary>The relay, if there is a stream to it.</summary>
    private Neighbor? Relay => _all.GetValueOrDefault(context.Peers.Relay?.Record.Id ?? 0) is { Sender: not null } relay ? relay : null;

    public double UsualRate()
    {
        lock (_lock)
        {
            Span<double> rates = stackalloc double[_all.Count];
            int count = ReadRates(rates);
            return count * SendingRate.BudgetForAll(rates[..count]);
        }
    }

    public double BottleneckRate()
    {
        lock (_lock)
        {
            Span<double> rates = stackalloc double[_all.Count];
            int count = ReadRates(rates);
            if (count == 0)
                return 0;
            rates[..count].Sort();

            // A broadcast uses all streams at once, so n streams on one link are between 1 and n times as fast as the slowest of
            // them. A faster stream does not use that link, because its peer is on this machine, for example.
            int sharing = count;
            while (rates[sharing - 1] > sharing * rates[0])
                sharing--;
            return sharing * rates[0];
        }
    }

    public bool IsSending(TimeSpan queuedAt)
    {
        lock (_lock)
            return context.Now < queuedAt + _queueTimeout / 2 && !_all.Values.All(neighbor => neighbor.Outbox.IsEmpty);
    }

    public bool SendsTo(ulong peer) => StateOf(peer).SendsSince is not null;

    /// <summary>Returns since when there is a stream to a peer, or null, and whether there is one from it.</summary>
    public (TimeSpan? SendsSince, bool Receives) StateOf(ulong peer)
    {
        lock (_lock)
            return _all.TryGetValue(peer, out Neighbor? neighbor) ? (neighbor.Sender?.Since, neighbor.Receivers > 0) : default;
    }

    /// <summary>Creates the sender for a new stream. If both workers have opened one, the older one ends.</summary>
    public FrameSender BeginSending(PeerRecord peer, IDuplex duplex)
    {
        lock (_lock)
        {
            Neighbor neighbor = Get(peer.Id);
            neighbor.Sender?.Retire();
            neighbor.Sender = new(context, upload, duplex, peer, neighbor.Outbox);
            neighbor.Told = null;

            // The receipt of this first frame gives the round-trip time.
            SendRoutes(neighbor, Routes.None);
            return neighbor.Sender;
        }
    }

    public void EndSending(ulong peer, FrameSender sender)
    {
        lock (_lock)
        {
            if (_all[peer].Sender != sender)
                return;
            _all[peer].Sender = null;
            _all[peer].Outbox.Clear();
        }
    }

    /// <summary>Ends the senders, including those that wait for a frame.</summary>
    public void RetireAll()
    {
        lock (_lock)
        {
            foreach (Neighbor neighbor in _all.Values)
                neighbor.Sender?.Retire();
        }
    }

    /// <summary>Counts a new stream from a peer.</summary>
    public void BeginReceiving(ulong peer, bool isRelayed)
    {
        lock (_lock)
        {
            Neighbor neighbor = Get(peer);
            neighbor.Receivers++;
            neighbor.IsRelayed = isRelayed;
            if (neighbor.Receivers > 1)
                return;
            if (!context.Peers.IsRelay(peer))
                _sources++;
            neighbor.Routes = Routes.None;
        }
    }

    /// <summary>Counts the end of a stream from a peer. After its last one, the peer's routes no longer hold.</summary>
    public void EndReceiving(ulong peer)
    {
        lock (_lock)
        {
            Neighbor neighbor = Get(peer);
            neighbor.Receivers--;
            if (neighbor.Receivers > 0)
                return;
            if (!context.Peers.IsRelay(peer))
                _sources--;
            neighbor.Routes = Routes.None;
        }
    }

    /// <summary>Records the routes that a neighbor has sent.</summary>
    public void Learn(ulong peer, Routes routes)
    {
        lock (_lock)
            Get(peer).Routes = routes;
    }

    /// <summary>Asks the first neighbor that can to forward each worker that this one does not hear, and tells all what it hears.</summary>
    public void UpdateRoutes()
    {
        lock (_lock)
        {
            IEnumerable<ulong> sources = _all.Keys.Where(id => _all[id].Receivers > 0 && !context.Peers.IsRelay(id));
            ulong[] relayed = [.. sources.Where(id => _all[id].IsRelayed).Intersect(Relay?.Routes.Heard ?? [])];
            ulong[] heard = [.. sources.Except(relayed).Take(GossipMethods.MaxOneWayWorkers)];
            HashSet<ulong> routed = [.. heard, .. relayed, context.Id];
            foreach ((ulong id, Neighbor neighbor) in _all.Where(peer => peer.Value.Sender is not null))
            {
                if (neighbor == Relay)
                    SendRoutes(neighbor, new(Heard: [], Wanted: relayed));
                else
                    SendRoutes(neighbor, new(heard, RouteThrough(neighbor, routed), UsesRelay: relayed.Contains(id)));
            }

            _sources = routed.Count - 1;
        }
    }

    public void Broadcast(ReadOnlySpan<byte> packet)
    {
        lock (_lock)
        {
            _sequence++;
            ReadOnlySpan<byte> sequence = [(byte)_sequence, (byte)(_sequence >> 8)];
            bool needsRelay = owner.Method == GossipMethods.Sparse && context.Peers.Relay is { Keeps: true };
            for (int i = 0; i < _all.Count; i++)
            {
                Neighbor? neighbor = _all.GetValueAtIndex(i);
                Neighbor? hop = NextHopTo(neighbor);
                if (hop == neighbor)
                    Queue(neighbor, FrameKind.Broadcast, sequence, packet);
                else
                    needsRelay |= hop is not null;
            }

            // A worker without peers publishes no weights, so its ledger would mislead the relay.
            if (needsRelay && _sources > 0 && Relay is { } relay)
                Queue(relay, FrameKind.Broadcast, sequence, packet);
        }
    }

    public void Send(ulong peer, ReadOnlySpan<byte> packet)
    {
        lock (_lock)
        {
            _sendsToOne = true;
            Queue(Get(peer), FrameKind.Direct, [], packet);
        }
    }

    /// <summary>
    /// Queues a neighbor's broadcast for those that have asked for it. Returns the time that most of them will need for their backlog.
    /// </summary>
    public TimeSpan Forward(ulong origin, ReadOnlySpan<byte> broadcast)
    {
        // All queues share one frame. In a relay, a copy for each of them would make the memory grow with the pairs of workers.
        Frame? frame = null;
        lock (_lock)
        {
            Span<double> backlogs = stackalloc double[_all.Count];
            int count = 0;
            for (int i = 0; i < _all.Count; i++)
            {
                Neighbor neighbor = _all.GetValueAtIndex(i);
                if (neighbor.Sender is null || !neighbor.Routes.Wanted.Contains(origin))
                    continue;
                frame ??= Frame.Of(FrameKind.Forwarded, MemoryMarshal.AsBytes(new ReadOnlySpan<ulong>(in origin)), broadcast, context.Now);
                Queue(neighbor, frame.Value.Share());
                BytesForwarded += broadcast.Length;
                backlogs[count++] = neighbor.Outbox.Backlog(context.Now);
            }

            frame?.Dispose();
            if (count == 0)
                return TimeSpan.Zero;
            backlogs[..count].Sort();
            double median = backlogs[(count - 1) / 2];
            return TimeSpan.FromSeconds(Math.Min(median, context.Options.Timeout.TotalSeconds));
        }
    }

    public double Budget(TimeSpan interval)
    {
        lock (_lock)
        {
            _queueTimeout = MaxWaitingIntervals * interval > MinQueueTimeout ? MaxWaitingIntervals * interval : MinQueueTimeout;
            Span<double> budgets = stackalloc double[_all.Count];
            double? ofRelay = null;
            int count = 0;
            for (int i = 0; i < _all.Count; i++)
            {
                if (NextHopTo(_all.GetValueAtIndex(i)) is not { } hop)
                    continue;
                if (hop == Relay)
                {
                    // Several peers may be behind the relay. Ask its stream only once, because each call advances the estimates.
                    ofRelay ??= BudgetOf(hop);
                    budgets[count++] = ofRelay.Value;
                }
                else
                {
                    budgets[count++] = BudgetOf(hop);
                }
            }

            return SendingRate.BudgetForAll(budgets[..count]);
        }

        // This worker's packets share a stream with those that it forwards.
        double BudgetOf(Neighbor hop) => hop.Outbox.Budget(context.Now, interval) / (1 + hop.Routes.Wanted.Length);
    }

    /// <summary>Writes the bytes per second of each stream that carries broadcasts, and returns the number of these streams.</summary>
    private int ReadRates(Span<double> rates)
    {
        int count = 0;
        bool usesRelay = false;
        for (int i = 0; i < _all.Count; i++)
        {
            if (NextHopTo(_all.GetValueAtIndex(i)) is not { } hop)
                continue;

            // All peers behind the relay share one stream, which counts once.
            if (hop == Relay && usesRelay)
                continue;
            usesRelay |= hop == Relay;
            rates[count++] = hop.Outbox.BytesPerSecond(context.Now);
        }

        return count;
    }

    /// <summary>Returns the neighbor that carries the broadcasts for a worker: itself or the relay. Otherwise, it returns null.</summary>
    private Neighbor? NextHopTo(Neighbor neighbor)
    {
        if (neighbor.Sender is null || neighbor == Relay)
            return null;
        if (neighbor.Routes.UsesRelay && !_sendsToOne)
            return Relay ?? neighbor;
        return neighbor;
    }

    /// <summary>Returns the workers that a neighbor hears and that have no route yet, and adds them to those that have one.</summary>
    private ulong[] RouteThrough(Neighbor neighbor, HashSet<ulong> routed)
    {
        List<ulong> wanted = [];
        foreach (ulong worker in neighbor.Routes.Heard)
        {
            if (context.Peers.Find(worker) is null)
                continue;
            if (routed.Add(worker))
                wanted.Add(worker);
        }

        return [.. wanted];
    }

    private Neighbor Get(ulong peer)
    {
        if (!_all.TryGetValue(peer, out Neighbor? neighbor))
        {
            neighbor = new();
            _all[peer] = neighbor;
        }

        return neighbor;
    }

    private void Queue(Neighbor neighbor, FrameKind kind, ReadOnlySpan<byte> head, ReadOnlySpan<byte> body)
    {
        if (neighbor.Sender is not null)
            Queue(neighbor, Frame.Of(kind, head, body, context.Now));
    }

    private void Queue(Neighbor neighbor, Frame frame)
    {
        neighbor.Outbox.Add(frame, _queueTimeout, owner.MaxQueuedBytes);
        neighbor.Sender!.Wake();
    }

    private void SendRoutes(Neighbor neighbor, Routes routes)
    {
        if (routes.IsSameAs(neighbor.Told))
            return;
        neighbor.Told = routes;
        neighbor.Outbox.SetRoutes(Frame.Of(FrameKind.Routes, routes.Encode(), [], context.Now));
        neighbor.Sender!.Wake();
    }

    private sealed class Neighbor
    {
        public Outbox Outbox { get; } = new();

        public FrameSender? Sender { get; set; }

        /// <summary>The number of streams from the peer. There are two for a moment if both workers have opened one.</summary>
        public int Receivers { get; set; }

        /// <summary>Whether the newest stream from the peer leads through a relay.</summary>
        public bool IsRelayed { get; set; }

        /// <summary>The routes that the peer has sent.</summary>
        public Routes Routes { get; set; } = Routes.None;

        /// <summary>The routes that the current stream has sent to the peer.</summary>
        public Routes? Told { get; set; }
    }
}
