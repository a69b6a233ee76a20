using Dpwa.Algorithms;
using Dpwa.Protocol;
using Dpwa.Security;

namespace Dpwa.Rpc;

/// <summary>Validates the messages of peers before they are used, and describes their faults and refusals.</summary>
internal static class MessageChecks
{
    /// <summary>Reads a header from untrusted bytes.</summary>
    /// <exception cref="TransportException">The header is invalid, or one side does not accept the other's identity.</exception>
    public static MessageHeader Read(ReadOnlySpan<byte> bytes, IDuplex from)
    {
        HeaderFault fault = MessageHeader.TryRead(bytes, out MessageHeader header);
        if (fault == HeaderFault.Checksum)
            throw Wrong(FailureKind.Checksum, "sent a header that was damaged in transit");
        if (fault == HeaderFault.OtherVersion)
            throw Wrong(
                FailureKind.Protocol, $"uses version {bytes[4]} of the protocol, but this worker version {MessageHeader.CurrentVersion}");
        if (fault != HeaderFault.None)
            throw Wrong(FailureKind.Protocol, "uses another protocol");
        if (header is { Type: MessageType.Refusal, Reason: RefusalReason.NotAuthenticated })
            throw new TransportException(IdentityFailures.Told(from.Remote, (IdentityFault)header.Flags));
        if (from.Identity is { } name && header.Sender != MessageHeader.IdOf(name))
        {
            from.Post(IdentityFailures.Message(IdentityFault.OtherSender));
            throw new TransportException(IdentityFailures.Found(from.Remote, IdentityFault.OtherSender, name));
        }

        bool hasNoBody = header.Type is MessageType.Refusal or MessageType.Accepted or MessageType.Addresses or MessageType.Place;
        if (header.BodyLength > 0 && (hasNoBody || header.Type.IsRequest()))
            throw Wrong(FailureKind.Protocol, $"sent a body of {header.BodyLength:N0} bytes where none belongs");
        if (!(double.IsFinite(header.Clock) && header.Clock >= 0))
            throw Wrong(FailureKind.BadState, $"has the clock {header.Clock}, which is not a finite number ≥ 0");
        if (!(float.IsFinite(header.Work) && header.Work >= 0))
            throw Wrong(FailureKind.BadState, $"has the work {header.Work}, which is not a finite number ≥ 0");
        if (!(double.IsFinite(header.Weight) && header.Weight > 0))
            throw Wrong(FailureKind.BadState, $"has the weight {header.Weight}, which is not a finite number > 0");
        return header;

        TransportException Wrong(FailureKind kind, string what) => new(new(kind, $"{from.Remote} {what}"));
    }

    /// <summary>Returns a failure if the last message on a link is not the response to a request.</summary>
    public static Failure OfAnswer(Link link, in MessageHeader request)
    {
        if (link.Theirs.Cluster != request.Cluster)
            return OfRefusal(link, RefusalReason.OtherCluster);
        if (request.Receiver != 0 && link.Theirs.Sender != request.Receiver)
            return OfRefusal(link, RefusalReason.OtherNode);
        if (link.Theirs.Type == MessageType.Accepted && link.Theirs.Fingerprint != request.Fingerprint)
            return OfRefusal(link, RefusalReason.OtherModel);
        if (link.Theirs.Type is MessageType.Accepted or MessageType.Snapshot && request.Lineage.IsApartFrom(link.Theirs.Lineage))
            return new(FailureKind.Protocol, $"{link.PeerName} answered with the model of another training");
        bool isForThisWorker = link.Worker.Misdirected(link.Theirs) is null;
        return isForThisWorker && link.Theirs.Request == request.Request && link.Theirs.Type.Answers(request.Type)
            ? default
            : new(FailureKind.Protocol, $"{link.PeerName} sent an unexpected answer");
    }

    /// <summary>Explains a refusal. The first two are part of any training, and allocate nothing.</summary>
    public static Failure OfRefusal(Link link, RefusalReason reason) => reason switch
    {
        RefusalReason.Busy => link.Busy,
        RefusalReason.NothingNewer => new(
            FailureKind.NothingNewer,
            "the peers have published nothing new since this worker last averaged with them; this is normal: this worker is faster than "
                + "its peers"),
        RefusalReason.NotReady when link.Worker.Lineage.IsApartFrom(link.Theirs.Lineage) => new(
            FailureKind.NotReady, $"{link.PeerName} still trains an earlier model of its program"),
        RefusalReason.NotReady => new(FailureKind.NotReady, $"{link.PeerName} has published nothing yet"),
        RefusalReason.Isolated => new(FailureKind.Busy, "only one of the two workers has loaded weights, so they do not average yet"),
        RefusalReason.Ended => new(FailureKind.Leaving, $"{link.PeerName} has ended its training with the final merge"),
        RefusalReason.OtherModel => new(FailureKind.OtherModel, $"{link.PeerName} runs another model"),
        RefusalReason.OtherCluster => new(FailureKind.OtherCluster, $"{link.PeerName} belongs to another cluster"),
        RefusalReason.NotAMember => new(FailureKind.NotAMember, $"{link.PeerName} does not have this worker among its peers"),
        RefusalReason.OtherNode => new(FailureKind.OtherNode, $"another worker answers at the address of {link.PeerName}"),

        // The connection on which the two had opened their memory has just ended.
        RefusalReason.NotShared when link is { Worker.Memory: not null, WhyNoMemory: null } => link.Busy,
        RefusalReason.NotShared => new(FailureKind.NotShared, $"{link.PeerName} accepts only shared memory, which the two do not have yet"),
        RefusalReason.Leaving => new(FailureKind.Leaving, $"{link.PeerName} is shutting down"),
        _ => new(FailureKind.Protocol, $"{link.PeerName} does not support this exchange: all workers of a cluster need the same 'method'"),
    };
}
