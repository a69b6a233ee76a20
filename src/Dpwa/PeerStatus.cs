namespace Dpwa;

/// <summary>The availability of a peer.</summary>
public enum PeerState
{
    /// <summary>The peer is available for exchanges.</summary>
    Available,

    /// <summary>The peer has failed and is retried later, with exponential back-off and jitter.</summary>
    BackingOff,

    /// <summary>The peer has shut down. It is retried when it sends a message, or after a long back-off.</summary>
    Left,
}

/// <summary>The state of a peer, as this worker sees it.</summary>
/// <param name="Name">The name of the peer.</param>
/// <param name="Endpoint">The host and port of the peer.</param>
/// <param name="Score">
/// The flow-control score, from 10 to 1000. Failures lower it, and peers with a higher score are selected more often.
/// </param>
/// <param name="State">The availability of the peer.</param>
/// <param name="LastError">The description of the last failure; null if the last exchange succeeded.</param>
/// <param name="BytesReceived">The payload bytes that this worker has fetched from the peer.</param>
/// <param name="BytesSent">The payload bytes that the peer has fetched from this worker.</param>
/// <param name="Exchanges">The number of exchanges in which the peer's parameters arrived.</param>
/// <param name="Failures">The number of failed attempts. A peer that is busy, starting or shut down has not
/// failed.</param>
public sealed record PeerStatus(
    string Name,
    string Endpoint,
    double Score,
    PeerState State,
    string? LastError,
    long BytesReceived,
    long BytesSent,
    long Exchanges,
    long Failures)
{
    /// <summary>The kind of the last failure; <see cref="FailureKind.None"/> if the last exchange succeeded.</summary>
    public FailureKind LastFailure { get; init; }

    /// <summary>The number of consecutive failed attempts since the last success.</summary>
    public long FailuresInARow { get; init; }

    /// <summary>The number of payloads that were corrupt, contained non-finite values or violated the protocol.</summary>
    public long BadPayloads { get; init; }

    /// <summary>The smoothed time from a request to the start of its response (RFC 6298), or null before the first response.</summary>
    /// <remarks>
    /// The timeout for a response is this latency plus a margin of 1 second or four times its mean deviation, whichever is
    /// larger. It never exceeds <see cref="DpwaOptions.Timeout"/>.
    /// </remarks>
    public TimeSpan? Latency { get; init; }

    /// <summary>
    /// The smoothed download rate from the peer, in bytes per second, or null before the first transfer of at least 64 KiB.
    /// </summary>
    public double? Throughput { get; init; }

    /// <summary>
    /// true if the peer's heartbeats arrive, directly or through other workers; otherwise, false. In a run with more than
    /// 32 workers that does not use <c>Batches</c>, heartbeats start only at the end.
    /// </summary>
    public bool IsAlive { get; init; }

    /// <summary>
    /// true if the last attempt failed; false if it succeeded, or the peer was only starting, busy or shut down.
    /// </summary>
    internal bool IsFailing => LastError is not null && !new Failure(LastFailure, LastError).IsNormal;

    /// <summary>The payload bytes in both directions.</summary>
    public long Bytes => BytesReceived + BytesSent;
}
