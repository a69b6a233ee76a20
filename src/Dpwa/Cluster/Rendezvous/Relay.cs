using Dpwa.Cluster.Discovery;
using Dpwa.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>
/// A lobby that stays for the whole run, and connects workers that cannot reach each other, as TURN does (RFC 6062). It copies bytes
/// without reading them, so heartbeats, exchanges, streams and transfers need no code for it, and a restart loses only connections.
/// </summary>
internal sealed class Relay : Lobby
{
    /// <summary>The name in the certificate of every relay.</summary>
    public new const string Name = "relay";

    /// <summary>The sender in the messages of every relay.</summary>
    public static readonly ulong Id = NameHash.Of(Name);

    private readonly AddressGossip _addresses;

    /// <summary>Creates a relay. The caller then lets the endpoint accept connections.</summary>
    public Relay(DpwaOptions options, IHost host)
        : base(Name, options with { MaxConnections = Math.Max(options.MaxConnections, 4 * options.Discovery!.Gossip!.Value) }, host)
    {
        _addresses = new(Endpoint, transport: Endpoint);
        Switchboard = new(Endpoint, Admission);
        Admission.Running = () => Switchboard.Connected;
    }

    public Switchboard Switchboard { get; }

    /// <inheritdoc/>
    public override ValueTask AnswerAsync(Link link) => link.Message.Type switch
    {
        MessageType.AddressRequest when link.Record is not null => _addresses.AnswerAsync(link),
        MessageType.CallsRequest when link.Record is not null => Switchboard.AnnounceCallsAsync(link),
        MessageType.CircuitRequest when link.Record is not null =>
            CircuitMessage.Read(link).Peer is not 0 and var callee ? Switchboard.CallAsync(link, callee) : Switchboard.AcceptAsync(link),
        _ => base.AnswerAsync(link),
    };
}
