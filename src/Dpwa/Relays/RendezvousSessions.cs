using Dpwa.Configuration;
using Dpwa.Discovery;
using Dpwa.Membership;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Relays;

/// <summary>A worker's sessions with all of its rendezvous addresses.</summary>
/// <remarks>The addresses at which a relay answers are the worker's routes to peers that it cannot reach directly.</remarks>
internal sealed class RendezvousSessions : IRelays
{
    private readonly Lock _lock = new();
    private readonly RpcEndpoint _endpoint;
    private readonly RendezvousSession[] _sessions;
    private volatile RendezvousSession? _chosen;

    public RendezvousSessions(RpcEndpoint endpoint, AddressGossip addresses, Heartbeats heartbeats, Func<ModelOffer> offer)
    {
        _endpoint = endpoint;
        _sessions =
        [
            .. from text in endpoint.Options.Discovery!.Seeds
               let address = HostAndPort.TryParse(text)!.Anyone
               select new RendezvousSession(endpoint, addresses, heartbeats, address) { Offer = offer, Answered = ChooseRelay },
        ];
    }

    /// <inheritdoc cref="Calls.Saved"/>
    public ModelOffer? Saved => _chosen?.Saved ?? Array.Find(_sessions, static session => session.Saved is not null)?.Saved;

    /// <inheritdoc/>
    public TimeSpan? ReachableSince => _sessions.Min(session => session.RelaysSince);

    /// <summary>Whether a relay has ever answered.</summary>
    public bool HasReachedRelay => Array.Exists(_sessions, static session => session.HasReachedRelay);

    /// <summary>The result of the last attempt to reach the token's first address.</summary>
    public Failure LastFailure => _sessions is [var first, ..] ? first.LastFailure : default;

    /// <inheritdoc/>
    public bool HasMetWorker => Array.Exists(_sessions, static session => session.HasMetWorker);

    /// <inheritdoc/>
    public string? EndedBy => Array.Find(_sessions, static session => session.EndedBy is not null)?.EndedBy;

    /// <inheritdoc cref="RendezvousSession.BestModel"/>
    public ModelOffer? BestModel => _chosen?.BestModel;

    /// <inheritdoc cref="RendezvousSession.FoundRunSuspended"/>
    public bool FoundRunSuspended => Array.Exists(_sessions, static session => session.FoundRunSuspended);

    /// <summary>Tells each relay that calls the run suspended that this worker continues it.</summary>
    public void ContinueRun()
    {
        foreach (RendezvousSession session in _sessions)
            session.HasJoinedRun = true;
    }

    public void Start()
    {
        foreach (RendezvousSession session in _sessions)
            _endpoint.RunInBackground(session.RunAsync);
    }

    /// <summary>Tries the relays in the order of the token, so that a second one carries nothing while the first works.</summary>
    public async ValueTask<IDuplex> ConnectAsync(WorkerAddress peer)
    {
        TransportException? failed = null;
        foreach (RendezvousSession session in _sessions.Where(session => session.RelaysSince is not null))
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

        throw failed ?? new TransportException(new(FailureKind.NoRoute, $"{peer.Name} cannot be reached, because no relay responds"));
    }

    /// <summary>
    /// Selects the relay for broadcasts and models. All workers must choose the same one, so it is the first in the token
    /// that answers, with a preference for one that keeps a model.
    /// </summary>
    private void ChooseRelay()
    {
        lock (_lock)
        {
            RendezvousSession session = _sessions
                .OrderByDescending(one => one.RelaysSince is not null)
                .ThenByDescending(one => one.Saved is not null)
                .First();
            _chosen = session;
            if (_endpoint.Peers.Relay is { } relay && relay.Address == session.Client.AsRelay && relay.Keeps == session.Saved.HasValue)
                return;
            _endpoint.Peers.Relay = new(session.Client.AsRelay, session.Saved.HasValue);
        }

        _endpoint.Connections.Drop(Relay.Id);
    }
}
