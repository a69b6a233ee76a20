using Dpwa.Peers;
using Dpwa.Transport.Security;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>Validates the messages of peers before they are used, and describes their faults and refusals.</summary>
internal static class MessageChecks
{
    /// <summary>Reads an envelope from untrusted bytes.</summary>
    /// <exception cref="TransportException">The envelope is invalid, or one side does not accept the other's identity.</exception>
    public static Envelope ReadEnvelope(ReadOnlySpan<byte> bytes, IDuplex from)
    {
        if (CloseFrame.TryRead(bytes) is { } frame)
            throw new TransportException(CloseFrames.Describe(frame, from.Remote));
        EnvelopeFault fault = Envelope.TryRead(bytes, out Envelope envelope);
        if (fault == EnvelopeFault.Checksum)
            throw Corrupted(from);
        if (fault == EnvelopeFault.OtherVersion)
            throw CloseFrames.SendOtherVersion(from, version: bytes[4]);
        if (fault != EnvelopeFault.None)
            throw Wrong("does not speak the Dpwa protocol");
        if (envelope is { Type: MessageType.Refusal, Reason: RefusalReason.NotAuthenticated })
            throw new TransportException(IdentityFailures.Told(from.Remote, envelope.Fault));
        if (from.Identity is { } name && envelope.Sender != NameHash.Of(name))
        {
            from.Post(IdentityFailures.Message(IdentityFault.OtherSender));
            throw new TransportException(IdentityFailures.Detected(from.Remote, IdentityFault.OtherSender, name));
        }

        if (envelope.ContentLength > Envelope.MaxContent || envelope.RunHeaderLength > envelope.ContentLength)
            throw Wrong($"announced a message of {envelope.ContentLength:N0} bytes, which is invalid");
        if (envelope.BodyLength > 0 && !envelope.Type.HasBody())
            throw Wrong($"sent a body of {envelope.BodyLength:N0} bytes in a message that must not have one");
        return envelope;

        TransportException Wrong(string what) => new(new(FailureKind.Protocol, $"{from.Remote} {what}"));
    }

    /// <summary>Checks the content of a message, which ends with its checksum unless it is empty.</summary>
    /// <exception cref="TransportException">It is damaged.</exception>
    public static void CheckContent(ReadOnlySpan<byte> content, IDuplex from)
    {
        if (!content.IsEmpty && !Envelope.HasValidChecksum(content))
            throw Corrupted(from);
    }

    /// <summary>Returns a failure if the last message on a link is not the response to a request.</summary>
    public static Failure OfAnswer(Link link, in Envelope request)
    {
        if (link.Message.Envelope.Cluster != request.Cluster)
            return OfRefusal(link, RefusalReason.OtherCluster);
        if (request.Receiver != 0 && link.Message.Sender != request.Receiver)
            return OfRefusal(link, RefusalReason.WrongWorker);
        bool isForThisWorker = link.Endpoint.Misdirected(link.Message.Envelope) is null;
        bool answersRequest = link.Message.Envelope.Request == request.Request && link.Message.Type.Answers(request.Type);
        if (!isForThisWorker || !answersRequest)
            return new(FailureKind.Protocol, $"{link.PeerName} sent an unexpected response");
        return default;
    }

    /// <summary>Converts a refusal to a failure. <c>Busy</c> is routine, so that case allocates nothing.</summary>
    public static Failure OfRefusal(Link link, RefusalReason reason) => reason switch
    {
        RefusalReason.Busy => link.Busy,
        RefusalReason.NothingNewer => new(FailureKind.NothingNewer, "the peer has no newer parameters"),
        RefusalReason.OtherRun or RefusalReason.OtherTerms or RefusalReason.OtherMethod or RefusalReason.OtherExperiment =>
            link.Endpoint.Owner?.ExplainRefusal(link, reason) ?? new(FailureKind.OtherRun, $"{link.PeerName} belongs to a different run"),
        RefusalReason.NotReady => new(FailureKind.NotReady, $"{link.PeerName} has not shared any parameters yet"),
        RefusalReason.Isolated => new(FailureKind.Busy, "only one of the two workers has loaded weights, so they do not average yet"),
        RefusalReason.OtherModel => new(FailureKind.OtherModel, $"{link.PeerName} runs another model"),
        RefusalReason.OtherCluster => new(FailureKind.OtherCluster, $"{link.PeerName} belongs to a different cluster"),
        RefusalReason.NotAPeer => new(FailureKind.NotAPeer, $"{link.PeerName} does not list this worker as a peer"),
        RefusalReason.WrongWorker => new(FailureKind.WrongWorker, $"a different worker is listening at the address of {link.PeerName}"),

        // The connection on which shared memory was negotiated has just closed. The next attempt negotiates again.
        RefusalReason.NotShared when link is { Endpoint.Memory: not null, WhyNoMemory: null } => link.Busy,
        RefusalReason.NotShared => new(FailureKind.NotShared,
            $"{link.PeerName} accepts only shared memory, which is not set up between the two workers yet"),
        RefusalReason.Leaving => new(FailureKind.Leaving, $"{link.PeerName} is shutting down"),
        _ => new(FailureKind.Protocol, $"{link.PeerName} does not support this kind of exchange"),
    };

    private static TransportException Corrupted(IDuplex from) =>
        new(new(FailureKind.Checksum, $"{from.Remote} sent a message that was corrupted in transit"));
}
