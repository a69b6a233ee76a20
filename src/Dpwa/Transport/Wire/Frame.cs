using System.Buffers;
using System.IO.Hashing;
using System.Runtime.InteropServices;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Transport.Wire;

/// <summary>The content of a frame. The values are part of the protocol.</summary>
internal enum FrameKind
{
    /// <summary>Nothing: the stream is idle, but alive.</summary>
    KeepAlive,

    /// <summary>The sender's <see cref="Routes"/>.</summary>
    Routes,

    /// <summary>A packet for the receiver only.</summary>
    Direct,

    /// <summary>A sequence number and a packet for all workers.</summary>
    Broadcast,

    /// <summary>The ID of another worker, and the content of its <see cref="Broadcast"/>.</summary>
    Forwarded,

    /// <summary>A <see cref="Broadcast"/> that the next one follows at once, so that its receipt must not be held back.</summary>
    Burst,
}

/// <summary>
/// The unit of a stream, in pooled memory: u32 with the length of the content and the kind, u32 checksum, and the content. A stream is
/// checked once when it opens, so a frame needs no message header.
/// </summary>
internal readonly record struct Frame(byte[] Buffer, int Length, TimeSpan QueuedAt) : IDisposable
{
    public const int HeaderSize = 8;
    public const int MaxContent = 1 << 20;

    /// <summary>The byte that a receiver returns while a frame arrives slowly, or its receipt is held back.</summary>
    public const byte Progress = 0;

    /// <summary>The byte that a receiver returns when it has processed a frame.</summary>
    public const byte Receipt = 1;

    private const int KindBits = 3;

    public FrameKind Kind => (FrameKind)(Buffer[0] % (1 << KindBits));

    /// <summary>Creates a frame whose content has two parts.</summary>
    public static Frame Of(FrameKind kind, ReadOnlySpan<byte> head, ReadOnlySpan<byte> body, TimeSpan now)
    {
        int length = head.Length + body.Length;
        byte[] buffer = ArrayPool<byte>.Shared.Rent(HeaderSize + length + sizeof(int));
        OwnersOf(buffer) = 1;
        head.CopyTo(buffer.AsSpan(HeaderSize));
        body.CopyTo(buffer.AsSpan(HeaderSize + head.Length));
        var frame = new Frame(buffer, HeaderSize + length, now);
        frame.WriteHeader(kind);
        return frame;
    }

    /// <summary>Reads a header from untrusted bytes. Returns false if it is invalid.</summary>
    public static bool TryReadHeader(ReadOnlySpan<byte> header, out FrameKind kind, out int length)
    {
        uint prefix = ReadUInt32LittleEndian(header);
        kind = (FrameKind)(prefix % (1 << KindBits));
        length = (int)(prefix >> KindBits);
        return kind <= FrameKind.Burst && length <= MaxContent;
    }

    /// <summary>Returns true if the content matches the checksum in its header; otherwise, false.</summary>
    public static bool IsIntact(ReadOnlySpan<byte> header, ReadOnlySpan<byte> content) =>
        ReadUInt32LittleEndian(header[4..]) == ChecksumOf(content, ReadInt32LittleEndian(header));

    /// <summary>Sets the kind and the checksum. The frame must not be shared.</summary>
    public void WriteHeader(FrameKind kind)
    {
        int prefix = (Length - HeaderSize) << KindBits | (int)kind;
        WriteInt32LittleEndian(Buffer, prefix);
        WriteUInt32LittleEndian(Buffer.AsSpan(4), ChecksumOf(Buffer.AsSpan(HeaderSize..Length), prefix));
    }

    /// <summary>Returns this frame for one more owner, which disposes it too.</summary>
    public Frame Share()
    {
        Interlocked.Increment(ref OwnersOf(Buffer));
        return this;
    }

    public void Dispose()
    {
        if (Interlocked.Decrement(ref OwnersOf(Buffer)) == 0)
            ArrayPool<byte>.Shared.Return(Buffer);
    }

    /// <summary>The reference count is at the end of the buffer, so that a frame needs no object of its own.</summary>
    private static ref int OwnersOf(byte[] buffer) => ref MemoryMarshal.Cast<byte, int>(buffer.AsSpan())[^1];

    private static uint ChecksumOf(ReadOnlySpan<byte> content, int prefix) => (uint)XxHash3.HashToUInt64(content, seed: prefix);
}
