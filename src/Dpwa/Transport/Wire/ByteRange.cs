namespace Dpwa.Transport.Wire;

/// <summary>The bytes of a payload that a transfer covers: a fragment, or all of it.</summary>
/// <param name="Start">The offset of the first byte.</param>
/// <param name="End">The offset after the last byte.</param>
internal readonly record struct ByteRange(long Start, long End)
{
    public long Length => End - Start;
}
