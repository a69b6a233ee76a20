using Dpwa.Peers;
using Dpwa.Progress;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>Checks that a peer responds, and asks for the progress of its model.</summary>
/// <param name="EndsDownload">Whether the peer may release the snapshot that it has kept for the sender.</param>
internal readonly record struct Ping(bool EndsDownload = false) : IMessage
{
    public MessageType Type => MessageType.Ping;

    public static Ping Read(ICall call) => call.Read(Schema.Ping.Parser, static fields => new Ping(fields.EndsDownload));

    public void Write(ref WireWriter writer) => writer.Message(new Schema.Ping { EndsDownload = EndsDownload });

    public ValueTask<Response<ModelInfo>> SendAsync(ITransport transport, PeerRecord peer) =>
        transport.GetAsync(peer, this, static (call, _) => Pong.Read(call).Model);
}

/// <summary>The response to a <see cref="Ping"/>.</summary>
internal readonly record struct Pong(ModelInfo Model) : IMessage
{
    public MessageType Type => MessageType.Pong;

    public static Pong Read(ICall call) => call.Read(Schema.Pong.Parser, fields => new Pong(ModelInfo.From(fields.Model, call.Message)));

    public void Write(ref WireWriter writer) => writer.Message(new Schema.Pong { Model = Model.ToSchema() });
}
