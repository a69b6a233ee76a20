using System.Runtime.InteropServices;

namespace Dpwa.Transport.SharedMemory;

/// <summary>The data that a peer needs to open a worker's shared memory.</summary>
/// <param name="Process">The ID of the process that has the file open.</param>
/// <param name="Descriptor">The descriptor of the file in that process.</param>
/// <param name="Nonce">The random number that identifies the file.</param>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct SharedTicket(int Process, int Descriptor, ulong Nonce)
{
    /// <summary>The size of an encoded ticket in bytes.</summary>
    public const int Size = 16;

    public byte[] Encode() => [.. MemoryMarshal.AsBytes<SharedTicket>([this])];

    /// <summary>Reads a ticket from untrusted bytes.</summary>
    public static bool TryDecode(ReadOnlySpan<byte> bytes, out SharedTicket ticket)
    {
        ticket = bytes.Length == Size ? MemoryMarshal.Read<SharedTicket>(bytes) : default;
        return ticket is { Process: > 0, Descriptor: >= 0 };
    }
}
