using System.IO.Hashing;
using Dpwa.Protocol;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Tests.Support;

/// <summary>
/// Frames written by hand from docs/protocol.md, so that a bug in the library's encoding cannot hide in the tests.
/// </summary>
internal static class Frames
{
    /// <summary>Returns the header, the body and the checksum of the body.</summary>
    public static byte[] Of(MessageHeader header, byte[]? body = null)
    {
        body ??= [];
        byte[] frame = new byte[MessageHeader.Size + (body.Length > 0 ? body.Length + MessageHeader.TrailerSize : 0)];
        (header with { BodyLength = (ulong)body.Length }).Write(frame);
        if (body.Length == 0)
            return frame;
        body.CopyTo(frame.AsSpan(MessageHeader.Size));
        WriteUInt64LittleEndian(frame.AsSpan(MessageHeader.Size + body.Length), XxHash3.HashToUInt64(body));
        return frame;
    }

    /// <summary>Returns the header, an attachment with its checksum, and the body with its checksum.</summary>
    public static byte[] With(byte[] attachment, MessageHeader header, byte[]? body = null)
    {
        byte[] attached = Of(default, attachment)[MessageHeader.Size..];
        byte[] frame = Of(header with { AttachmentLength = (ushort)attached.Length }, body);
        return [.. frame.AsSpan(..MessageHeader.Size), .. attached, .. frame.AsSpan(MessageHeader.Size..)];
    }

    /// <summary>Returns the frame with a changed header and a valid header checksum.</summary>
    public static byte[] Changed(byte[] frame, Action<byte[]> change)
    {
        byte[] changed = [.. frame];
        change(changed);
        WriteUInt64LittleEndian(changed.AsSpan(MessageHeader.Size - 8), XxHash3.HashToUInt64(changed.AsSpan(0, MessageHeader.Size - 8)));
        return changed;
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

    /// <summary>Returns the header with which a healthy peer answers.</summary>
    public static MessageHeader Reply(in MessageHeader request, MessageType type, string sender, string cluster = "") => new()
    {
        Type = type,
        Cluster = MessageHeader.IdOf(cluster),
        Sender = MessageHeader.IdOf(sender),
        Receiver = request.Sender,
        Incarnation = 7,
        Request = request.Request,
        Sequence = 1,
        Clock = 1,
        Loss = 1,
        Round = 1,
        Fingerprint = request.Fingerprint,
    };

    /// <summary>Returns the header of a request from a healthy client.</summary>
    public static MessageHeader Request(MessageType type, string sender, string cluster = "", ulong request = 1, ulong fingerprint = 0) =>
        new()
        {
            Type = type,
            Cluster = MessageHeader.IdOf(cluster),
            Sender = MessageHeader.IdOf(sender),
            Incarnation = 7,
            Request = request,
            Clock = 1,
            Loss = 1,
            Round = 1,
            Fingerprint = fingerprint,
        };
}
