using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Peers;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Transport.Wire;

/// <summary>
/// The start of every message: its type, its sender and receiver, and the lengths of what follows. Between the version and the checksum are
/// the fields of this struct, in this order, as <c>docs/internals/protocol.md</c> specifies. They are sent as they are in memory:
/// little-endian.
/// </summary>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct Envelope
{
    /// <summary>The size in bytes, with the magic number, the version and the checksum.</summary>
    public const int Size = 68;

    /// <summary>The size of the checksum after an envelope, a content or a body. Empty parts have none.</summary>
    public const int ChecksumSize = 8;

    /// <summary>The maximum size of the content. A message without its body must fit into an empty socket buffer.</summary>
    public const int MaxContent = 48 * 1024;

    public const byte CurrentVersion = 30;

    private const int FieldsOffset = 5;
    private const int ChecksumOffset = Size - ChecksumSize;

    /// <summary>The first bytes of every message, in all versions.</summary>
    public static ReadOnlySpan<byte> Magic => "DPWA"u8;

    public MessageType Type { get; init; }

    /// <summary>In a refusal, its reason.</summary>
    public RefusalReason Reason { get; init; }

    /// <summary>In a refusal because of <see cref="RefusalReason.NotAuthenticated"/>, the fault of the receiver.</summary>
    public IdentityFault Fault { get; init; }

    private readonly byte _hasDuplicateName;

    /// <summary>Whether another process uses the receiver's name at the same time.</summary>
    public bool HasDuplicateName { get => _hasDuplicateName != 0; init => _hasDuplicateName = (byte)(value ? 1 : 0); }

    /// <summary>The size of the sender's run header, with which the content starts. The fields of the message follow it.</summary>
    public byte RunHeaderLength { get; init; }

    /// <summary>The size of the content. Unlike a body, it is sent without the receiver's consent, so it costs no round trip.</summary>
    public ushort ContentLength { get; init; }

    /// <summary>The <see cref="NameHash.Of">ID</see> of the cluster's name; the next two are those of workers.</summary>
    public ulong Cluster { get; init; }

    public ulong Sender { get; init; }

    /// <summary>0 for any worker at the address.</summary>
    public ulong Receiver { get; init; }

    /// <summary>A number that increases each time the sender is started; 0 for a tool.</summary>
    public ulong Incarnation { get; init; }

    /// <summary>The number of a request, which its response repeats.</summary>
    public ulong Request { get; init; }

    /// <summary>The size of the body that follows the content.</summary>
    public ulong BodyLength { get; init; }

    /// <summary>The number of bytes between the envelope and the body: the content and its checksum.</summary>
    public int ContentWithChecksum => ContentLength == 0 ? 0 : ContentLength + ChecksumSize;

    /// <summary>Writes the envelope, <see cref="Size"/> bytes.</summary>
    public void Write(Span<byte> destination)
    {
        Magic.CopyTo(destination);
        destination[4] = CurrentVersion;
        MemoryMarshal.Write(destination[FieldsOffset..ChecksumOffset], this);
        WriteChecksum(destination[..Size]);
    }

    /// <summary>Reads an envelope from untrusted bytes, <see cref="Size"/> of them.</summary>
    public static EnvelopeFault TryRead(ReadOnlySpan<byte> source, out Envelope envelope)
    {
        envelope = default;
        if (!source.StartsWith(Magic))
            return EnvelopeFault.OtherProtocol;
        if (source[4] != CurrentVersion)
            return EnvelopeFault.OtherVersion;
        if (!HasValidChecksum(source[..Size]))
            return EnvelopeFault.Checksum;

        envelope = MemoryMarshal.Read<Envelope>(source[FieldsOffset..]);
        return EnvelopeFault.None;
    }

    /// <summary>Sets the last bytes of a span to the checksum of the others.</summary>
    public static void WriteChecksum(Span<byte> bytes) =>
        WriteUInt64LittleEndian(bytes[^ChecksumSize..], XxHash3.HashToUInt64(bytes[..^ChecksumSize]));

    /// <summary>Returns true if the last bytes of a span are the checksum of the others; otherwise, false.</summary>
    public static bool HasValidChecksum(ReadOnlySpan<byte> bytes) =>
        ReadUInt64LittleEndian(bytes[^ChecksumSize..]) == XxHash3.HashToUInt64(bytes[..^ChecksumSize]);
}

/// <summary>The reason why bytes are not a valid envelope.</summary>
internal enum EnvelopeFault
{
    None,

    /// <summary>The bytes do not start with the magic number: the other side uses another protocol.</summary>
    OtherProtocol,

    /// <summary>The envelope has another version of the protocol.</summary>
    OtherVersion,

    Checksum,
}
