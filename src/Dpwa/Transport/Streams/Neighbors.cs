using System.Runtime.InteropServices;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>The peers that this worker has streams to or from. It queues packets for them, and routes and paces the broadcasts.</summary>
/// <remarks>
/// <para>
/// Not all workers can reach each other. Each therefore sends its neighbors its <see cref="Routes"/>: the workers that it
/// hears itself, and those whose broadcasts it wants that neighbor to forward. A relay is such a neighbor too.
/// </para>
/// <para>
/// Broadcasts go at the pace of the slowest <i>comparable</i> receiver, whose link has at least a third of the median bandwidth. Only
/// the others lose packets. The method and the threads of the streams call this class under one lock. It only queues frames, which a
/// <see cref="FrameSender"/> then sends.
/// </para>
/// </remarks>
internal sealed class Neighbors(WorkerContext context, Upload upload) : INeighbors
{
    /// <summary>The time for which a frame may wait in a queue, in intervals between two packets.</summary>
    private const int MaxWaitingIntervals = 8;

    /// <summary>The lower limit of that time, for very short steps.</summary>
    private static readonly TimeSpan MinQueueTimeout = TimeSpan.FromMilliseconds(250);

    /// <summary>The factor by which one peer may slow the broadcasts for all down.</summary>
    private const int MaxSlowdown = 3;

    /// <summary>The size of a queue beyond which forwarding drops its oldest frames, however new they are.</summary>
    private const long MaxForwardedBytes = 16 << 20;

    private readonly Lock _lock = new();

    /// <summary>Sorted, so that every choice among them is repeatable.</summary>
    private readonly SortedList<ulong, Neighbor> _all = [];

    private TimeSpan _queueTimeout = context.Options.Timeout;
    private ushort _sequence = (ushort)context.Nonce(count: 0);
    private volatile int _sources;
    private volatile bool _feedsRelay;

    /// <summary>The streams that one decision is about. The list is reused, so that a step allocates nothing.</summary>
    private readonly List<Neighbor> _hops = [];

    public int Sources => _sources;

    public int Streams
    {
        get
        {
            lock (_lock)
            {
                List<Neighbor> hops = FindOwnHops();
                return hops.Count + (_feedsRelay && !hops.Contains(Relay!) ? 1 : 0);
            }
        }
    }

    public bool FeedsRelay => _feedsRelay;

    public bool ReachesSources
    {
        get
        {
            lock (_lock)
            {
                IEnumerable<ulong> direct = _all.Keys.Where(IsDirectSource);
                return direct.Concat(_all.Values.SelectMany(neighbor => neighbor.Told?.Wanted ?? [])).All(Reaches);
            }
        }
    }

    public TimeSpan RoundTrip { get; private set; }

    public bool IsLossy
    {
        get
        {
            lock (_lock)
                return _all.Values.Any(neighbor => neighbor.Routes.IsLossy || neighbor.Sender is { IsLossy: true });
        }
    }

    public long BytesForwarded { get; private set; }

    /// <summary>The routes that the relay has sent; none unless there is a stream from it.</summary>
    public Routes RoutesOfRelay
    {
        get
        {
            lock (_lock)
                return Relay?.Routes ?? Routes.None;
        }
    }

    /// <summary>The relay; null if there has never been a stream to or from it.</summary>
    private Neighbor? Relay => _all.GetValueOrDefault(context.Peers.Relay?.Record.Id ?? 0);

    public double UsualRate()
    {
        lock (_lock)
        {
            Span<double> rates = stackalloc double[_all.Count];
            rates = SortedBandwidths(rates);
            return rates.IsEmpty ? 0 : rates.Length * rates[rates.Length / 2];
        }
    }

    public double BottleneckRate()
    {
        lock (_lock)
        {
            Span<double> rates = stackalloc double[_all.Count];
            rates = SortedBandwidths(rates);
            if (rates.IsEmpty)
                return 0;

            // A broadcast uses all streams at once, so n streams on one link are between 1 and n times as fast as the slowest of
            // them. A faster stream does not use that link, because its peer is on this machine, for example.
            int sharing = rates.Length;
            while (rates[sharing - 1] > sharing * rates[0])
                sharing--;
            return sharing * rates[0];
        }
    }

    public bool IsStalled
    {
        get
        {
            lock (_lock)
            {
                foreach (Neighbor hop in FindOwnHops())
                {
                    if (hop.Outbox.IsOverdue(context.Now))
                        return true;
                }

                return false;
            }
        }
    }

    public bool IsSending(TimeSpan queuedAt)
    {
        lock (_lock)
        {
            TimeSpan overdueAt = queuedAt + _queueTimeout / 2 + SendingRate.RoundTrips * RoundTrip;
            return context.Now < overdueAt && !_all.Values.All(neighbor => neighbor.Outbox.IsEmpty);
        }
    }

    public bool SendsTo(ulong peer) => StateOf(peer).SendsSince is not null;

    public bool Reaches(ulong peer)
    {
        lock (_lock)
            return SendsTo(peer) || _all.Values.Any(neighbor => neighbor.Sender is not null && neighbor.Routes.Subscribers.Contains(peer));
    }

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
            neighbor.Outbox.ForgetPath();
            UpdateFeedsRelay();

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
            _all[peer].Told = null;
            _all[peer].Outbox.Clear();
            UpdateFeedsRelay();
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
    public void BeginReceiving(ulong peer)
    {
        lock (_lock)
        {
            Neighbor neighbor = Get(peer);
            neighbor.Receivers++;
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

    /// <summary>Says whom this worker hears, and asks a neighbor, preferably the relay, to forward each of the others.</summary>
    public void UpdateRoutes(RelayedPeers? relayed)
    {
        lock (_lock)
        {
            ulong[] heard = [.. _all.Keys.Where(IsDirectSource).Take(GossipMethods.MaxOneWayWorkers)];
            byte[][] headers = [.. heard.Select(id => _all[id].Routes.Header)];
            if (Array.TrueForAll(headers, header => header is []))
                headers = [];

            // Only the sender of a stream sees its losses, and a forwarder's losses slow the origins down too.
            bool isLossy = _all.Values.Any(neighbor => neighbor is { Routes.Wanted.Length: > 0, Sender.IsLossy: true });
            HashSet<ulong> routed = [.. heard, context.Id];
            if (relayed is not null && Relay is { Sender: not null } relay)
                SendRoutes(relay, new Routes(Heard: [], Claim(relayed.Admitted, routed)) { Header = relayed.OwnHeader });
            foreach ((ulong id, Neighbor neighbor) in _all.Where(peer => peer.Value.Sender is not null && peer.Value != Relay))
            {
                ulong[] subscribers = [.. _all.Keys.Where(other => _all[other].Wants(id)).Take(GossipMethods.MaxOneWayWorkers)];
                ulong[] wanted = Claim(neighbor.Routes.Heard, routed);
                SendRoutes(neighbor, new Routes(heard, wanted) { Subscribers = subscribers, HeardHeaders = headers, IsLossy = isLossy });
            }

            _sources = routed.Count - 1;
            UpdateFeedsRelay();
            RoundTrip = TimeSpan.FromSeconds(FindOwnHops().Select(RoundTripThrough).DefaultIfEmpty().Max());
        }
    }

    public void Broadcast(ReadOnlySpan<byte> packet)
    {
        lock (_lock)
        {
            _sequence++;
            ReadOnlySpan<byte> sequence = [(byte)_sequence, (byte)(_sequence >> 8)];

            bool needsRelay = _feedsRelay || (_sources > 0 && CountBehindRelay() > 0);
            double comparable = LeastComparableBandwidth(FindOwnHops());
            for (int i = 0; i < _all.Count; i++)
            {
                Neighbor neighbor = _all.GetValueAtIndex(i);
                if (neighbor.Sender is not null && (neighbor != Relay || needsRelay))
                    Queue(neighbor, Frame.Of(FrameKind.Broadcast, sequence, packet, context.Now), BandwidthOf(neighbor) >= comparable);
            }
        }
    }

    public void Send(ulong peer, ReadOnlySpan<byte> packet)
    {
        lock (_lock)
        {
            if (Get(peer) is { Sender: not null } neighbor)
                Queue(neighbor, Frame.Of(FrameKind.Direct, [], packet, context.Now), setsPace: false);
        }
    }

    /// <summary>Queues a neighbor's broadcast for those that have asked for it.</summary>
    public void Forward(ulong origin, ReadOnlySpan<byte> broadcast)
    {
        lock (_lock)
        {
            List<Neighbor> subscribers = FindSubscribers(origin);
            if (subscribers.Count == 0 || sizeof(ulong) + broadcast.Length > Frame.MaxContent)
                return;

            // All queues share one frame. In a relay, a copy for each of them would make the memory grow with the pairs of workers.
            ReadOnlySpan<byte> prefix = MemoryMarshal.AsBytes(new ReadOnlySpan<ulong>(in origin));
            using var frame = Frame.Of(FrameKind.Forwarded, prefix, broadcast, context.Now);
            double comparable = LeastComparableBandwidth(subscribers);
            foreach (Neighbor subscriber in subscribers)
            {
                Queue(subscriber, frame.Share(), IsComparable(subscriber, comparable), MaxForwardedBytes);
                BytesForwarded += broadcast.Length;
            }
        }
    }

    /// <summary>Returns how far the slowest comparable worker to which a neighbor's broadcasts are forwarded is behind.</summary>
    public TimeSpan BacklogOf(ulong origin)
    {
        lock (_lock)
        {
            List<Neighbor> subscribers = FindSubscribers(origin);
            double comparable = LeastComparableBandwidth(subscribers);
            double seconds = 0;
            foreach (Neighbor subscriber in subscribers)
            {
                // If the origin waited for one that has stopped, its own queue would overflow, and all subscribers would lose packets.
                if (IsComparable(subscriber, comparable) && !subscriber.Outbox.IsOverdue(context.Now))
                    seconds = Math.Max(seconds, subscriber.Outbox.Excess(context.Now));
            }

            return TimeSpan.FromSeconds(seconds);
        }
    }

    public double Budget(TimeSpan interval)
    {
        lock (_lock)
        {
            _queueTimeout = MaxWaitingIntervals * interval > MinQueueTimeout ? MaxWaitingIntervals * interval : MinQueueTimeout;
            List<Neighbor> hops = FindOwnHops();
            double comparable = LeastComparableBandwidth(hops);
            double least = double.MaxValue;
            foreach (Neighbor hop in hops)
            {
                // Each call advances the stream's estimates, so it is made for slow streams too.
                double budget = hop.Outbox.Budget(context.Now, interval) / hop.Origins;
                if (BandwidthOf(hop) >= comparable)
                    least = Math.Min(least, budget);
            }

            return least < double.MaxValue ? least : 0;
        }
    }

    /// <summary>Returns a third of the median bandwidth of some streams. The relay counts once for each peer behind it.</summary>
    /// <remarks>Of two, the median is the faster one, so that a single peer can be left behind.</remarks>
    private double LeastComparableBandwidth(List<Neighbor> hops)
    {
        int behindRelay = CountBehindRelay();
        Span<double> bandwidths = stackalloc double[hops.Count + behindRelay];
        int count = 0;
        foreach (Neighbor hop in hops)
        {
            int receivers = hop == Relay ? behindRelay : 1;
            bandwidths.Slice(count, receivers).Fill(BandwidthOf(hop));
            count += receivers;
        }

        bandwidths[..count].Sort();
        return count == 0 ? 0 : bandwidths[count / 2] / MaxSlowdown;
    }

    /// <summary>Returns true if a subscriber's bandwidth is known, and reaches the least comparable one; otherwise, false.</summary>
    private bool IsComparable(Neighbor subscriber, double least) =>
        BandwidthOf(subscriber) is > 0 and var bandwidth && bandwidth >= least;

    /// <summary>Returns the bytes per second that a stream could carry for each worker whose packets it carries.</summary>
    private double BandwidthOf(Neighbor hop) => hop.Outbox.Bandwidth(context.Now) / hop.Origins;

    /// <summary>The relay's stream to a peer is assumed to be as long as this worker's to the relay.</summary>
    private double RoundTripThrough(Neighbor hop) => hop.Outbox.ShortestRoundTrip * (hop == Relay ? 2 : 1);

    /// <summary>Returns the bandwidths of the streams that carry this worker's broadcasts to peers, in some memory.</summary>
    private Span<double> SortedBandwidths(Span<double> memory)
    {
        List<Neighbor> hops = FindOwnHops();
        Span<double> bandwidths = memory[..hops.Count];
        for (int i = 0; i < hops.Count; i++)
            bandwidths[i] = hops[i].Outbox.Bandwidth(context.Now);
        bandwidths.Sort();
        return bandwidths;
    }

    /// <summary>Returns the neighbors through which this worker's broadcasts reach peers, in the reused list.</summary>
    /// <remarks>A relay that only keeps the model sets the pace of a worker that has no peers.</remarks>
    private List<Neighbor> FindOwnHops()
    {
        _hops.Clear();
        for (int i = 0; i < _all.Count; i++)
        {
            Neighbor neighbor = _all.GetValueAtIndex(i);
            if (neighbor.Sender is not null && (neighbor != Relay || CountBehindRelay() > 0 || (_feedsRelay && _sources == 0)))
                _hops.Add(neighbor);
        }

        return _hops;
    }

    /// <summary>Returns the neighbors that want a worker's broadcasts. The list is valid until the next search.</summary>
    private List<Neighbor> FindSubscribers(ulong origin)
    {
        _hops.Clear();
        for (int i = 0; i < _all.Count; i++)
        {
            if (_all.GetValueAtIndex(i).Wants(origin))
                _hops.Add(_all.GetValueAtIndex(i));
        }

        return _hops;
    }

    /// <summary>Returns the number of peers that are connected to the relay, and to which this worker has no stream of its own.</summary>
    private int CountBehindRelay()
    {
        int count = 0;
        foreach (ulong worker in Relay?.Routes.Heard ?? [])
        {
            if (worker != context.Id && !SendsTo(worker))
                count++;
        }

        return count;
    }

    private void UpdateFeedsRelay() => _feedsRelay = context.Peers.Relay is { Keeps: true } && Relay is { Sender: not null };

    private bool IsDirectSource(ulong peer) => _all[peer].Receivers > 0 && !context.Peers.IsRelay(peer);

    /// <summary>Returns the known workers among some that have no route yet, and adds them to those that have one.</summary>
    private ulong[] Claim(IEnumerable<ulong> offered, HashSet<ulong> routed)
    {
        ulong[] wanted = [.. offered.Except(routed).Where(worker => context.Peers.Find(worker) is not null)];
        routed.UnionWith(wanted);
        return wanted;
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

    private void Queue(Neighbor neighbor, Frame frame, bool setsPace, long maxBytes = long.MaxValue)
    {
        // A lost packet or a held receipt stalls a stream for a moment, and the pace then makes up for that.
        TimeSpan grace = setsPace ? FrameReceiver.MaxTimeouts * context.Options.Timeout : TimeSpan.Zero;
        neighbor.Outbox.Add(frame, _queueTimeout, maxBytes, grace);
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

        /// <summary>The routes that the peer has sent.</summary>
        public Routes Routes { get; set; } = Routes.None;

        /// <summary>The routes that the current stream has sent to the peer.</summary>
        public Routes? Told { get; set; }

        /// <summary>The number of workers whose packets share the stream to the peer: this one, and those that it forwards.</summary>
        public int Origins => 1 + Routes.Wanted.Length;

        public bool Wants(ulong origin) => Sender is not null && Routes.Wanted.Contains(origin);
    }
}
