using Dpwa.Discovery;
using Dpwa.Peers;
using Dpwa.Ranks;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>
/// A rank server that stays for the whole run, and connects workers that cannot reach each other, as TURN does (RFC 6062).
/// </summary>
/// <remarks>
/// It copies bytes without reading them, so heartbeats, exchanges, streams and transfers need no code for it, and a restart loses
/// only connections. Only broadcasts take a shorter way, through the <see cref="BroadcastForwarder"/>.
/// </remarks>
internal sealed class Relay : RankServer, IEndpointOwner
{
    /// <summary>The name in the certificate of every relay.</summary>
    public new const string Name = "relay";

    /// <summary>The sender in the messages of every relay.</summary>
    public static readonly ulong Id = NameHash.Of(Name);

    private readonly AddressGossip _addresses;
    private readonly BroadcastForwarder _forwarder;

    /// <summary>Creates a relay. The caller then lets the endpoint accept connections.</summary>
    public Relay(DpwaOptions options, IHost host)
        : base(Name, options with { MaxConnections = MaxConnectionsFor(options) }, host)
    {
        _addresses = new(Endpoint, transport: Endpoint);
        _forwarder = new(Endpoint, (stream, broadcast) => RelayStore?.Hear(stream, broadcast));
        CircuitBroker = new(Endpoint, Admission);
        Admission.Running = () => CircuitBroker.Connected.Keys;
        Admission.Saved = () => RelayStore?.Saved;
        Admission.FirstCopy = () => RelayStore?.FirstCopy;
    }

    public CircuitBroker CircuitBroker { get; }

    /// <summary>Keeps the model; null if the relay only forwards.</summary>
    public IRelayStore? RelayStore { get; set; }

    public long BytesForwarded => Endpoint.Upload.PayloadBytes + _forwarder.BytesForwarded;

    /// <inheritdoc/>
    public void WriteRunHeader(ref WireWriter writer) => RelayStore?.WriteRunHeader(ref writer);

    /// <inheritdoc/>
    public override ValueTask AnswerAsync(Link link) => link.Message.Type switch
    {
        MessageType.AddressRequest when link.Record is not null => _addresses.AnswerAsync(link),
        MessageType.CallsRequest when link.Record is not null => CircuitBroker.AnnounceCallsAsync(link),
        MessageType.CircuitRequest when CircuitMessage.Read(link).Peer is not "" and var callee =>
            CircuitBroker.CallAsync(link, NameHash.Of(callee)),
        MessageType.CircuitRequest when link.Record is not null => CircuitBroker.AcceptAsync(link),
        MessageType.StreamRequest when CircuitBroker.TimeoutOf(link.Peer) is { } timeout => _forwarder.AnswerAsync(link, timeout),
        var type when RelayStore is not null && !type.IsForAnyone() => RelayStore.AnswerAsync(link),
        _ => base.AnswerAsync(link),
    };

    /// <summary>Leaves room for a few requests and handshakes of each worker. Circuits and streams do not count.</summary>
    private static int MaxConnectionsFor(DpwaOptions options) => Math.Max(options.MaxConnections, 8 * options.Discovery!.Gossip!.Value);
}
