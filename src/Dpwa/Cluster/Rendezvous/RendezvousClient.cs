using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>Makes those calls to an address of a token that need a connection of their own.</summary>
internal sealed class RendezvousClient(RpcEndpoint endpoint, WorkerAddress address)
{
    /// <summary>The address, if a relay answers there.</summary>
    public WorkerAddress AsRelay { get; } = address with { Name = Relay.Name };

    /// <summary>Returns the name of whoever answers at the address.</summary>
    /// <exception cref="TransportException">No member of the run answers.</exception>
    public async ValueTask<string> GreetAsync()
    {
        // As a tool, so that a worker does not take this connection for its own requests.
        Envelope envelope = endpoint.NewEnvelope(MessageType.GreetingRequest, to: 0) with { Incarnation = 0 };
        (IDuplex duplex, Envelope greeting, byte[] fields) = await CallAsync(address, envelope, Greeting.Request).ConfigureAwait(false);
        duplex.Dispose();
        return greeting.Cluster == endpoint.Cluster
            ? new WireReader(fields).Text()
            : throw new TransportException(new(FailureKind.OtherCluster, $"{address} belongs to a different cluster"));
    }

    /// <summary>Asks the relay or a <see cref="PeerRelay"/> for a connection to a worker or, without a name, to whoever calls this one.</summary>
    /// <exception cref="TransportException">The relay cannot be reached, or has no connection to the peer.</exception>
    public async ValueTask<IDuplex> OpenCircuitAsync(string peer = "", bool isPeerRelay = false)
    {
        var request = new CircuitMessage(MessageType.CircuitRequest, peer);
        Envelope envelope = isPeerRelay
            ? endpoint.NewEnvelope(request.Type, NameHash.Of(address.Name)) with { Incarnation = 0 }
            : endpoint.NewEnvelope(request.Type, Relay.Id);
        (IDuplex duplex, Envelope answer, byte[] fields) =
            await CallAsync(isPeerRelay ? address : AsRelay, envelope, request).ConfigureAwait(false);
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
            for (int have = 0, count; have < length; have += count)
            {
                if ((count = (await duplex.MoveAsync(default, bytes.AsMemory(have)).ConfigureAwait(false)).Received) == 0)
                    throw new TransportException(new(FailureKind.Unreachable, $"{to} did not respond"));
            }

            return bytes;
        }
    }
}
