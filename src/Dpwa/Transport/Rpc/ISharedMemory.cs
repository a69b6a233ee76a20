using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Rpc;

/// <summary>The memory with this worker's payloads, which other workers on the same host can read.</summary>
internal interface ISharedMemory
{
    /// <summary>The data that a peer needs to open it. It has the same length for all workers.</summary>
    byte[] Ticket { get; }

    /// <summary>Opens the memory of a peer. Returns null if that is not possible.</summary>
    /// <param name="ticket">The peer's ticket; untrusted.</param>
    /// <param name="problem">The reason for a failure, as the rest of a sentence about the memory.</param>
    IPeerMemory? TryOpen(ReadOnlySpan<byte> ticket, out string problem);
}

/// <summary>The memory with a peer's payloads. Dispose it only after the last read.</summary>
internal interface IPeerMemory : IDisposable
{
    /// <summary>
    /// Returns the payload with this number; null if it is not there any more. The peer may overwrite it at any time, so a read is valid
    /// only if it <see cref="IsIntact"/> afterwards.
    /// </summary>
    IPayload? Find(ulong sequence);

    /// <summary>Returns true if the peer has not begun to overwrite the payload, so that all reads so far are valid.</summary>
    bool IsIntact(ulong sequence);
}
