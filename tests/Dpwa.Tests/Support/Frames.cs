using Dpwa.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Tests.Support;

/// <summary>Whole messages as bytes, and those of healthy peers.</summary>
internal static class Frames
{
    /// <summary>Returns a message, its body and the checksum of the body.</summary>
    public static byte[] Of(WireMessage message, byte[]? body = null) =>
        [.. (message with { BodyLength = (ulong)(body?.Length ?? 0) }).Encode(), .. WireMessage.WithChecksum(body ?? [])];

    /// <summary>Returns a message with a ledger, a record or other fields.</summary>
    public static byte[] With(byte[]? rest, WireMessage message, byte[]? body = null) => Of(message with { Rest = rest }, body);

    /// <summary>Returns the frame with a changed envelope whose checksum is valid.</summary>
    public static byte[] Changed(byte[] frame, Action<byte[]> change)
    {
        byte[] changed = [.. frame];
        change(changed);
        Envelope.WriteChecksum(changed.AsSpan(0, Envelope.Size));
        return changed;
    }

    /// <summary>Reads the next message of a simulated connection.</summary>
    public static Task<WireMessage> ReadAsync(IDuplex connection) => WireMessage.ReadAsync(count => ReceiveAsync(connection, count));

    /// <exception cref="EndOfStreamException">The other side has closed the connection.</exception>
    public static async Task<byte[]> ReceiveAsync(IDuplex connection, int count)
    {
        byte[] bytes = new byte[count];
        for (int have = 0; have < count;)
        {
            int received = (await connection.MoveAsync(default, bytes.AsMemory(have))).Received;
            have += received > 0 ? received : throw new EndOfStreamException();
        }

        return bytes;
    }

    /// <summary>
    /// Returns the payload of a flat model: the values, followed by zeros up to a multiple of 64 bytes.
    /// </summary>
    public static byte[] Payload(params ReadOnlySpan<float> values)
    {
        byte[] payload = new byte[(values.Length * sizeof(float) + 63) / 64 * 64];
        System.Runtime.InteropServices.MemoryMarshal.AsBytes(values).CopyTo(payload);
        return payload;
    }

    /// <summary>Returns the message with which a healthy peer answers.</summary>
    public static WireMessage Reply(in WireMessage request, MessageType type, string sender, string cluster = "") => new()
    {
        Type = type,
        Cluster = NameHash.Of(cluster),
        Sender = NameHash.Of(sender),
        Receiver = request.Sender,
        Incarnation = 7,
        Request = request.Request,
        Sequence = 1,
        Clock = 1,
        Loss = 1,
        Step = 1,
        Fingerprint = request.Fingerprint,
    };

    /// <summary>Returns a request from a healthy client.</summary>
    public static WireMessage Request(MessageType type, string sender, string cluster = "", ulong request = 1, ulong fingerprint = 0) =>
        new()
        {
            Type = type,
            Cluster = NameHash.Of(cluster),
            Sender = NameHash.Of(sender),
            Incarnation = 7,
            Request = request,
            Clock = 1,
            Loss = 1,
            Step = 1,
            Fingerprint = fingerprint,
        };
}
