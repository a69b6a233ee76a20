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
/// <remarks>
/// <see cref="Connections"/> calls this class on the thread that will serve the new connection. The outcome is stored in
/// <see cref="PeerRecord.Route"/>. Once a direct attempt has succeeded, a later detour through a relay does not change that
/// route.
/// </remarks>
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
        IDuplex? circuit = null;
        bool mayBeBehindNat = peer is { IsUnreachable: true, Route: not PeerRoute.Direct };
        if (context.HasFinished && mayBeBehindNat && ThroughPeerRelay is not null)
            circuit = await ThroughPeerRelay(peer).ConfigureAwait(false);
        return circuit ?? await ConnectAsync(peer, addresses).ConfigureAwait(false);
    }

    /// <summary>Opens a connection. It may block the thread.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="addresses">Its addresses.</param>
    /// <param name="isDirect">true to open no circuit. If the peer has never been reached, its route then becomes the relay.</param>
    /// <exception cref="TransportException">The peer cannot be reached. If a relay was tried, the failure is its.</exception>
    public async ValueTask<IDuplex> ConnectAsync(PeerRecord peer, WorkerAddress[] addresses, bool isDirect = false)
    {
        if (OnlyRoute is not null)
            return await OnlyRoute().ConfigureAwait(false);

        bool hasRelay = Relays?.ReachableSince is not null || peer.Route == PeerRoute.Relayed;
        TransportException? failed = null;
        foreach (Attempt attempt in PlanAttempts(peer, addresses, hasRelay).Where(one => !isDirect || !one.IsRelayed))
        {
            try
            {
                IDuplex duplex = await OpenAsync(peer, attempt, hasRelay).ConfigureAwait(false);
                if (peer.Route != PeerRoute.Direct)
                    peer.Route = attempt.IsRelayed ? PeerRoute.Relayed : PeerRoute.Direct;
                return duplex;
            }
            catch (TransportException e)
            {
                NoteFailure(peer, attempt, e.Failure);

                // For a peer that only a relay has ever reached, a direct attempt must not hide the relay's failure.
                if (attempt.IsRelayed || peer.Route != PeerRoute.Relayed)
                    failed = e;
                else
                    failed ??= e;
            }
        }

        if (isDirect && hasRelay && peer.Route == PeerRoute.None && !context.Peers.IsRelay(peer.Id))
            peer.Route = PeerRoute.Relayed;
        throw failed!;
    }

    private IEnumerable<Attempt> PlanAttempts(PeerRecord peer, WorkerAddress[] addresses, bool hasRelay)
    {
        IEnumerable<Attempt> direct = addresses.Select(address => new Attempt(address, IsRelayed: false));
        if (peer.Route == PeerRoute.Relayed)
            return direct.Prepend(new(addresses[^1], IsRelayed: true));
        if (hasRelay && !context.Peers.IsRelay(peer.Id))
            return direct.Append(new(addresses[^1], IsRelayed: true));
        return direct;
    }

    private ValueTask<IDuplex> OpenAsync(PeerRecord peer, Attempt attempt, bool hasRelay)
    {
        if (attempt.IsRelayed)
            return Relays!.ConnectAsync(attempt.Address);

        // Most addresses in a run with a relay are behind NAT and never answer, so an unproven one gets a short timeout.
        if (hasRelay && peer.Route != PeerRoute.Direct)
            return host.ConnectAsync(attempt.Address, context.Options.Timeout / 5);
        return host.ConnectAsync(attempt.Address);
    }

    /// <summary>Records whether a failed attempt suggests that the peer's process has exited.</summary>
    private void NoteFailure(PeerRecord peer, Attempt attempt, in Failure failure)
    {
        // A refusal at an address that has never worked may come from a firewall, or from another machine.
        if (!attempt.IsRelayed && peer.Route != PeerRoute.Direct)
            return;
        if (failure.IsRefused)
            peer.HungUpAt = context.Now;
        else if (!attempt.IsRelayed)
            peer.HungUpAt = TimeSpan.MinValue;
    }

    private readonly record struct Attempt(WorkerAddress Address, bool IsRelayed);
}
