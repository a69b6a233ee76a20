using Dpwa.Cluster.Discovery;
using Dpwa.Cluster.Membership;
using Dpwa.Monitoring;
using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;
using Microsoft.Extensions.Logging.Abstractions;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>
/// Keeps a worker in touch with one address of its token. A relay or any worker may answer there, now or later, and another one after a
/// restart.
/// </summary>
internal sealed class Seed(RpcEndpoint endpoint, AddressGossip addresses, Heartbeats heartbeats, WorkerAddress address)
{
    private readonly Lock _lock = new();
    private readonly WorkerAddress _relay = address with { Name = Relay.Name };
    private TimeSpan? _relaysSince;
    private bool _wasTried, _hasLostRelay;

    /// <summary>The worker that has answered last; 0 if none has.</summary>
    private ulong _worker;

    /// <summary>The time since which a relay has answered here without a break; null if none does.</summary>
    public TimeSpan? RelaysSince
    {
        get
        {
            lock (_lock)
                return _relaysSince;
        }

        private set
        {
            lock (_lock)
                _relaysSince = value;
        }
    }

    /// <inheritdoc cref="IRelays.HasMetWorker"/>
    public bool HasMetWorker { get; private set; }

    /// <inheritdoc cref="IRelays.EndedBy"/>
    public string? EndedBy { get; private set; }

    /// <summary>Runs until the worker shuts down, or finds that the address is its own.</summary>
    public async Task RunAsync()
    {
        // Connecting blocks, so it must follow a pause, which resumes on a thread of its own.
        for (TimeSpan pause = TimeSpan.Zero; _worker != endpoint.Id; pause = heartbeats.Interval)
        {
            await endpoint.PauseAsync(pause).ConfigureAwait(false);
            if (endpoint.IsClosing)
                return;
            if (!endpoint.IsConnected(_worker) && !heartbeats.View.Live.Any(peer => peer.Id == _worker && peer.Heartbeat > 0))
                Tried(await VisitAsync().ConfigureAwait(false));
        }
    }

    /// <summary>Asks the relay for a connection to a peer or, without one, to a worker that calls this one.</summary>
    /// <exception cref="TransportException">The relay cannot be reached, or has no connection to the peer.</exception>
    public async ValueTask<IDuplex> OpenCircuitAsync(string? peer)
    {
        var request = new CircuitMessage(MessageType.CircuitRequest, peer is null ? 0 : NameHash.Of(peer));
        (IDuplex duplex, Envelope answer, byte[] fields) =
            await CallAsync(_relay, endpoint.NewEnvelope(request.Type, Relay.Id), request).ConfigureAwait(false);
        if (answer.Type == MessageType.Circuit && endpoint.Peers.Find(new WireReader(fields).Fixed<ulong>()) is { } other)
            return new RelayedDuplex(duplex, other.Name);
        duplex.Dispose();
        throw new TransportException(
            new(FailureKind.NoRoute, $"{peer} is not connected to the {_relay}") { IsRefused = answer.Reason == RefusalReason.Leaving });
    }

    /// <summary>Finds out who answers at the address. If that is a relay, returns only when it is lost.</summary>
    private async ValueTask<Failure> VisitAsync()
    {
        Envelope greeting;
        try
        {
            // As a tool, so that a worker does not take this connection for its own requests.
            Envelope envelope = endpoint.NewEnvelope(MessageType.GreetingRequest, to: 0) with { Incarnation = 0 };
            (IDuplex duplex, greeting, _) = await CallAsync(address, envelope, Greeting.Request).ConfigureAwait(false);
            duplex.Dispose();
        }
        catch (TransportException e)
        {
            return e.Failure;
        }

        if (greeting.Cluster != endpoint.Cluster)
            return new(FailureKind.OtherCluster, $"{address} belongs to a different cluster");
        if (greeting.Sender == Relay.Id)
            return await StayWithRelayAsync().ConfigureAwait(false);
        _worker = greeting.Sender;
        HasMetWorker |= _worker != NameHash.Of(Lobby.Name);
        if (endpoint.Peers.Record(_worker) is not { } peer)
            return default;
        endpoint.Peers.Confirm(address with { Name = endpoint.NameOf(_worker) });
        return await addresses.SwapAsync(endpoint, peer).ConfigureAwait(false);
    }

    /// <summary>Asks the relay for calls, accepts them, and exchanges addresses in between.</summary>
    private async ValueTask<Failure> StayWithRelayAsync()
    {
        // A relay is no worker, so it stays out of this worker's peers and connections.
        var client = new RpcEndpoint(
            new(endpoint.Name, "", 0), endpoint.Options, new([_relay]), new Random(0), endpoint.Incarnation, endpoint.Host,
            new WorkerLog(NullLogger.Instance));
        PeerRecord relay = client.Peers.Record(Relay.Id)!;
        Failure failure = await addresses.SwapAsync(client, relay).ConfigureAwait(false);
        while (!failure.Exists && !endpoint.IsClosing)
        {
            Attached();
            (failure, Calls calls) = await client
                .GetAsync(relay, new CallsRequest(endpoint.Options.Timeout), static (link, _) => Calls.Read(link)).ConfigureAwait(false);
            EndedBy = endpoint.Peers.Find(calls.EndedBy)?.Name ?? EndedBy;
            for (uint call = 0; call < Math.Min(calls.Count, endpoint.Options.MaxConnections); call++)
                endpoint.Host.Run(AcceptAsync);
            if (!failure.Exists && calls.Count == 0)
                failure = await addresses.SwapAsync(client, relay).ConfigureAwait(false);
        }

        client.Connections.Drop(Relay.Id);
        if (RelaysSince is not null && !endpoint.IsClosing)
        {
            _hasLostRelay = true;
            endpoint.Log.Visible.Sometimes("relay lost", address.Address)?.RelayLost(failure.Text!);
        }

        RelaysSince = null;
        return failure;
    }

    private void Attached()
    {
        RelaysSince ??= endpoint.Now;
        Tried(default);
        if (_hasLostRelay)
            endpoint.Log.Visible.Sometimes("relay is back", address.Address)?.RelayIsBack(address.Address);
        _hasLostRelay = false;
    }

    private void Tried(in Failure failure)
    {
        if (!_wasTried)
            addresses.SeedWasTried(failure);
        _wasTried = true;
    }

    private async ValueTask AcceptAsync()
    {
        IDuplex duplex;
        try
        {
            duplex = await OpenCircuitAsync(peer: null).ConfigureAwait(false);
        }
        catch (TransportException)
        {
            // The caller reports the failure, and calls again.
            return;
        }

        await endpoint.Connections.AcceptedAsync(duplex).ConfigureAwait(false);
    }

    /// <summary>Opens a connection, sends a request, and reads the response without its body. The caller owns the connection.</summary>
    /// <exception cref="TransportException">There is no valid response.</exception>
    private async ValueTask<(IDuplex Duplex, Envelope Response, byte[] Fields)> CallAsync<T>(WorkerAddress to, Envelope envelope, T request)
        where T : IMessage
    {
        IDuplex duplex;
        try
        {
            duplex = await endpoint.Host.ConnectAsync(to).ConfigureAwait(false);
        }
        catch (TransportException e)
        {
            // A relay that is down says nothing about the peers behind it.
            throw new TransportException(e.Failure with { IsRefused = false }, e);
        }

        try
        {
            using var watchdog = new Watchdog(duplex, endpoint, isAsking: request.Type == MessageType.GreetingRequest);
            using (var encoded = EncodedMessage.Of(envelope, sender: null, request))
                duplex.Post(encoded.Bytes);
            Envelope response = MessageChecks.ReadEnvelope(await ReceiveAsync(Envelope.Size).ConfigureAwait(false), duplex);
            byte[] content = await ReceiveAsync(response.ContentWithChecksum).ConfigureAwait(false);
            MessageChecks.CheckContent(content, duplex);
            return (duplex, response, content[response.StampLength..response.ContentLength]);
        }
        catch (TransportException)
        {
            duplex.Dispose();
            throw;
        }

        async ValueTask<byte[]> ReceiveAsync(int length)
        {
            byte[] bytes = new byte[length];
            for (int have = 0, count; have < length; have += count)
            {
                if ((count = (await duplex.MoveAsync(default, bytes.AsMemory(have)).ConfigureAwait(false)).Received) == 0)
                    throw new TransportException(new(FailureKind.Unreachable, $"{to} did not respond"));
            }

            return bytes;
        }
    }
}
