using System.IO.Hashing;
using Dpwa.Progress;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Protocol;

/// <summary>
/// A small, checksummed block that directly follows a header: the ledger of a model, or the record of a heartbeat. Unlike a
/// body, it is sent without waiting for the receiver's consent, so it costs no round trip.
/// </summary>
internal static class Attachment
{
    /// <summary>The maximum size with the checksum. A message must fit into an empty socket buffer.</summary>
    public const int MaxBytes = 48 * 1024;

    /// <summary>The bytes of a message besides the content of its attachment.</summary>
    public const int Overhead = MessageHeader.Size + MessageHeader.TrailerSize;

    /// <summary>Returns the maximum length of a message with a ledger, or without one.</summary>
    public static int MaxMessageLength(Ledger? ledger) => ledger is null ? MessageHeader.Size : Overhead + LedgerFormat.MaxBytes(ledger);

    /// <summary>Writes a message with the ledger of the model that it is about, if any. Returns the message length.</summary>
    public static int Write(Span<byte> message, in MessageHeader header, Ledger? ledger)
    {
        var content = new WireWriter(message[MessageHeader.Size..]);
        if (ledger is not null)
            LedgerFormat.Write(ref content, ledger);
        return Complete(message, header, content.Length);
    }

    /// <summary>
    /// Writes the header and the checksum around an attachment that is already in the buffer. Returns the message length.
    /// </summary>
    public static int Complete(Span<byte> message, in MessageHeader header, int contentLength)
    {
        int length = contentLength == 0 ? 0 : contentLength + MessageHeader.TrailerSize;
        (header with { AttachmentLength = (ushort)length }).Write(message);
        Span<byte> attachment = message.Slice(MessageHeader.Size, length);
        if (length > 0)
            WriteUInt64LittleEndian(attachment[contentLength..], XxHash3.HashToUInt64(attachment[..contentLength]));
        return MessageHeader.Size + length;
    }

    /// <summary>Returns the bytes of a message with an attachment, which may be empty.</summary>
    public static byte[] Message(in MessageHeader header, ReadOnlySpan<byte> content)
    {
        byte[] message = new byte[content.IsEmpty ? MessageHeader.Size : Overhead + content.Length];
        content.CopyTo(message.AsSpan(MessageHeader.Size));
        Complete(message, header, content.Length);
        return message;
    }

    /// <summary>Returns true if an attachment that has arrived ends with the checksum of its content; otherwise, false.</summary>
    public static bool IsIntact(ReadOnlySpan<byte> attachment) =>
        attachment.Length > MessageHeader.TrailerSize
        && ReadUInt64LittleEndian(attachment[^MessageHeader.TrailerSize..])
        == XxHash3.HashToUInt64(attachment[..^MessageHeader.TrailerSize]);
}
