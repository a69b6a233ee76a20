using Dpwa.Tests.Support;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Faults.Hostile;

/// <summary>Creates the responses of a hostile peer.</summary>
internal static class Answers
{
    /// <summary>The number of values in the models of these tests.</summary>
    public const int Length = 100;

    /// <summary>The values of a model filled with 2.</summary>
    public static float[] Values => [.. Enumerable.Repeat(2f, Length)];

    /// <summary>Returns a model as it crosses in a swap: the payload and its checksum.</summary>
    public static byte[] Model(float[] values) => WireMessage.WithChecksum(Frames.Payload(values));

    /// <summary>Returns a valid response.</summary>
    public static byte[] Good(in WireMessage request) => Snapshot(request, header => header);

    /// <summary>Returns a valid response with a changed header.</summary>
    public static byte[] Snapshot(in WireMessage request, Func<WireMessage, WireMessage> change) =>
        Snapshot(request, change, Frames.Payload(Values));

    /// <summary>Returns a changed header and this model. The header accepts an offer, or answers a fetch.</summary>
    public static byte[] Snapshot(in WireMessage request, Func<WireMessage, WireMessage> change, byte[] body)
    {
        WireMessage header = request.Type == MessageType.Offer
            ? Frames.Reply(request, MessageType.Acceptance, HostilePeer.Name)
            : Frames.Reply(request, MessageType.Snapshot, HostilePeer.Name) with { BodyLength = (ulong)body.Length };
        return [.. change(header).Encode(), .. WireMessage.WithChecksum(body)];
    }

    /// <summary>
    /// Returns the first bytes of a valid response or, if the length is negative, all but the last bytes.
    /// </summary>
    public static byte[] Part(in WireMessage request, int length)
    {
        byte[] good = Good(request);
        return length < 0 ? good[..^-length] : good[..length];
    }
}
