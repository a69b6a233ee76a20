using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Hosting;

/// <summary>Requests a <see cref="WorkerStatus"/>.</summary>
/// <param name="After">The number of the last exchange that the sender already has.</param>
/// <param name="WithSketch">Whether the status should include a sketch of the parameters.</param>
/// <param name="Subject">The ID of a peer whose status the receiver should fetch; 0 for its own.</param>
internal readonly record struct StatusRequest(ulong After = 0, bool WithSketch = false, ulong Subject = 0) : IMessage
{
    public MessageType Type => MessageType.StatusRequest;

    /// <summary>Returns the maximum size of a status in a cluster, in bytes.</summary>
    public static long MaxBytes(DpwaOptions options) => WorkerStatus.MaxBytes(options.Discovery?.Gossip ?? options.Workers.Count);

    public static StatusRequest Read(ICall call) =>
        call.Read(Schema.StatusRequest.Parser, static fields => new StatusRequest(fields.After, fields.WithSketch, fields.Subject));

    public void Write(ref WireWriter writer) =>
        writer.Message(new Schema.StatusRequest { After = After, WithSketch = WithSketch, Subject = Subject });
}
