using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>Greets a rendezvous address, or asks it for a circuit. Each call opens a connection of its own.</summary>
internal sealed class RendezvousClient(RpcEndpoint endpoint, WorkerAddress address)
{
    /// <summary>The address, if a relay answers there.</summary>
    public WorkerAddress AsRelay { get; } = address with { Name = Relay.Name };

    /// <summary>Returns the name of whoever answers at the address.</summary>
    /// <exception cref="TransportException">No member of the run answers.</exception>
    public async ValueTask<string> GreetAsync()
    {
        // The incarnation 0 marks the sender as a tool, so that a worker does not use this connection for its own requests.
        Envelope envelope = endpoint.NewEnvelope(MessageType.GreetingRequest, to: 0) with { Incarnation = 0 };
        (IDuplex duplex, Envelope greeting, byte[] fields) = await CallAsync(address, envelope, Greeting.Request).ConfigureAwait(false);
        duplex.Dispose();
        if (greeting.Cluster != endpoint.Cluster)
            throw new TransportException(new(FailureKind.OtherCluster, $"{address} belongs to a different cluster"));
        return new WireReader(fields).Text();
    }

    /// <summary>Asks the relay for a connection to a worker or, without a name, to whoever calls this one.</summary>
    /// <exception cref="TransportException">The relay cannot be reached, or has no connection to the peer.</exception>
    public ValueTask<IDuplex> OpenCircuitAsync(string peer = "") =>
        RequestCircuitAsync(AsRelay, endpoint.NewEnvelope(MessageType.CircuitRequest, Relay.Id), peer);

    /// <summary>Like <see cref="OpenCircuitAsync"/>, if the address is that of a <see cref="PeerRelay"/>.</summary>
    public ValueTask<IDuplex> OpenPeerCircuitAsync(string peer)
    {
        Envelope envelope = endpoint.NewEnvelope(MessageType.CircuitRequest, NameHash.Of(address.Name)) with { Incarnation = 0 };
        return RequestCircuitAsync(address, envelope, peer);
    }

    private async ValueTask<IDuplex> RequestCircuitAsync(WorkerAddress relay, Envelope envelope, string peer)
    {
        var request = new CircuitMessage(MessageType.CircuitRequest, peer);
        (IDuplex duplex, Envelope answer, byte[] fields) = await CallAsync(relay, envelope, request).ConfigureAwait(false);
        if (answer.Type == MessageType.Circuit)
            return new RelayedDuplex(duplex, new WireReader(fields).Text(), duplex.Dispose);
        duplex.Dispose();
        throw new TransportException(
            new(FailureKind.NoRoute, $"{peer} is not connected to the {AsRelay}") { IsRefused = answer.Reason == RefusalReason.Leaving });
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
            int have = 0;
            while (have < length)
            {
                Moved moved = await duplex.MoveAsync(default, bytes.AsMemory(have)).ConfigureAwait(false);
                if (moved.Received == 0)
                    throw new TransportException(new(FailureKind.Unreachable, $"{to} did not respond"));
                have += moved.Received;
            }

            return bytes;
        }
    }
}
