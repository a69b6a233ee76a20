namespace Dpwa.Transport.Wire;

/// <summary>A payload that may be larger than a span, in chunks of 1 GiB.</summary>
/// <param name="length">The total length in bytes.</param>
/// <param name="memoryAt">Returns the memory for an offset and a length.</param>
internal class ChunkedPayload(long length, Func<long, int, Memory<byte>> memoryAt) : IPayload
{
    private const long ChunkBytes = 1 << 30;

    private readonly Memory<byte>[] _chunks =
    [
        .. from index in Enumerable.Range(0, (int)((length - 1) / ChunkBytes) + 1)
           select memoryAt(index * ChunkBytes, (int)Math.Min(ChunkBytes, length - index * ChunkBytes)),
    ];

    /// <inheritdoc/>
    public long Length { get; } = length;

    /// <inheritdoc/>
    public Memory<byte> Slice(long offset, long length)
    {
        Memory<byte> rest = _chunks[offset / ChunkBytes][(int)(offset % ChunkBytes)..];
        return rest[..(int)Math.Min(length, rest.Length)];
    }

    /// <summary>Leaves the memory to the garbage collector. The bytes must not be read afterwards.</summary>
    public void Free() => Array.Clear(_chunks);
}
