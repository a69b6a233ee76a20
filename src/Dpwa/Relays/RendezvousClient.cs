using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>Greets a rendezvous address, or asks it for a circuit. Each call opens a connection of its own.</summary>
/// <remarks>
/// A rendezvous address is an address in the token, at which a relay or a worker may listen. A greeting finds out which. A
/// circuit is a connection whose bytes the relay passes on to another worker, so that two machines behind NAT can talk.
/// <see cref="RendezvousSession"/> and <see cref="PeerRelay"/> use this class. Any thread may call it, and connecting may
/// block the thread.
/// </remarks>
internal sealed class RendezvousClient(RpcEndpoint endpoint, WorkerAddress address)
{
    /// <summary>The receiver ID for whoever listens at the address.</summary>
    private const ulong AnyReceiver = 0;

    /// <summary>Marks the sender as a tool, so that a worker does not use this connection for its own requests.</summary>
    private const ulong ToolIncarnation = 0;

    /// <summary>The peer name with which a request accepts the oldest waiting call, instead of placing one.</summary>
    public const string AnyCaller = "";

    /// <summary>The number of handshakes for calls that the workers of a run may have in progress together.</summary>
    private const int HandshakesOfRun = 32;

    /// <summary>Has a queue for each handshake that this worker may have in progress.</summary>
    private readonly RequestQueue _handshakes = new(endpoint.Dispatcher, endpoint.Host);
    private ulong _calls;

    /// <summary>The address, if a relay answers there.</summary>
    public WorkerAddress AsRelay { get; } = address with { Name = Relay.Name };

    /// <summary>Returns the name of whoever answers at the address.</summary>
    /// <exception cref="TransportException">No member of the run answers.</exception>
    public async ValueTask<string> GreetAsync()
    {
        Envelope envelope = endpoint.NewEnvelope(MessageType.GreetingRequest, AnyReceiver) with { Incarnation = ToolIncarnation };
        (IDuplex duplex, Envelope greeting, byte[] fields) = await CallAsync(address, envelope, Greeting.Request).ConfigureAwait(false);
        duplex.Dispose();
        if (greeting.Cluster != endpoint.Cluster)
            throw new TransportException(new Failure(FailureKind.OtherCluster, $"{address} belongs to a different cluster"));
        if (!Protobuf.TryDecode(fields, Schema.Greeting.Parser, Greeting.From, out Greeting answer))
            throw new TransportException(new Failure(FailureKind.Protocol, $"{address} sent an invalid Greeting message"));
        return answer.Name;
    }

    /// <summary>Asks the relay for a connection to a worker or, without a name, to whoever calls this one.</summary>
    /// <exception cref="TransportException">The relay cannot be reached, or has no connection to the peer.</exception>
    public ValueTask<IDuplex> OpenCircuitAsync(string peer = AnyCaller) =>
        RequestCircuitAsync(AsRelay, endpoint.NewEnvelope(MessageType.CircuitRequest, Relay.Id), peer);

    /// <summary>Like <see cref="OpenCircuitAsync"/>, if the address is that of a <see cref="PeerRelay"/>.</summary>
    public ValueTask<IDuplex> OpenPeerCircuitAsync(string peer)
    {
        ulong relayId = NameHash.Of(address.Name);
        Envelope envelope = endpoint.NewEnvelope(MessageType.CircuitRequest, relayId) with { Incarnation = ToolIncarnation };
        return RequestCircuitAsync(address, envelope, peer);
    }

    private async ValueTask<IDuplex> RequestCircuitAsync(WorkerAddress relay, Envelope envelope, string peer)
    {
        var request = new CircuitMessage(MessageType.CircuitRequest, peer);
        (IDuplex duplex, Envelope answer, byte[] fields) = await CallAsync(relay, envelope, request).ConfigureAwait(false);
        if (answer.Type == MessageType.Circuit && Protobuf.TryDecode(fields, Schema.Circuit.Parser, CircuitMessage.PeerOf) is { } other)
            return new RelayedDuplex(duplex, other, duplex.Dispose);

        duplex.Dispose();
        var failure = new Failure(FailureKind.NoRoute, $"{peer} is not connected to the {AsRelay}");
        throw new TransportException(failure with { IsRefused = answer.Reason == RefusalReason.Leaving });
    }

    /// <summary>
    /// Opens the connection for a call. After the start of a run or of its relay, every worker calls all others at once. A relay could
    /// not tell these handshakes from a flood, and would evict most of them, so each worker starts only a few at a time.
    /// </summary>
    private async ValueTask<IDuplex> ConnectInTurnAsync(WorkerAddress relay)
    {
        int queues = Math.Max(1, HandshakesOfRun / (1 + endpoint.Peers.Count));
        ulong queue = Interlocked.Increment(ref _calls) % (ulong)queues;
        await _handshakes.WaitForTurnAsync(queue).ConfigureAwait(false);
        try
        {
            return await endpoint.Host.ConnectAsync(relay).ConfigureAwait(false);
        }
        finally
        {
            _handshakes.EndTurn(queue);
        }
    }

    /// <summary>Opens a connection, sends a request, and reads the response without its body. The caller owns the connection.</summary>
    /// <exception cref="TransportException">There is no valid response.</exception>
    private async ValueTask<(IDuplex Duplex, Envelope Response, byte[] Fields)> CallAsync<T>(WorkerAddress to, Envelope envelope, T request)
        where T : IMessage
    {
        IDuplex duplex;
        try
        {
            // Only calls take turns. A worker accepts one at once, because the caller is already waiting.
            if (request is CircuitMessage { Peer: not AnyCaller })
                duplex = await ConnectInTurnAsync(to).ConfigureAwait(false);
            else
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

            byte[] envelopeBytes = await ReceiveAsync(Envelope.Size).ConfigureAwait(false);
            Envelope response = MessageChecks.ReadEnvelope(envelopeBytes, duplex);
            byte[] content = await ReceiveAsync(response.ContentWithChecksum).ConfigureAwait(false);
            MessageChecks.CheckContent(content, duplex);
            return (duplex, response, content[response.RunHeaderLength..response.ContentLength]);
        }
        catch (TransportException)
        {
            duplex.Dispose();
            throw;
        }

        async ValueTask<byte[]> ReceiveAsync(int length)
        {
            byte[] bytes = new byte[length];
            int received = 0;
            while (received < length)
            {
                Memory<byte> rest = bytes.AsMemory(received);
                Moved moved = await duplex.MoveAsync(send: ReadOnlyMemory<byte>.Empty, receive: rest).ConfigureAwait(false);
                if (moved.Received == 0)
                    throw new TransportException(new Failure(FailureKind.Unreachable, $"{to} did not respond"));
                received += moved.Received;
            }

            return bytes;
        }
    }
}
