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
/// <param name="Timeout">The sender's timeout.</param>
/// <param name="Offer">The model that the sender can give out.</param>
/// <param name="ContinuesRun">Whether the sender has joined a run that the relay calls suspended.</param>
internal readonly record struct CallsRequest(TimeSpan Timeout, ModelOffer Offer, bool ContinuesRun = false) : IMessage
{
    private const long MaxMilliseconds = 10 * 60 * 1000;

    public MessageType Type => MessageType.CallsRequest;

    public static CallsRequest Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        var timeout = TimeSpan.FromMilliseconds(fields.Number(MaxMilliseconds));
        var request = new CallsRequest(timeout, ModelOffer.Read(ref fields), fields.Flag());
        return call.Valid(request, fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number(Math.Min((long)Timeout.TotalMilliseconds, MaxMilliseconds));
        Offer.Write(ref writer);
        writer.Flag(ContinuesRun);
    }
}

/// <summary>The response to a <see cref="CallsRequest"/>.</summary>
/// <param name="Count">The number of new calls.</param>
/// <param name="EndedBy">A worker that has completed, stopped or suspended the run, or 0.</param>
/// <param name="Saved">The model on the relay's disk; null if the relay keeps none.</param>
/// <param name="IsSuspended">Whether the run has ended only until a job continues it.</param>
internal readonly record struct Calls(uint Count, ulong EndedBy, ModelOffer? Saved, bool IsSuspended = false) : IMessage
{
    /// <summary>Whether the saved model supersedes those of all connected workers.</summary>
    public bool IsSavedBest { get; init; }

    public MessageType Type => MessageType.Calls;

    public static Calls Read(ICall call)
    {
        WireReader fields = call.Message.Fields;
        Calls calls = new((uint)fields.Number(uint.MaxValue), fields.Fixed<ulong>(), fields.Flag() ? ModelOffer.Read(ref fields) : null);
        calls = calls with { IsSuspended = fields.Flag(), IsSavedBest = fields.Flag() };
        return call.Valid(calls, fields);
    }

    public void Write(ref WireWriter writer)
    {
        writer.Number(Count);
        writer.Fixed(EndedBy);
        writer.Flag(Saved is not null);
        Saved?.Write(ref writer);
        writer.Flag(IsSuspended);
        writer.Flag(IsSavedBest);
    }
}
