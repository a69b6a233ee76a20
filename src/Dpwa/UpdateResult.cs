
namespace Dpwa;

/// <summary>The outcome of an <c>UpdateWait</c>.</summary>
public enum UpdateOutcome
{
    /// <summary>The parameters were averaged with those of a peer.</summary>
    Averaged,

    /// <summary>
    /// No parameters were requested in this step: it was a local step (<c>fetch_probability</c>,
    /// <c>exchange_every</c>), the worker only pushed, or <c>UpdateSend</c> was not called before.
    /// </summary>
    Skipped,

    /// <summary>
    /// No peer was available: there are none, or all are busy, starting, shut down or waiting to be retried. This is no
    /// failure, and <see cref="UpdateResult.Reason"/> says more.
    /// </summary>
    NoPeer,

    /// <summary>No peer answered before the exchange deadline.</summary>
    TimedOut,

    /// <summary>
    /// The peer's parameters were rejected: they are damaged, not finite, too far from this worker's, or belong to a
    /// different model. This worker's parameters are unchanged.
    /// </summary>
    Rejected,

    /// <summary>
    /// The exchange is still running, and a later <c>UpdateWait</c> applies its result. Occurs only with gossip
    /// averaging (<c>ad-psgd</c>), which exchanges during the next steps.
    /// </summary>
    InProgress,

    /// <summary>No peer could be reached.</summary>
    Unreachable,
}

/// <summary>Extensions of <see cref="UpdateOutcome"/>.</summary>
internal static class UpdateOutcomes
{
    /// <summary>
    /// Returns true if an exchange failed (<see cref="UpdateOutcome.Unreachable"/>, <see cref="UpdateOutcome.TimedOut"/>
    /// or <see cref="UpdateOutcome.Rejected"/>); otherwise, false.
    /// </summary>
    public static bool IsFailure(this UpdateOutcome outcome) =>
        outcome is UpdateOutcome.Unreachable or UpdateOutcome.TimedOut or UpdateOutcome.Rejected;
}

/// <summary>The result of <c>UpdateWait</c>.</summary>
/// <param name="Outcome">The outcome. With gossip averaging, the parameters may have changed whatever it is, because exchanges end
/// in the background.</param>
/// <param name="Peer">The peer of the exchange, or of its last attempt; null if none was asked.</param>
/// <param name="Factor">The mixing factor a in [0, 1]: <c>x ← (1−a)·x + a·peer</c>; 0 if nothing was averaged.</param>
/// <param name="PeerClock">The peer's clock when it published its parameters.</param>
/// <param name="PeerLoss">The peer's loss when it published its parameters.</param>
/// <param name="Bytes">The number of payload bytes received.</param>
/// <param name="Waited">How long the call blocked, including the averaging.</param>
public readonly record struct UpdateResult(
    UpdateOutcome Outcome, string? Peer, double Factor, double PeerClock, double PeerLoss, long Bytes, TimeSpan Waited)
{
    /// <summary>
    /// Why nothing was averaged; null after <see cref="UpdateOutcome.Averaged"/>, and after
    /// <see cref="UpdateOutcome.Skipped"/> unless the loss was invalid.
    /// </summary>
    public string? Reason { get; init; }

    /// <summary>
    /// The time from the request to the last byte of the peer's parameters; zero through shared memory.
    /// </summary>
    public TimeSpan Transfer { get; init; }

    /// <summary>
    /// The maximum age of the peer's parameters when they were averaged: their age when the peer sent them, plus the
    /// time since the request.
    /// </summary>
    public TimeSpan Age { get; init; }

    /// <summary>
    /// true if the parameters contained a NaN or an infinity and have been replaced by the workers' shared state;
    /// otherwise, false. Occurs only with gossip averaging (<c>ad-psgd</c>). If true, reset the optimizer's momentum
    /// unless it is exchanged too: it may not be finite either.
    /// </summary>
    public bool ModelWasReplaced { get; init; }

    /// <summary>Whether the worker's own exchange was averaged; false if only a peer's was.</summary>
    internal bool HasFetched { get; init; }

    /// <summary>
    /// true if an exchange failed (<see cref="UpdateOutcome.Unreachable"/>, <see cref="UpdateOutcome.TimedOut"/> or
    /// <see cref="UpdateOutcome.Rejected"/>); otherwise, false.
    /// </summary>
    public bool HasFailed => Outcome.IsFailure();

    /// <summary>
    /// The result of an exchange that a peer started, if it was averaged in the same step; otherwise, null. If it was
    /// the only exchange, the other properties repeat its values.
    /// </summary>
    public IncomingResult? Incoming { get; init; }
}

/// <summary>The result of an exchange that a peer started: a push or a swap.</summary>
/// <param name="Peer">The name of the peer.</param>
/// <param name="Factor">The mixing factor a in [0, 1].</param>
/// <param name="PeerClock">The peer's clock when it published its parameters.</param>
/// <param name="PeerLoss">The peer's loss when it published its parameters.</param>
/// <param name="Bytes">The number of payload bytes received.</param>
public readonly record struct IncomingResult(string Peer, double Factor, double PeerClock, double PeerLoss, long Bytes);

/// <summary>The result of <c>Bootstrap</c>.</summary>
/// <param name="Peer">The peer whose model was copied; null if no peer could provide one.</param>
/// <param name="Clock">The clock of that model, which this worker continues.</param>
/// <param name="Round">The round of that model, which this worker continues.</param>
/// <param name="Bytes">The size of the model in bytes.</param>
/// <param name="Waited">How long the call blocked.</param>
/// <param name="Reason">Why no model was copied; null if one was.</param>
public readonly record struct BootstrapResult(string? Peer, double Clock, long Round, long Bytes, TimeSpan Waited, string? Reason)
{
    /// <summary>true if a peer's model was copied; otherwise, false, and the parameters are unchanged.</summary>
    public bool HasModel => Peer is not null;
}
