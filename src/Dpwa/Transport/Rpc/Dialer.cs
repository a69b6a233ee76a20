using Dpwa.Execution;
using Dpwa.Peers;

namespace Dpwa.Transport.Rpc;

/// <summary>The relays of a run, as one worker sees them.</summary>
internal interface IRelays
{
    /// <summary>The time since which a relay has answered without a break; null if none answers.</summary>
    TimeSpan? ReachableSince { get; }

    /// <summary>Whether a worker, possibly this one, has answered at an address of the token instead of a relay.</summary>
    bool HasMetWorker { get; }

    /// <summary>A worker that has told a relay that the run is complete; null if none has.</summary>
    string? EndedBy { get; }

    /// <summary>Connects to a peer through a relay.</summary>
    /// <exception cref="TransportException">No relay leads to the peer.</exception>
    ValueTask<IDuplex> ConnectAsync(WorkerAddress peer);
}

/// <summary>Chooses the route to a peer: its own addresses, or else a relay. The route that has worked is tried first.</summary>
internal sealed class Dialer(WorkerContext context, IHost host)
{
    /// <summary>The relays; null if the run can have none.</summary>
    public IRelays? Relays { get; set; }

    /// <summary>Opens all connections of a tool that talks to one peer; null to use the peers' addresses.</summary>
    public Func<ValueTask<IDuplex>>? OnlyRoute { get; set; }

    /// <summary>Connects to a peer through another worker, or returns null.</summary>
    public Func<PeerRecord, ValueTask<IDuplex?>>? ThroughPeerRelay { get; set; }

    /// <summary>Like <see cref="ConnectAsync"/>, but after the last step, a peer behind NAT is called through another worker.</summary>
    public async ValueTask<IDuplex> CallAsync(PeerRecord peer, WorkerAddress[] addresses)
    {
        bool needsHub = context.HasFinished && peer is { IsUnreachable: true, Route: not PeerRoute.Direct } && ThroughPeerRelay is not null;
        return (needsHub ? await ThroughPeerRelay!(peer).ConfigureAwait(false) : null)
            ?? await ConnectAsync(peer, addresses).ConfigureAwait(false);
    }

    /// <summary>Opens a connection. It may block the thread.</summary>
    /// <exception cref="TransportException">The peer cannot be reached. If a relay was tried, the failure is its.</exception>
    public async ValueTask<IDuplex> ConnectAsync(PeerRecord peer, WorkerAddress[] addresses)
    {
        if (OnlyRoute is not null)
            return await OnlyRoute().ConfigureAwait(false);
        IEnumerable<(WorkerAddress Address, bool IsRelayed)> routes = addresses.Select(address => (address, false));
        bool hasRelay = Relays?.ReachableSince is not null || peer.Route == PeerRoute.Relayed;
        if (peer.Route == PeerRoute.Relayed)
            routes = routes.Prepend((addresses[^1], true));
        else if (hasRelay && !context.Peers.IsRelay(peer.Id))
            routes = routes.Append((addresses[^1], true));

        TransportException? failed = null;
        foreach ((WorkerAddress address, bool isRelayed) in routes)
        {
            try
            {
                IDuplex duplex = await OpenAsync(address, isRelayed).ConfigureAwait(false);
                peer.Route = isRelayed && peer.Route != PeerRoute.Direct ? PeerRoute.Relayed : PeerRoute.Direct;
                return duplex;
            }
            catch (TransportException e)
            {
                // A refusal at an address that has never worked may come from a firewall, or from another machine.
                if (isRelayed || peer.Route == PeerRoute.Direct)
                    peer.HungUpAt = e.Failure.IsRefused ? context.Now : isRelayed ? peer.HungUpAt : TimeSpan.MinValue;
                failed = isRelayed || peer.Route != PeerRoute.Relayed ? e : failed ?? e;
            }
        }

        throw failed!;

        // Most addresses in a run with a relay are behind NAT, and never answer.
        ValueTask<IDuplex> OpenAsync(WorkerAddress address, bool isRelayed) =>
            isRelayed ? Relays!.ConnectAsync(address)
            : hasRelay && peer.Route != PeerRoute.Direct ? host.ConnectAsync(address, context.Options.Timeout / 5)
            : host.ConnectAsync(address);
    }
}
