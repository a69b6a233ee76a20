using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>
/// Manages the connections to peers. Requests can use a connection in either direction, so a peer behind a firewall can
/// take part through the connections that it opens.
/// </summary>
/// <remarks>
/// A request first waits for its turn, because only one call to each peer may be in progress. It then tries an open
/// connection, a new one if there is none or that was stale, and finally the one that the peer has opened. Incoming requests
/// go to the endpoint's owner. Any thread may call this class. The lock guards the two tables and the
/// <see cref="ConnectionLimits"/>, and evicted links are closed outside of it.
/// </remarks>
internal sealed class Connections(RpcEndpoint endpoint) : IConnectionPool
{
    private readonly Lock _lock = new();
    private readonly ConnectionLimits _limits = new(endpoint);
    private readonly RequestQueue _requests = new(endpoint.Dispatcher, endpoint.Host);

    // For each peer, the outgoing connection, and the incoming connection on which it last sent a request.
    private readonly Dictionary<ulong, Link> _mine = [];
    private readonly Dictionary<ulong, Link> _theirs = [];
    private Action<ulong>? _endTurn;

    private enum Purpose
    {
        /// <summary>A request waits for the connection, which is then kept for later ones.</summary>
        Call,

        /// <summary>The connection is opened ahead of any request.</summary>
        Spare,

        /// <summary>The caller owns the connection, as for a stream.</summary>
        Exclusive,

        /// <summary>The same, but it must not lead through a relay.</summary>
        ExclusiveAndDirect,
    }

    public bool ConnectsAhead { get; set; }

    public bool ExchangesAreMutual { get; set; }

    /// <summary>Whether the method's updates pass the relay without circuits, so that an idle one carries only heartbeats.</summary>
    public bool AreCircuitsIdle { get; set; }

    public bool IsThrottled => endpoint.Upload.IsOverLimit;

    public bool IsReady(PeerRecord peer) => Find(peer) is not null;

    public PeerRecord[] Kept()
    {
        lock (_lock)
            return [.. _limits.Kept.Select(link => link.Worker).OfType<PeerRecord>()];
    }

    /// <summary>Closes this worker's idle circuits, except for the newest few. Each costs the relay two connections.</summary>
    public void CloseSpareCircuits(int kept)
    {
        if (!AreCircuitsIdle)
            return;
        Link[] spare;
        lock (_lock)
            spare = [.. _limits.Kept.Where(link => link.Duplex.IsRelayed).Skip(kept)];
        foreach (Link link in spare.Where(link => link.IsIdle && endpoint.Now - link.LastCall > endpoint.Options.Timeout))
            link.Retire();
    }

    /// <inheritdoc cref="ITransport.AskAsync"/>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    public async ValueTask<ResponseLease> AskAsync<T>(PeerRecord peer, T request)
        where T : IMessage
    {
        await _requests.WaitForTurnAsync(peer.Id).ConfigureAwait(false);
        try
        {
            ResponseLease response = await AskOnAnyAsync(peer, request).ConfigureAwait(false);
            _endTurn ??= _requests.EndTurn;
            return response with { Turn = (_endTurn, peer.Id) };
        }
        catch
        {
            _requests.EndTurn(peer.Id);
            throw;
        }
    }

    /// <summary>
    /// Sends a request on a new connection that no other call uses, and that does not count towards the limit. The caller aborts the
    /// connection and then disposes the response. If <paramref name="isDirect"/>, no relay is tried.
    /// </summary>
    public async ValueTask<ResponseLease> AskExclusivelyAsync<T>(PeerRecord peer, T request, bool isDirect = false)
        where T : IMessage
    {
        try
        {
            Link link = await ConnectAsync(peer, isDirect ? Purpose.ExclusiveAndDirect : Purpose.Exclusive).ConfigureAwait(false);
            ResponseLease response = await AskOnAsync(link, peer, request).ConfigureAwait(false);
            if (response.Call is null)
                link.Abort();
            return response;
        }
        catch (TransportException e)
        {
            // A peer behind NAT is not unreachable as long as nobody has tried the relay.
            if (!isDirect || peer.Route != PeerRoute.Relayed)
                peer.IsUnreachable = true;
            return new ResponseLease(Call: null, e.Failure, e.InnerException);
        }
    }

    /// <summary>
    /// Sends a request on an open connection or a new one, and falls back to the peer's incoming connection if that fails.
    /// </summary>
    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<ResponseLease> AskOnAnyAsync<T>(PeerRecord peer, T request)
        where T : IMessage
    {
        Link? open = Find(peer, isForExchange: request.Type is MessageType.Offer or MessageType.MapRequest);
        TimeSpan began = endpoint.Now;
        ResponseLease response = default;
        bool needsNewConnection = true;
        if (open is not null)
        {
            TimeSpan idle = began - open.LastUsed;
            response = await AskOnAsync(open, peer, request).ConfigureAwait(false);
            needsNewConnection = response.Call is null && WasStale(open, idle) && !endpoint.IsClosing;
        }

        if (needsNewConnection)
        {
            try
            {
                Link opened = await ConnectAsync(peer).ConfigureAwait(false);
                response = await AskOnAsync(opened, peer, request).ConfigureAwait(false);
            }
            catch (TransportException e)
            {
                response = new ResponseLease(Call: null, e.Failure, e.InnerException);
                peer.IsUnreachable = true;
            }
        }

        bool hasFailed = response is { Call: null, Failure.IsNormal: false } && !endpoint.IsClosing;
        if (!hasFailed)
            return response;
        if (Find(_theirs, peer.Id) is not { } theirs || theirs == open)
            return response;

        // If the incoming connection has been silent too, the peer is stalled, and retrying there would only double the
        // wait.
        if (response.Failure.Kind == FailureKind.TimedOut && theirs.LastUsed <= began + (endpoint.Now - began) / 2)
            return response;
        peer.IsUnreachable = true;
        return await AskOnAsync(theirs, peer, request).ConfigureAwait(false);
    }

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<ResponseLease> AskOnAsync<T>(Link link, PeerRecord peer, T request)
        where T : IMessage
    {
        if (endpoint.IsClosing && !link.IsUsed)
            return new ResponseLease(Call: null, new Failure(FailureKind.Leaving, "the request was canceled"));
        TimeSpan asked = endpoint.Now;
        Envelope envelope = endpoint.NewEnvelope(request.Type, request.Type.IsForAnyone() ? 0 : peer.Id);
        await link.AskAsync(envelope, request).ConfigureAwait(false);
        return ResponseOn(link, peer, envelope, asked);
    }

    /// <summary>
    /// Returns true if a request has failed because its connection was stale: the peer was restarted, or a firewall has dropped the state
    /// of the idle connection.
    /// </summary>
    private bool WasStale(Link link, TimeSpan idle) => link.HasEnded && link.End.Failure.Kind switch
    {
        FailureKind.None => true,
        FailureKind.Broken or FailureKind.Closed => link.IsUsed,
        FailureKind.TimedOut => link.IsUsed && idle >= endpoint.Options.Timeout,
        _ => false,
    };

    /// <summary>Returns the validated response to a request, or the failure.</summary>
    private ResponseLease ResponseOn(Link link, PeerRecord peer, in Envelope request, TimeSpan asked)
    {
        if (link is { HasEnded: true, End.Failure.Exists: true })
            return new ResponseLease(Call: null, link.End.Failure);
        if (link.HasEnded)
            return new ResponseLease(Call: null, new Failure(FailureKind.Closed, $"{link.PeerName} closed the connection"));
        if (link.State != LinkState.Calling)
            return new ResponseLease(Call: null, link.Busy);
        if (MessageChecks.OfAnswer(link, request) is { Text: not null } fault)
        {
            link.Abort();
            link.Release();
            return new ResponseLease(Call: null, fault);
        }

        endpoint.MessageReceived(link);
        peer.Answered(endpoint.Now, endpoint.Now - asked, isOnOwnConnection: link.IsOutgoing);
        if (link.Message.Type == MessageType.Refusal)
            return new(link, MessageChecks.OfRefusal(link, link.Message.Envelope.Reason));
        return new ResponseLease(link, Failure: default);
    }

    /// <summary>
    /// Returns an open connection for a request to a peer, or null if this worker should open one. Simultaneous requests on
    /// one connection collide, so pulls prefer their own. Swaps can share one.
    /// </summary>
    public Link? Find(PeerRecord peer, bool isForExchange = true)
    {
        if (Find(_mine, peer.Id) is { } mine)
            return mine;
        if (Find(_theirs, peer.Id) is not { } theirs)
            return null;

        if (peer.IsUnreachable)
            return theirs;
        if (isForExchange && ExchangesAreMutual)
            return theirs;
        if (peer.HasAccepted)
            return null;

        // The peer has never accepted a connection, so an attempt may time out. With ConnectsAhead, no step should wait for that,
        // and after its last step, a worker has no exchanges that could collide.
        return ConnectsAhead || endpoint.HasFinished ? theirs : null;
    }

    /// <summary>Returns true if a connection to a peer is open, whichever side has opened it; otherwise, false.</summary>
    public bool IsConnected(ulong peer) => (Find(_mine, peer) ?? Find(_theirs, peer)) is not null;

    /// <summary>Opens a connection without a request, so that no call has to wait for it. Returns null if that fails.</summary>
    public async ValueTask<Link?> TryOpenAsync(PeerRecord peer)
    {
        try
        {
            Link link = await ConnectAsync(peer, Purpose.Spare).ConfigureAwait(false);
            return link.HasEnded ? null : link;
        }
        catch (TransportException)
        {
            return null;
        }
    }

    /// <summary>Serves a connection that a peer has opened.</summary>
    public async ValueTask AcceptedAsync(IDuplex duplex)
    {
        var link = new Link(duplex, endpoint);
        if (TryAdmit(link))
            await ServeAsync(link).ConfigureAwait(false);
        link.Endpoint.Connections.Ended(link);
    }

    private static ValueTask ServeAsync(Link link) =>
        link.ServeAsync(static own => own.Endpoint.Connections.AnswerAsync(own), static own => own.Endpoint.Connections.Notified(own));

    /// <summary>Takes over a connection that another endpoint on the same port has accepted, and answers its request.</summary>
    private ValueTask AdoptAsync(Link link)
    {
        link.Endpoint.Connections.Detach(link);
        link.Endpoint = endpoint;
        TryAdmit(link);
        return AnswerAsync(link);
    }

    /// <summary>Counts an incoming connection, and closes one if there are too many. Returns false if that is this one.</summary>
    private bool TryAdmit(Link link)
    {
        Link? evicted;
        lock (_lock)
            evicted = _limits.Accepted(link);
        evicted?.Abort();
        return evicted != link;
    }

    /// <summary>Answers a request. From now on, this worker can ask the peer on the same connection, too.</summary>
    private ValueTask AnswerAsync(Link link)
    {
        if (endpoint.Route?.Invoke(link) is { } other)
            return other.Connections.AdoptAsync(link);
        if (endpoint.Misdirected(link.Message.Envelope) is { } reason)
            return link.RefuseAsync(reason);
        Register(link);
        if (!link.Message.Type.IsRequest())
            return link.RefuseAsync(RefusalReason.Unsupported);
        return endpoint.Owner?.AnswerAsync(link) ?? link.RefuseAsync(RefusalReason.Unsupported);
    }

    /// <summary>
    /// Dispatches a peer's heartbeat or goodbye. One from an unknown sender closes the connection without an explanation.
    /// </summary>
    private void Notified(Link link)
    {
        bool isFromOtherPeer = link.Peer != 0 && link.Message.Sender != link.Peer;
        if (endpoint.Misdirected(link.Message.Envelope) is not null || isFromOtherPeer)
        {
            link.Abort();
            return;
        }

        if (link.Message.Type != MessageType.Goodbye)
            Register(link);
        if (link.Record is not null)
            endpoint.Owner?.Notified(link);
        else
            link.Abort();

        // Record the goodbye before the link ends. The next request then finds the port closed, and must know why.
        if (link.Message.Type == MessageType.Goodbye && link.Message.Sender == link.Peer)
            NoteGoodbye(link);
    }

    private void NoteGoodbye(Link link)
    {
        if (endpoint.Peers.Record(link.Peer) is not { } peer)
            return;
        bool isFirst = peer.SaidGoodbye(endpoint.Now, link.Message.Incarnation, endpoint.Peers.NextRandom());
        if (isFirst)
            endpoint.Log.PeerLeft(endpoint.NameOf(link.Peer));
    }

    /// <summary>Records the sender of a request or a heartbeat as the peer of its connection.</summary>
    private void Register(Link link)
    {
        // Once this worker uses a connection for its own requests, its peer is fixed. Otherwise, two peers would share it.
        if (link.CarriesOwnRequests && link.Message.Sender != link.Peer)
            throw new TransportException(new Failure(FailureKind.Protocol, $"{link.PeerName} sent a request under another worker's name"));
        endpoint.MessageReceived(link);
        Link? evicted;
        lock (_lock)
        {
            link.Peer = link.Message.Sender;
            if (link is { Record: not null, IsOutgoing: false, Message.Type: not MessageType.StreamRequest })
            {
                _theirs[link.Peer] = link;
                link.CarriesOwnRequests = true;
            }

            evicted = _limits.Used(link);
        }

        if (evicted == link)
            link.Abort();
        else
            evicted?.Retire();
    }

    /// <summary>
    /// Tells the peers that this worker shuts down, and ends the connections. Returns false if a call is still in progress; call it again
    /// then.
    /// </summary>
    public bool TryClose(byte[] record)
    {
        bool areClosed = true;
        foreach (Link link in All())
            areClosed &= link.TrySayGoodbye(record);
        return areClosed;
    }

    /// <summary>Aborts the connections with a call in progress.</summary>
    public void AbortBusy()
    {
        foreach (Link link in All().Where(link => !link.IsIdle))
            link.Abort();
    }

    /// <summary>With a pull, the peer may still need the connection for the opposite direction.</summary>
    public void Finished(PeerRecord peer)
    {
        if (ExchangesAreMutual && _limits.RarelyMeetsAgain)
            Release(peer.Id);
    }

    /// <inheritdoc/>
    public void Release(ulong peer)
    {
        if (!ConnectsAhead)
            Find(_mine, peer)?.Retire();
    }

    /// <summary>Ends the connections to a peer that has been removed or has moved.</summary>
    public void Drop(ulong peer)
    {
        Find(_mine, peer)?.Abort();
        Find(_theirs, peer)?.Abort();
    }

    /// <summary>Exempts a connection from the limits, because it no longer carries requests.</summary>
    public void Detach(Link link)
    {
        lock (_lock)
            _limits.Remove(link);
    }

    public Link[] All()
    {
        lock (_lock)
            return _limits.All;
    }

    private Link? Find(Dictionary<ulong, Link> links, ulong peer)
    {
        lock (_lock)
            return links.GetValueOrDefault(peer) is { HasEnded: false } link ? link : null;
    }

    /// <summary>Opens a connection, and resumes the caller on that connection's thread.</summary>
    /// <exception cref="TransportException">The peer cannot be reached.</exception>
    private ValueTask<Link> ConnectAsync(PeerRecord peer, Purpose purpose = Purpose.Call)
    {
        WorkerAddress[] addresses = endpoint.Peers.AddressesOf(peer.Id);
        if (addresses.Length == 0 && endpoint.Dialer.OnlyRoute is null)
            throw new TransportException(new Failure(FailureKind.Unreachable, $"the address of {endpoint.NameOf(peer.Id)} is not known"));
        var opened = new TaskCompletionSource<Link>();
        endpoint.Dispatcher.BeforeWait();
        endpoint.Host.Run(async () =>
        {
            Link link;
            try
            {
                endpoint.Dispatcher.WaitUntilDispatched();
                ValueTask<IDuplex> dialing = purpose == Purpose.Call
                    ? endpoint.Dialer.CallAsync(peer, addresses)
                    : endpoint.Dialer.ConnectAsync(peer, addresses, isDirect: purpose == Purpose.ExclusiveAndDirect);
                link = new Link(await dialing.ConfigureAwait(false), endpoint, peer.Id);
            }
            catch (Exception e)
            {
                // The caller waits for the connection, so every exception must reach it.
                using (endpoint.Dispatcher.Continue())
                    opened.SetException(e as TransportException ?? new(endpoint.Unexpected(e)));
                return;
            }

            if (purpose == Purpose.Spare)
                link.Record = peer;
            if (purpose is Purpose.Call or Purpose.Spare)
                Keep(link, isSpare: purpose == Purpose.Spare);
            using (endpoint.Dispatcher.Continue())
                opened.SetResult(link);
            await ServeAsync(link).ConfigureAwait(false);
            Ended(link);
        });
        return new(opened.Task);
    }

    /// <summary>Keeps a new connection for later calls. A spare one is closed if another was opened in the meantime.</summary>
    private void Keep(Link link, bool isSpare)
    {
        Link? evicted = null;
        Link? redundant;
        lock (_lock)
        {
            Link? existing = Find(_mine, link.Peer);
            if (isSpare && existing is not null)
            {
                redundant = link;
            }
            else
            {
                redundant = existing;
                _mine[link.Peer] = link;
                evicted = _limits.Opened(link);
            }
        }

        evicted?.Retire();
        redundant?.Retire();
    }

    private void Ended(Link link)
    {
        link.Dispose();
        lock (_lock)
        {
            _limits.Remove(link);
            Dictionary<ulong, Link> links = link.IsOutgoing ? _mine : _theirs;
            if (links.GetValueOrDefault(link.Peer) == link)
                links.Remove(link.Peer);
        }

        LinkEndReport.Publish(endpoint, link);
    }
}
