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
/// <param name="Score">The flow-control score, in [10, 1000]. Peers that answer well have a higher score.</param>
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

    /// <summary>The number of attempts in vain since the last success.</summary>
    public long FailuresInARow { get; init; }

    /// <summary>The number of bad payloads: damaged, not finite or against the protocol.</summary>
    public long BadPayloads { get; init; }

    /// <summary>
    /// The smoothed time from a request to the start of its answer (RFC 6298); null before the first answer, and if
    /// only shared memory is used. The timeout of a request is this time plus 1 s or four times its mean deviation,
    /// whichever is more, and never longer than <see cref="DpwaOptions.Timeout"/>.
    /// </summary>
    public TimeSpan? Latency { get; init; }

    /// <summary>
    /// The smoothed throughput of the peer's parameters, in bytes per second; null before the first transfer of 64 KiB
    /// or more.
    /// </summary>
    public double? Throughput { get; init; }

    /// <summary>
    /// Whether heartbeats of the peer arrive, directly or through others. More than 32 workers without a plan send none until the end.
    /// </summary>
    public bool IsAlive { get; init; }

    /// <summary>
    /// true if the last attempt failed; false if it succeeded, or the peer was only starting, busy or shut down.
    /// </summary>
    internal bool IsFailing => LastError is not null && !new Failure(LastFailure, LastError).IsNormal;

    /// <summary>The payload bytes in both directions.</summary>
    public long Bytes => BytesReceived + BytesSent;
}
