using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Cluster.Rendezvous;

/// <summary>A request for a circuit, or its response.</summary>
/// <param name="Type">The type.</param>
/// <param name="Peer">The worker at the other end. In a request, 0 accepts the oldest call for the sender.</param>
internal readonly record struct CircuitMessage(MessageType Type, ulong Peer) : IMessage
{
    public static CircuitMessage Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new CircuitMessage(call.Message.Type, fields.Fixed<ulong>()), fields);
    }

    public void Write(ref WireWriter writer) => writer.Fixed(Peer);
}

/// <summary>Asks a relay whether workers call the sender. If none does, the relay holds the request for a part of the timeout.</summary>
internal readonly record struct CallsRequest(TimeSpan Timeout) : IMessage
{
    private const long MaxMilliseconds = 10 * 60 * 1000;

    public MessageType Type => MessageType.CallsRequest;

    public static CallsRequest Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new CallsRequest(TimeSpan.FromMilliseconds(fields.Number(MaxMilliseconds))), fields);
    }

    public void Write(ref WireWriter writer) => writer.Number(Math.Min((long)Timeout.TotalMilliseconds, MaxMilliseconds));
}

/// <summary>The response to a <see cref="CallsRequest"/>.</summary>
/// <param name="Count">The number of new calls.</param>
/// <param name="EndedBy">A worker that has completed or stopped the run, or 0.</param>
internal readonly record struct Calls(uint Count, ulong EndedBy) : IMessage
{
    public MessageType Type => MessageType.Calls;

    public static Calls Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new Calls((uint)fields.Number(uint.MaxValue), fields.Fixed<ulong>()), fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number(Count);
        writer.Fixed(EndedBy);
    }
}
