using Dpwa.Run.Progress;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.StateTransfer;

/// <summary>Checks that a peer responds, and asks for the progress of its model.</summary>
/// <param name="EndsDownload">Whether the peer may release the snapshot that it has kept for the sender.</param>
internal readonly record struct Ping(bool EndsDownload = false) : IMessage
{
    public MessageType Type => MessageType.Ping;

    public static Ping Read(Link link)
    {
        WireReader fields = link.TheirFields;
        return link.Valid(new Ping(fields.Flag()), fields);
    }

    public void Write(ref WireWriter writer) => writer.Flag(EndsDownload);

    public ValueTask<Response<ModelInfo>> SendAsync(RpcEndpoint endpoint, PeerRecord peer) =>
        endpoint.Client.AskAsync(peer, this, static (link, _) => Pong.Read(link).Model);
}

/// <summary>The response to a <see cref="Ping"/>.</summary>
internal readonly record struct Pong(ModelInfo Model) : IMessage
{
    public MessageType Type => MessageType.Pong;

    public static Pong Read(Link link)
    {
        WireReader fields = link.TheirFields;
        return link.Valid(new Pong(ModelInfo.Read(link, ref fields)), fields);
    }

    public void Write(ref WireWriter writer) => Model.Write(ref writer);
}
