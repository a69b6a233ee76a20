using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Membership;
using Dpwa.Configuration;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>All addresses of a worker's token. Those at which a relay answers are its routes to peers that it cannot reach.</summary>
internal sealed class Seeds(RpcEndpoint endpoint, AddressGossip addresses, Heartbeats heartbeats) : IRelays
{
    private readonly Seed[] _all =
    [
        .. endpoint.Options.Discovery!.Seeds.Select(text => new Seed(endpoint, addresses, heartbeats, HostAndPort.TryParse(text)!.Anyone)),
    ];

    /// <inheritdoc/>
    public TimeSpan? ReachableSince => _all.Min(seed => seed.RelaysSince);

    /// <inheritdoc/>
    public bool HasMetWorker => Array.Exists(_all, static seed => seed.HasMetWorker);

    /// <inheritdoc/>
    public string? EndedBy => Array.Find(_all, static seed => seed.EndedBy is not null)?.EndedBy;

    public void Start()
    {
        foreach (Seed seed in _all)
            endpoint.RunInBackground(seed.RunAsync);
    }

    /// <summary>Tries the relays in the order of the token, so that a second one carries nothing while the first works.</summary>
    public async ValueTask<IDuplex> ConnectAsync(WorkerAddress peer)
    {
        TransportException? failed = null;
        foreach (Seed seed in _all.Where(seed => seed.RelaysSince is not null))
        {
            try
            {
                return await seed.OpenCircuitAsync(peer.Name).ConfigureAwait(false);
            }
            catch (TransportException e)
            {
                failed = e;
            }
        }

        throw failed ?? new(new(FailureKind.NoRoute, $"{peer.Name} cannot be reached, because no relay responds"));
    }
}
