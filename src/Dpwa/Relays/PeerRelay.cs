using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>
/// Lets a worker act as a <see cref="Relay"/> during the final merge, for two peers that cannot reach each other.
/// </summary>
/// <remarks>
/// During training, a reachable worker forwards the broadcasts of workers behind NAT. The final merge needs calls between them too.
/// The caller asks the reachable worker for a circuit, and that worker asks the callee, on their existing connection, to call back.
/// This class implements all three roles.
/// </remarks>
internal sealed class PeerRelay(RpcEndpoint endpoint)
{
    /// <summary>The number of connected workers that a caller tries as its relay.</summary>
    private const int MaxCandidates = 3;

    private readonly CircuitBroker _broker = new(endpoint, admission: null);
    private readonly CallAcceptor _acceptor = new(endpoint);

    /// <summary>The calls that wait at this worker, and its circuits.</summary>
    private int _calls;

    /// <summary>Connects to a peer through one of the workers that this one has dialed. Returns null if none leads to it.</summary>
    public async ValueTask<IDuplex?> TryConnectAsync(PeerRecord peer)
    {
        IEnumerable<PeerRecord> connected = endpoint.ConnectedPeers.Distinct().Select(endpoint.Peers.Record).OfType<PeerRecord>();
        IEnumerable<PeerRecord> candidates = connected.Where(one => one.Route == PeerRoute.Direct).OrderByDescending(one => one.HeardAt);
        foreach (PeerRecord relay in candidates.Take(MaxCandidates))
        {
            if (await TryOpenAsync(relay, endpoint.NameOf(peer.Id)).ConfigureAwait(false) is { } duplex)
                return duplex;
        }

        return null;
    }

    /// <summary>Answers a request for a circuit as the peer relay, or a request to call back as the callee.</summary>
    public ValueTask AnswerAsync(Link link)
    {
        if (endpoint.Peers.Record(link.Peer) is not { } sender)
            return link.RefuseAsync(RefusalReason.NotAPeer);
        if (link.Message.Type == MessageType.CallBackRequest)
            return CallBackAsync(link, sender);
        if (link.CarriesOwnRequests)
            return link.RefuseAsync(RefusalReason.Unsupported);

        // From here on, this worker is the relay. A callee that calls back asks for any caller, while a caller names its callee.
        string name = CircuitMessage.Read(link).Peer;
        if (name is RendezvousClient.AnyCaller)
            return _broker.AcceptAsync(link);
        if (endpoint.Peers.Record(NameHash.Of(name)) is not { } callee || !endpoint.IsConnected(callee.Id))
            return link.RefuseAsync(RefusalReason.NotReady);
        return CallAsync(link, callee);
    }

    /// <summary>Serves a call until its circuit ends. Calls are exempt from the limit on connections, so they have their own.</summary>
    private async ValueTask CallAsync(Link link, PeerRecord callee)
    {
        int calls = Interlocked.Increment(ref _calls);
        try
        {
            if (calls > CircuitBroker.MaxCalls(endpoint.Peers.WorkerCount))
            {
                link.Refuse(RefusalReason.Busy);
                return;
            }

            // The broker refuses a callee for which no call waits, so the call must be queued before the callee hears of it.
            ValueTask call = _broker.CallAsync(link, callee.Id);
            endpoint.RunInBackground(() => endpoint.GetAsync(callee, new RawMessage(MessageType.CallBackRequest), maxBody: 0).AsTask());
            await call.ConfigureAwait(false);
        }
        finally
        {
            Interlocked.Decrement(ref _calls);
        }
    }

    /// <summary>The peer relay vouches for the caller's name, so a worker takes such calls only when it has finished training.</summary>
    private ValueTask CallBackAsync(Link link, PeerRecord relay)
    {
        if (!endpoint.HasFinished)
            return link.RefuseAsync(RefusalReason.NotReady);
        if (!_acceptor.TryAccept(() => TryOpenAsync(relay, RendezvousClient.AnyCaller)))
            return link.RefuseAsync(RefusalReason.Busy);
        return link.AnswerAsync(new RawMessage(MessageType.CallBack));
    }

    private async ValueTask<IDuplex?> TryOpenAsync(PeerRecord relay, string peer)
    {
        foreach (WorkerAddress address in endpoint.Peers.AddressesOf(relay.Id))
        {
            try
            {
                return await new RendezvousClient(endpoint, address).OpenPeerCircuitAsync(peer).ConfigureAwait(false);
            }
            catch (TransportException)
            {
                // The caller reports the failure of the direct route.
            }
        }

        return null;
    }
}
