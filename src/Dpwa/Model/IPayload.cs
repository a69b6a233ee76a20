namespace Dpwa.Model;

/// <summary>
/// Leased bytes, which need not be in one piece of memory. They do not change until <see cref="IDisposable.Dispose"/> ends the lease.
/// </summary>
internal interface IPayload : IDisposable
{
    /// <summary>The total length in bytes.</summary>
    long Length { get; }

    /// <summary>Returns the bytes from an offset: <paramref name="length"/> of them, or fewer if they end with a block.</summary>
    Memory<byte> Slice(long offset, long length);
}

/// <summary>Extensions of <see cref="IPayload"/>.</summary>
internal static class Payloads
{
    /// <summary>Returns all bytes of a small body.</summary>
    public static Span<byte> AsSpan(this IPayload body) => body.Slice(0, body.Length).Span;
}
