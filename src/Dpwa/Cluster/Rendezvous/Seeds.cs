using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Membership;
using Dpwa.Configuration;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>All addresses of a worker's token. Those at which a relay answers are its routes to peers that it cannot reach.</summary>
internal sealed class Seeds : IRelays
{
    private readonly Lock _lock = new();
    private readonly RpcEndpoint _endpoint;
    private readonly Seed[] _all;
    private volatile Seed? _chosen;

    public Seeds(RpcEndpoint endpoint, AddressGossip addresses, Heartbeats heartbeats, Func<ModelOffer> offer)
    {
        _endpoint = endpoint;
        _all =
        [
            .. from text in endpoint.Options.Discovery!.Seeds
               select new Seed(endpoint, addresses, heartbeats, HostAndPort.TryParse(text)!.Anyone) { Offer = offer, Answered = Choose },
        ];
    }

    /// <inheritdoc cref="Calls.Saved"/>
    public ModelOffer? Saved => _chosen?.Saved ?? Array.Find(_all, static seed => seed.Saved is not null)?.Saved;

    /// <inheritdoc/>
    public TimeSpan? ReachableSince => _all.Min(seed => seed.RelaysSince);

    /// <inheritdoc/>
    public bool HasMetWorker => Array.Exists(_all, static seed => seed.HasMetWorker);

    /// <inheritdoc/>
    public string? EndedBy => Array.Find(_all, static seed => seed.EndedBy is not null)?.EndedBy;

    public void Start()
    {
        foreach (Seed seed in _all)
            _endpoint.RunInBackground(seed.RunAsync);
    }

    /// <summary>Tries the relays in the order of the token, so that a second one carries nothing while the first works.</summary>
    public async ValueTask<IDuplex> ConnectAsync(WorkerAddress peer)
    {
        TransportException? failed = null;
        foreach (Seed seed in _all.Where(seed => seed.RelaysSince is not null))
        {
            try
            {
                return await seed.Client.OpenCircuitAsync(peer.Name).ConfigureAwait(false);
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
            Seed seed = _chosen = _all.OrderBy(one => (one.RelaysSince is null, one.Saved is null)).First();
            if (_endpoint.Peers.Relay is var (address, keeps) && address == seed.Client.AsRelay && keeps == seed.Saved.HasValue)
                return;
            _endpoint.Peers.Relay = new(seed.Client.AsRelay, seed.Saved.HasValue);
        }

        _endpoint.Connections.Drop(Relay.Id);
    }
}
