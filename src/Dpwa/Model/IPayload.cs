namespace Dpwa.Model;

/// <summary>
/// A leased, immutable sequence of bytes that may be discontiguous. <see cref="IDisposable.Dispose"/> ends the lease.
/// </summary>
internal interface IPayload : IDisposable
{
    /// <summary>The total length in bytes.</summary>
    long Length { get; }

    /// <summary>
    /// Returns up to <paramref name="length"/> bytes from an offset. It returns fewer if the contiguous memory ends
    /// earlier.
    /// </summary>
    Memory<byte> Slice(long offset, long length);
}

/// <summary>Extensions of <see cref="IPayload"/>.</summary>
internal static class Payloads
{
    /// <summary>Returns all bytes of a small body.</summary>
    public static Span<byte> AsSpan(this IPayload body) => body.Slice(0, body.Length).Span;
}
