namespace Dpwa.Transport.Wire;

/// <summary>A sequence of bytes that may be discontiguous, and larger than a span.</summary>
internal interface IPayload
{
    /// <summary>The total length in bytes.</summary>
    long Length { get; }

    /// <summary>Returns up to <paramref name="length"/> bytes from an offset, or fewer if the contiguous memory ends earlier.</summary>
    Memory<byte> Slice(long offset, long length);
}

/// <summary>A payload that a worker has published under a number. Peers on the same host may read it from shared memory.</summary>
internal interface IPublishedPayload : IPayload
{
    ulong Sequence { get; }

    /// <summary>Whether the bytes may change while they are sent.</summary>
    bool ChangesInPlace { get; }
}

/// <summary>The memory for a payload that is being received. It can process the bytes while they are in the CPU cache.</summary>
internal interface IPayloadSink : IPayload
{
    /// <summary>The part that arrives.</summary>
    ByteRange Range { get; }

    /// <summary>Whether all numbers that have arrived are finite.</summary>
    bool IsFinite { get; }

    /// <summary>Called when the memory has been filled up to an offset.</summary>
    void ArrivedUntil(long offset);

    /// <summary>Takes the bytes from memory, which another process may change meanwhile, instead of a connection.</summary>
    void Read(IPayload source);
}
