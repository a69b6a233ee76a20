using Dpwa.Membership;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>A request for a circuit, or its response.</summary>
/// <param name="Type">The type.</param>
/// <param name="Peer">The name of the other end. In a request, an empty one accepts the oldest call for the sender.</param>
internal readonly record struct CircuitMessage(MessageType Type, string Peer) : IMessage
{
    public static CircuitMessage Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new CircuitMessage(call.Message.Type, fields.Text()), fields);
    }

    public void Write(ref WireWriter writer) => writer.Text(Peer);
}

/// <summary>Asks a relay whether workers call the sender. If none does, the relay holds the request for a part of the timeout.</summary>
internal readonly record struct CallsRequest(TimeSpan Timeout, ModelOffer Offer) : IMessage
{
    private const long MaxMilliseconds = 10 * 60 * 1000;

    public MessageType Type => MessageType.CallsRequest;

    public static CallsRequest Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        return call.Valid(new CallsRequest(TimeSpan.FromMilliseconds(fields.Number(MaxMilliseconds)), ModelOffer.Read(ref fields)), fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number(Math.Min((long)Timeout.TotalMilliseconds, MaxMilliseconds));
        Offer.Write(ref writer);
    }
}

/// <summary>The response to a <see cref="CallsRequest"/>.</summary>
/// <param name="Count">The number of new calls.</param>
/// <param name="EndedBy">A worker that has completed or stopped the run, or 0.</param>
/// <param name="Saved">The model on the relay's disk; null if the relay keeps none.</param>
internal readonly record struct Calls(uint Count, ulong EndedBy, ModelOffer? Saved) : IMessage
{
    public MessageType Type => MessageType.Calls;

    public static Calls Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        Calls calls = new((uint)fields.Number(uint.MaxValue), fields.Fixed<ulong>(), fields.Flag() ? ModelOffer.Read(ref fields) : null);
        return call.Valid(calls, fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number(Count);
        writer.Fixed(EndedBy);
        writer.Flag(Saved is not null);
        Saved?.Write(ref writer);
    }
}
