using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>Asks to turn a new connection into a stream of frames.</summary>
/// <param name="Method">The name of the sender's method.</param>
/// <param name="Subscribes">Whether the frames flow from the receiver of the request to its sender.</param>
internal readonly record struct StreamRequest(string Method, bool Subscribes) : IMessage
{
    public MessageType Type => MessageType.StreamRequest;

    public static StreamRequest Read(ICall call) =>
        call.Read(Schema.StreamRequest.Parser, static fields => new StreamRequest(Untrusted.Text(fields.Method), fields.Subscribes));

    public void Write(ref WireWriter writer) => writer.Message(new Schema.StreamRequest { Method = Method, Subscribes = Subscribes });
}

/// <summary>Keeps a stream of frames open to and from every peer that can be reached, for one run.</summary>
/// <remarks>
/// Each direction has its own connection, so that neither waits for the other, or for a download. A worker opens the streams on which it
/// sends. If a peer does not do the same, perhaps because this worker is behind NAT, this worker opens that direction too.
/// </remarks>
/// <param name="endpoint">This side.</param>
/// <param name="owner">The method.</param>
/// <param name="relayed">The peers behind the relay, if that forwards the method's broadcasts; null to use a circuit to each.</param>
internal sealed class StreamMesh(RpcEndpoint endpoint, StreamOwner owner, RelayedPeers? relayed = null) : IStreams
{
    /// <summary>The longest time between two attempts to open the missing streams, and between two updates of the routes.</summary>
    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(250);

    /// <summary>The least pause between two updates, for each peer. When many workers start, each of them causes several.</summary>
    private static readonly TimeSpan PausePerPeer = TimeSpan.FromMilliseconds(2);

    /// <summary>The value in <see cref="_notBefore"/> while an attempt is in progress.</summary>
    private static readonly TimeSpan WhileDialing = TimeSpan.MaxValue;

    private readonly Lock _lock = new();
    private readonly Alarm _alarm = new(endpoint);
    private readonly Neighbors _neighbors = new(endpoint, endpoint.Upload);
    private readonly SequenceTracker _sequences = new();
    private readonly List<Link> _links = [];

    /// <summary>The time before which each peer is not dialed again.</summary>
    private readonly Dictionary<ulong, TimeSpan> _notBefore = [];

    private volatile bool _isClosed;

    public INeighbors Neighbors => _neighbors;

    public double MissedShare => _sequences.MissedShare;

    public long BytesForwarded => _neighbors.BytesForwarded;

    /// <summary>Called in a relay with the content of each broadcast, after that has been forwarded.</summary>
    public Action<Link, ReadOnlySpan<byte>>? Heard { get; init; }

    private bool IsRunning => !_isClosed && !endpoint.IsClosing;

    public void ResetMissedShare() => _sequences.Reset();

    public void Start()
    {
        endpoint.Connections.AreCircuitsIdle = relayed is not null;
        endpoint.RunInBackground(RunAsync);
    }

    public void Close()
    {
        _isClosed = true;
        endpoint.Connections.AreCircuitsIdle = false;
        Abort(static _ => true);
        _neighbors.RetireAll();
        _alarm.Ring();
    }

    public async ValueTask AnswerAsync(ICall call)
    {
        var link = (Link)call;
        var request = StreamRequest.Read(link);
        if (request.Method != owner.Method || link.Record is not { } peer)
        {
            await MethodMismatch.RefuseAsync(link, owner.Method).ConfigureAwait(false);
            return;
        }

        bool sends = request.Subscribes;
        link.Answer(MessageType.Stream);
        owner.Contacts?.Note(peer, failure: default);
        lock (_lock)
        {
            if (_notBefore.GetValueOrDefault(peer.Id) != WhileDialing)
                _notBefore.Remove(peer.Id);
        }

        if (!sends)
            _alarm.Ring();
        await ServeAsync(link, peer, sends).ConfigureAwait(false);
    }

    /// <summary>Opens the missing streams, ends the obsolete ones and updates the routes, until the mesh is closed.</summary>
    private async Task RunAsync()
    {
        while (IsRunning)
        {
            PeerRecord? relay = relayed is null ? null : endpoint.Peers.Relay?.Record;
            relayed?.Update(_neighbors.RoutesOfRelay);
            bool isDialing = IsDialing();
            foreach (ulong id in endpoint.Peers.Ids.Take(GossipMethods.MaxOneWayWorkers))
                DialIfMissing(id, isDialing);
            if (relay is not null)
                DialIfMissing(relay.Id, isDialing);
            Abort(link => IsObsolete(link, relay));
            _neighbors.UpdateRoutes(relayed);

            TimeSpan pause = Math.Min(endpoint.Peers.Count, GossipMethods.MaxOneWayWorkers) * PausePerPeer;
            await endpoint.PauseAsync(pause).ConfigureAwait(false);
            await _alarm.WaitAsync(Tick - pause).ConfigureAwait(false);
        }
    }

    /// <summary>Returns true if a stream leads to a relay that another has replaced, to a removed peer, or is a needless circuit.</summary>
    private bool IsObsolete(Link link, PeerRecord? relay)
    {
        if (link.Peer == relay?.Id)
            return link.Record != relay;
        if (link.Duplex.IsRelayed && relayed?.Admitted.Contains(link.Peer) is true)
            return true;
        return endpoint.Peers.Find(link.Peer) is null;
    }

    /// <summary>Returns true if only a direct connection would do for a peer, and none has ever worked; otherwise, false.</summary>
    private bool IsLeftToRelay(PeerRecord peer) => MustBeDirect(peer) && peer.Route == PeerRoute.Relayed;

    /// <summary>Returns true if the relay forwards a peer's broadcasts, so that no stream needs a circuit; otherwise, false.</summary>
    private bool MustBeDirect(PeerRecord peer) =>
        relayed is not null && endpoint.Dialer.Relays?.ReachableSince is not null && !relayed.NeedsCircuit(peer.Id);

    private bool IsDialing()
    {
        lock (_lock)
            return _notBefore.ContainsValue(WhileDialing);
    }

    private void DialIfMissing(ulong id, bool isDialingOthers)
    {
        (TimeSpan? sendsSince, bool receives) = _neighbors.StateOf(id);

        // Once this worker sends, the peer has one tick to open the opposite stream itself. A relay never does.
        bool isIncomingOverdue = !receives && (endpoint.Now >= sendsSince + Tick || endpoint.Peers.IsRelay(id));
        if (sendsSince is not null && !isIncomingOverdue)
            return;
        if (endpoint.Peers.Find(id) is not { HasAddress: true } || endpoint.Peers.Record(id) is not { } peer || IsLeftToRelay(peer))
            return;

        // Calls through a relay take turns. While this worker's are waiting, the peer's probably are too, so its stream is not overdue.
        if (sendsSince is not null && isDialingOthers && peer.Route == PeerRoute.Relayed)
            return;
        lock (_lock)
        {
            if (endpoint.Now < _notBefore.GetValueOrDefault(id) || peer.ScoreIfAvailable(endpoint.Now) is null)
                return;
            _notBefore[id] = WhileDialing;
        }

        endpoint.RunInBackground(() => DialAsync(peer, sends: sendsSince is null));
    }

    private async Task DialAsync(PeerRecord peer, bool sends)
    {
        TimeSpan began = endpoint.Now;
        var request = new StreamRequest(owner.Method, Subscribes: !sends);
        bool isDirect = MustBeDirect(peer);
        using ResponseLease response = await endpoint.Connections.AskExclusivelyAsync(peer, request, isDirect).ConfigureAwait(false);
        lock (_lock)
            _notBefore[peer.Id] = endpoint.Now + Tick;
        if (!response.Failure.Exists)
        {
            // The relay may have changed meanwhile, and this stream must then end.
            var link = (Link)response.Call!;
            link.Record = peer;
            owner.Contacts?.Note(peer, failure: default);
            await ServeAsync(link, peer, sends).ConfigureAwait(false);
            return;
        }

        // The loss of a relay is reported elsewhere, and a peer behind NAT has not failed.
        response.Call?.Abort();
        if (owner.Contacts is null || endpoint.Peers.IsRelay(peer.Id) || IsLeftToRelay(peer))
            return;
        Failure failure = await owner.Contacts.ExplainAsync(peer, response.Failure).ConfigureAwait(false);

        // The relay takes over from a direct route that has failed. If the peer is gone, the heartbeats report that.
        if (isDirect && failure.IsConnectFailure)
            failure = failure with { Kind = FailureKind.NoRoute };

        // A peer that sends to this worker is healthy, although it cannot be reached, and will open the other stream too.
        if (IsRunning && !_neighbors.StateOf(peer.Id).Receives)
            owner.Contacts.Ended(peer, failure, cost: endpoint.Now - began);
    }

    private async Task ServeAsync(Link link, PeerRecord peer, bool sends)
    {
        link.Watchdog.EndCall();
        lock (_lock)
            _links.Add(link);
        try
        {
            if (!_isClosed)
                await (sends ? SendAsync(link, peer) : ReceiveAsync(link, peer)).ConfigureAwait(false);
        }
        finally
        {
            link.Abort();
            lock (_lock)
                _links.Remove(link);
        }
    }

    private async Task SendAsync(Link link, PeerRecord peer)
    {
        FrameSender sender = _neighbors.BeginSending(peer, link.Duplex);
        try
        {
            await sender.RunAsync().ConfigureAwait(false);
        }
        finally
        {
            _neighbors.EndSending(peer.Id, sender);
        }
    }

    private async Task ReceiveAsync(Link link, PeerRecord peer)
    {
        _neighbors.BeginReceiving(peer.Id);
        try
        {
            var receiver = new FrameReceiver(
                endpoint, endpoint.Upload, link.Duplex, (kind, content) => Handle(link, peer, kind, content),
                backlog: () => _neighbors.BacklogOf(peer.Id));
            bool wasIntact = await receiver.RunAsync().ConfigureAwait(false);
            if (!wasIntact)
                owner.Contacts?.Note(peer, new(FailureKind.Checksum, $"{link.PeerName} sent data that was corrupted in transit"));
        }
        finally
        {
            _neighbors.EndReceiving(peer.Id);
        }
    }

    /// <summary>Forwards a frame if it is a broadcast, and delivers it.</summary>
    private void Handle(Link link, PeerRecord neighbor, FrameKind kind, ReadOnlySpan<byte> content)
    {
        if (kind is FrameKind.Broadcast or FrameKind.Burst)
        {
            _neighbors.Forward(neighbor.Id, content);
            Heard?.Invoke(link, content);
        }

        if (!TryDeliver(neighbor, kind, content))
            owner.Contacts?.Note(neighbor, new(FailureKind.Protocol, $"{endpoint.Describe(neighbor.Id)} sent a malformed message"));
    }

    /// <summary>Returns false if the frame is malformed.</summary>
    private bool TryDeliver(PeerRecord neighbor, FrameKind kind, ReadOnlySpan<byte> content) => kind switch
    {
        FrameKind.Broadcast or FrameKind.Burst or FrameKind.Forwarded => TryDeliverBroadcast(neighbor, kind, content),
        FrameKind.Direct => owner.Receive(neighbor.Id, neighbor, content),
        FrameKind.Routes => TryLearnRoutes(neighbor, content),
        FrameKind.KeepAlive => true,
        _ => false,
    };

    private bool TryLearnRoutes(PeerRecord neighbor, ReadOnlySpan<byte> content)
    {
        if (Routes.TryDecode(content) is not { } routes)
            return false;
        _neighbors.Learn(neighbor.Id, routes);
        _alarm.Ring();
        return true;
    }

    private bool TryDeliverBroadcast(PeerRecord neighbor, FrameKind kind, ReadOnlySpan<byte> content)
    {
        var reader = new WireReader(content);
        ulong origin = kind == FrameKind.Forwarded ? reader.Fixed<ulong>() : neighbor.Id;
        ushort sequence = reader.Fixed<ushort>();
        if (reader.HasFailed)
            return false;

        // A broadcast from an unknown worker, or one that has already arrived, is ignored but not malformed.
        if (endpoint.Peers.Record(origin) is not { } sender)
            return true;

        // The relay may not know yet that a worker of another run has taken this name.
        bool isFromRelay = endpoint.Peers.IsRelay(neighbor.Id);
        if (isFromRelay && relayed?.Trusts(origin) is not true)
            return true;
        if (!_sequences.IsNew(origin, sequence))
            return true;
        return owner.Receive(origin, isFromRelay ? sender : neighbor, reader.Rest);
    }

    private void Abort(Predicate<Link> isOver)
    {
        List<Link> over;
        lock (_lock)
            over = _links.FindAll(isOver);
        over.ForEach(static link => link.Abort());
    }
}
