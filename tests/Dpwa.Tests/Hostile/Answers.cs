using Dpwa.Protocol;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Hostile;

/// <summary>Creates the responses of a hostile peer.</summary>
internal static class Answers
{
    /// <summary>The number of values in the models of these tests.</summary>
    public const int Length = 100;

    /// <summary>The values of a model filled with 2.</summary>
    public static float[] Values => [.. Enumerable.Repeat(2f, Length)];

    /// <summary>Returns a model as it crosses in a swap: the payload and its checksum.</summary>
    public static byte[] Model(float[] values) => Frames.Of(default, Frames.Payload(values))[MessageHeader.Size..];

    /// <summary>Returns a valid response.</summary>
    public static byte[] Good(in MessageHeader request) => Snapshot(request, header => header);

    /// <summary>Returns a valid response with a changed header.</summary>
    public static byte[] Snapshot(in MessageHeader request, Func<MessageHeader, MessageHeader> change) =>
        Snapshot(request, change, Frames.Payload(Values));

    /// <summary>Returns a changed header and this model. The header accepts an offer, or answers a fetch.</summary>
    public static byte[] Snapshot(in MessageHeader request, Func<MessageHeader, MessageHeader> change, byte[] body)
    {
        MessageHeader header = request.Type == MessageType.Offer
            ? Frames.Reply(request, MessageType.Accepted, HostilePeer.Name)
            : Frames.Reply(request, MessageType.Snapshot, HostilePeer.Name) with { BodyLength = (ulong)body.Length };
        byte[] answer = Frames.Of(header, body);
        change(header).Write(answer);
        return answer;
    }

    /// <summary>
    /// Returns the first bytes of a valid response or, if the length is negative, all but the last bytes.
    /// </summary>
    public static byte[] Part(in MessageHeader request, int length)
    {
        byte[] good = Good(request);
        return length < 0 ? good[..^-length] : good[..length];
    }
}
