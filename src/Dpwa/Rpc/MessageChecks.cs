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
            throw Wrong(FailureKind.Checksum, "sent a header that was corrupted in transit");
        if (fault == HeaderFault.OtherVersion)
            throw Wrong(
                FailureKind.Protocol, $"uses protocol version {bytes[4]}, but this worker uses version {MessageHeader.CurrentVersion}");
        if (fault != HeaderFault.None)
            throw Wrong(FailureKind.Protocol, "does not speak the Dpwa protocol");
        if (header is { Type: MessageType.Refusal, Reason: RefusalReason.NotAuthenticated })
            throw new TransportException(IdentityFailures.Told(from.Remote, (IdentityFault)header.Flags));
        if (from.Identity is { } name && header.Sender != MessageHeader.IdOf(name))
        {
            from.Post(IdentityFailures.Message(IdentityFault.OtherSender));
            throw new TransportException(IdentityFailures.Found(from.Remote, IdentityFault.OtherSender, name));
        }

        bool hasNoBody = header.Type is MessageType.Refusal or MessageType.Accepted or MessageType.Stream or MessageType.Addresses
            or MessageType.Circuit or MessageType.Calls;
        bool isNotice = header.Type is MessageType.Heartbeat or MessageType.Goodbye;
        if (header.AttachmentLength > (isNotice || HasLedger(header.Type) ? Attachment.MaxBytes : 0))
            throw Wrong(FailureKind.Protocol, $"sent an attachment of {header.AttachmentLength:N0} bytes, which is too long");
        if (header.BodyLength > 0 && (hasNoBody || isNotice || header.Type.IsRequest()))
            throw Wrong(FailureKind.Protocol, $"sent a body of {header.BodyLength:N0} bytes in a message that must not have one");
        if (!(double.IsFinite(header.Clock) && header.Clock >= 0))
            throw Wrong(FailureKind.BadState, $"reported the clock {header.Clock}, which must be finite and non-negative");
        if (!(float.IsFinite(header.Work) && header.Work >= 0))
            throw Wrong(FailureKind.BadState, $"reported the step count {header.Work}, which must be finite and non-negative");
        if (!(float.IsFinite(header.Grace) && header.Grace >= 0 && Enum.IsDefined(header.Run.Standing)))
            throw Wrong(FailureKind.Protocol, "sent an invalid header");
        return header;

        TransportException Wrong(FailureKind kind, string what) => new(new(kind, $"{from.Remote} {what}"));
    }

    /// <summary>Checks the attachment of the last message on a link, and reads it if it is a ledger.</summary>
    /// <exception cref="TransportException">It is damaged or invalid.</exception>
    public static void ReadAttachment(Link link, ReadOnlySpan<byte> attachment)
    {
        if (!attachment.IsEmpty && !Attachment.IsIntact(attachment))
            throw new TransportException(new(FailureKind.Checksum, $"{link.Duplex.Remote} sent a message that was corrupted in transit"));
        if (!HasLedger(link.Theirs.Type))
            return;

        // Without an attachment, this empties the ledger.
        var reader = new WireReader(link.TheirAttachment);
        LedgerFormat.Read(ref reader, link.TheirLedger);
        if (!attachment.IsEmpty && !reader.IsComplete)
            throw new TransportException(new(FailureKind.Protocol, $"{link.Duplex.Remote} sent an invalid ledger"));
    }

    /// <summary>Returns a failure if the last message on a link is not the response to a request.</summary>
    public static Failure OfAnswer(Link link, in MessageHeader request)
    {
        if (link.Theirs.Cluster != request.Cluster)
            return OfRefusal(link, RefusalReason.OtherCluster);
        if (request.Receiver != 0 && link.Theirs.Sender != request.Receiver)
            return OfRefusal(link, RefusalReason.WrongWorker);
        if (link.Theirs.Type is MessageType.Accepted or MessageType.Stream && link.Theirs.Fingerprint != request.Fingerprint)
            return OfRefusal(link, RefusalReason.OtherModel);
        bool isForThisWorker = link.Endpoint.Misdirected(link.Theirs) is null;
        return isForThisWorker && link.Theirs.Request == request.Request && link.Theirs.Type.Answers(request.Type)
            ? default
            : new(FailureKind.Protocol, $"{link.PeerName} sent an unexpected response");
    }

    /// <summary>Converts a refusal to a failure. <c>Busy</c> is routine, so that case allocates nothing.</summary>
    public static Failure OfRefusal(Link link, RefusalReason reason) => reason switch
    {
        RefusalReason.Busy => link.Busy,
        RefusalReason.NothingNewer => new(FailureKind.NothingNewer, "the peer has no newer parameters"),
        RefusalReason.OtherRun or RefusalReason.OtherTerms => OfOtherRun(link, link.Endpoint.Message(MessageType.Ping, to: 0), link.Theirs),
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
        _ => new(FailureKind.Protocol, $"{link.PeerName} does not support this kind of exchange; all workers must use the same 'method'"),
    };

    /// <summary>Explains why a peer is not in this worker's run. Between the runs of a sweep, that is normal for a while.</summary>
    private static Failure OfOtherRun(Link link, in MessageHeader own, in MessageHeader theirs)
    {
        if (own.Run.HasOtherNumberThan(theirs.Run))
        {
            return (sbyte)(theirs.Run.Number - own.Run.Number) > 0
                ? new(FailureKind.Leaving, $"{link.PeerName} has finished this run and is training the next model in its program")
                : new(FailureKind.NotReady, $"{link.PeerName} is still training an earlier model in its program");
        }

        return theirs.Run.Standing == RunStanding.Sealed || own.Run.Standing == RunStanding.Sealed
            ? new(FailureKind.NotReady, $"{link.PeerName} and this worker belong to different runs, one of which has ended")
            : own.Terms.ConflictWith(theirs.Terms)
            ? new(FailureKind.OtherRun, $"{link.PeerName} {own.Terms.DifferenceOf(theirs.Terms)}. Use the same settings in every worker")
            : new(FailureKind.OtherRun, $"{link.PeerName} has resumed a different run. Load checkpoints from the same run in every worker");
    }

    private static bool HasLedger(MessageType type) => type is MessageType.Offer or MessageType.Accepted or MessageType.Snapshot;
}
