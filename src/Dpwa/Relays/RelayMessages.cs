using Dpwa.Membership;
using Dpwa.Transport;
using Dpwa.Transport.Wire;

namespace Dpwa.Relays;

/// <summary>A request for a circuit, or its response.</summary>
/// <param name="Type">The type.</param>
/// <param name="Peer">The name of the other end. In a request, an empty one accepts the oldest call for the sender.</param>
internal readonly record struct CircuitMessage(MessageType Type, string Peer) : IMessage
{
    public static CircuitMessage Read(ICall call) => new(call.Message.Type, call.Read(Schema.Circuit.Parser, PeerOf));

    public static string PeerOf(Schema.Circuit fields) => Untrusted.Text(fields.Peer);

    public void Write(ref WireWriter writer) => writer.Message(new Schema.Circuit { Peer = Peer });
}

/// <summary>Asks a relay whether workers call the sender. If none does, the relay holds the request for a part of the timeout.</summary>
/// <param name="Timeout">The sender's timeout.</param>
/// <param name="Offer">The model that the sender can give out.</param>
/// <param name="ContinuesRun">Whether the sender has joined a run that the relay calls suspended.</param>
internal readonly record struct CallsRequest(TimeSpan Timeout, ModelOffer Offer, bool ContinuesRun = false) : IMessage
{
    private const long MaxMilliseconds = 10 * 60 * 1000;

    public MessageType Type => MessageType.CallsRequest;

    public static CallsRequest Read(ICall call) => call.Read(Schema.CallsRequest.Parser, From);

    public void Write(ref WireWriter writer) => writer.Message(new Schema.CallsRequest
    {
        TimeoutMs = Math.Min((long)Timeout.TotalMilliseconds, MaxMilliseconds),
        Offer = Offer.ToSchema(),
        ContinuesRun = ContinuesRun,
    });

    private static CallsRequest From(Schema.CallsRequest fields)
    {
        var timeout = TimeSpan.FromMilliseconds(Untrusted.Number(fields.TimeoutMs, MaxMilliseconds));
        return new CallsRequest(timeout, ModelOffer.From(fields.Offer), fields.ContinuesRun);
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

    /// <inheritdoc cref="IRelayStore.FirstCopy"/>
    public double? FirstCopy { get; init; }

    public MessageType Type => MessageType.Calls;

    public static Calls Read(ICall call) => call.Read(Schema.Calls.Parser, From);

    public void Write(ref WireWriter writer)
    {
        var fields = new Schema.Calls
        {
            Count = Count,
            EndedBy = EndedBy,
            Saved = Saved?.ToSchema(),
            IsSuspended = IsSuspended,
            IsSavedBest = IsSavedBest,
        };
        if (FirstCopy is { } share)
            fields.FirstCopy = share;
        writer.Message(fields);
    }

    private static Calls From(Schema.Calls fields)
    {
        ModelOffer? saved = fields.Saved is null ? null : ModelOffer.From(fields.Saved);
        return new Calls(fields.Count, fields.EndedBy, saved, fields.IsSuspended)
        {
            IsSavedBest = fields.IsSavedBest,
            FirstCopy = fields.HasFirstCopy ? Math.Min(1, Untrusted.Amount(fields.FirstCopy)) : null,
        };
    }
}
