using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Membership;
using Dpwa.Configuration;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>A worker's sessions with all of its rendezvous addresses.</summary>
/// <remarks>The addresses at which a relay answers are the worker's routes to peers that it cannot reach directly.</remarks>
internal sealed class RendezvousSessions : IRelays
{
    private readonly Lock _lock = new();
    private readonly RpcEndpoint _endpoint;
    private readonly RendezvousSession[] _all;
    private volatile RendezvousSession? _chosen;

    public RendezvousSessions(RpcEndpoint endpoint, AddressGossip addresses, Heartbeats heartbeats, Func<ModelOffer> offer)
    {
        _endpoint = endpoint;
        _all =
        [
            .. from text in endpoint.Options.Discovery!.Seeds
               let address = HostAndPort.TryParse(text)!.Anyone
               select new RendezvousSession(endpoint, addresses, heartbeats, address) { Offer = offer, Answered = Choose },
        ];
    }

    /// <inheritdoc cref="Calls.Saved"/>
    public ModelOffer? Saved => _chosen?.Saved ?? Array.Find(_all, static session => session.Saved is not null)?.Saved;

    /// <inheritdoc/>
    public TimeSpan? ReachableSince => _all.Min(session => session.RelaysSince);

    /// <inheritdoc/>
    public bool HasMetWorker => Array.Exists(_all, static session => session.HasMetWorker);

    /// <inheritdoc/>
    public string? EndedBy => Array.Find(_all, static session => session.EndedBy is not null)?.EndedBy;

    public void Start()
    {
        foreach (RendezvousSession session in _all)
            _endpoint.RunInBackground(session.RunAsync);
    }

    /// <summary>Tries the relays in the order of the token, so that a second one carries nothing while the first works.</summary>
    public async ValueTask<IDuplex> ConnectAsync(WorkerAddress peer)
    {
        TransportException? failed = null;
        foreach (RendezvousSession session in _all.Where(session => session.RelaysSince is not null))
        {
            try
            {
                return await session.Client.OpenCircuitAsync(peer.Name).ConfigureAwait(false);
            }
            catch (TransportException e)
            {
                failed = e;
            }
        }

        throw failed ?? new(new(FailureKind.NoRoute, $"{peer.Name} cannot be reached, because no relay responds"));
    }

    /// <summary>Selects the relay for broadcasts and models as all workers do: the first that answers, preferably one that keeps.</summary>
    private void Choose()
    {
        lock (_lock)
        {
            RendezvousSession session = _all.OrderBy(one => (one.RelaysSince is null, one.Saved is null)).First();
            _chosen = session;
            if (_endpoint.Peers.Relay is { } relay && relay.Address == session.Client.AsRelay && relay.Keeps == session.Saved.HasValue)
                return;
            _endpoint.Peers.Relay = new(session.Client.AsRelay, session.Saved.HasValue);
        }

        _endpoint.Connections.Drop(Relay.Id);
    }
}
