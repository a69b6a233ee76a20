using System.Text;

namespace Dpwa.Transport.Wire;

/// <summary>The last message on a connection that one side will not serve. It tells the other side why, and whether to try again.</summary>
/// <remarks>
/// Its layout never changes, so every version of Dpwa can read that of every other. It has the size of the first envelopes, and
/// starts like one. Even a version that does not know this frame can therefore tell that the versions differ.
/// </remarks>
/// <param name="Reason">The reason. It may be one that only a later version knows.</param>
/// <param name="MayRetry">Whether the same request may succeed later, without any action of the user.</param>
/// <param name="Detail">The sender's release for <see cref="CloseReason.OtherVersion"/>, and otherwise the reason in words.</param>
internal readonly record struct CloseFrame(CloseReason Reason, bool MayRetry, string Detail)
{
    public const int Size = 68;

    /// <summary>Stands where an envelope has its type.</summary>
    private const byte Marker = 0xFF;

    private const int VersionOffset = 4;
    private const int MarkerOffset = 5;
    private const int ReasonOffset = 6;
    private const int RetryOffset = 7;
    private const int DetailOffset = 8;

    /// <summary>The protocol version of the sender.</summary>
    public byte Version { get; init; } = Envelope.CurrentVersion;

    /// <summary>Reads untrusted bytes, at least <see cref="Size"/> of them. Returns null if they are another kind of message.</summary>
    public static CloseFrame? TryRead(ReadOnlySpan<byte> bytes)
    {
        if (bytes[MarkerOffset] != Marker || !bytes.StartsWith(Envelope.Magic))
            return null;
        string detail = Encoding.UTF8.GetString(bytes[DetailOffset..Size]).TrimEnd('\0');
        return new CloseFrame((CloseReason)bytes[ReasonOffset], MayRetry: bytes[RetryOffset] != 0, detail)
        {
            Version = bytes[VersionOffset],
        };
    }

    /// <summary>Returns the frame. A detail that does not fit is cut off.</summary>
    public byte[] Encode()
    {
        byte[] bytes = new byte[Size];
        Envelope.Magic.CopyTo(bytes);
        bytes[VersionOffset] = Version;
        bytes[MarkerOffset] = Marker;
        bytes[ReasonOffset] = (byte)Reason;
        bytes[RetryOffset] = MayRetry ? (byte)1 : (byte)0;
        System.Text.Unicode.Utf8.FromUtf16(Detail, bytes.AsSpan(DetailOffset), out _, out _);
        return bytes;
    }
}
