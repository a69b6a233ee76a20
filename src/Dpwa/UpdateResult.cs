using System.Text.Json;


namespace Dpwa;

/// <summary>The outcome of an <c>UpdateWait</c>.</summary>
public enum UpdateOutcome
{
    /// <summary>The parameters were averaged with those of a peer.</summary>
    Averaged,

    /// <summary>
    /// No parameters were requested in this step. It was a local step (<c>fetch_probability</c>, <c>exchange_every</c>),
    /// the worker only pushed its own parameters, or <c>UpdateSend</c> had not been called.
    /// </summary>
    Skipped,

    /// <summary>
    /// No peer was available: there are none, or all are busy, starting, shut down or waiting to be retried. This does not
    /// count as a failure. See <see cref="UpdateResult.Reason"/> for details.
    /// </summary>
    NoPeer,

    /// <summary>No peer answered before the exchange deadline.</summary>
    TimedOut,

    /// <summary>
    /// The peer's parameters were rejected because they were corrupt, non-finite, an outlier or from a different model.
    /// </summary>
    Rejected,

    /// <summary>
    /// The exchange is still in progress, and a later <c>UpdateWait</c> applies its result. The method <c>dpwa</c> always
    /// waits, so it never has this outcome.
    /// </summary>
    InProgress,

    /// <summary>No peer could be reached.</summary>
    Unreachable,
}

/// <summary>Extensions of <see cref="UpdateOutcome"/>.</summary>
internal static class UpdateOutcomes
{
    /// <summary>The names in the attributes of metrics, in the order of <see cref="UpdateOutcome"/>: words with underscores.</summary>
    public static IReadOnlyList<string> MetricNames { get; } =
        [.. Enum.GetNames<UpdateOutcome>().Select(JsonNamingPolicy.SnakeCaseLower.ConvertName)];

    public static string MetricName(this UpdateOutcome outcome) => MetricNames[(int)outcome];

    /// <summary>
    /// Returns true if an exchange failed (<see cref="UpdateOutcome.Unreachable"/>, <see cref="UpdateOutcome.TimedOut"/>
    /// or <see cref="UpdateOutcome.Rejected"/>); otherwise, false.
    /// </summary>
    public static bool IsFailure(this UpdateOutcome outcome) =>
        outcome is UpdateOutcome.Unreachable or UpdateOutcome.TimedOut or UpdateOutcome.Rejected;
}

/// <summary>The result of <c>UpdateWait</c>.</summary>
/// <param name="Outcome">
/// The outcome. With <c>ad-psgd</c>, the parameters can change with any outcome, because exchanges complete in the
/// background.
/// </param>
/// <param name="Peer">The name of the peer that was tried last, or null if none was tried.</param>
/// <param name="Factor">The mixing factor a in [0, 1]: <c>x ← (1−a)·x + a·peer</c>; 0 if nothing was averaged.</param>
/// <param name="PeerClock">The peer's clock when it published its parameters.</param>
/// <param name="PeerLoss">The peer's loss when it published its parameters.</param>
/// <param name="Bytes">The number of payload bytes received.</param>
/// <param name="Waited">How long the call blocked, including the averaging.</param>
public readonly record struct UpdateResult(
    UpdateOutcome Outcome, string? Peer, double Factor, double PeerClock, double PeerLoss, long Bytes, TimeSpan Waited)
{
    /// <summary>
    /// The reason why nothing was averaged. It is null for <see cref="UpdateOutcome.Averaged"/>, and for
    /// <see cref="UpdateOutcome.Skipped"/> unless the loss was invalid.
    /// </summary>
    public string? Reason { get; init; }

    /// <summary>The time from the request until the last byte of the peer's parameters was received.</summary>
    public TimeSpan Transfer { get; init; }

    /// <summary>
    /// An upper bound on the staleness of the peer's parameters: their age when the peer sent them, plus the time since the
    /// request.
    /// </summary>
    public TimeSpan Age { get; init; }

    /// <summary>
    /// true if the parameters contained a NaN or an infinity and were restored from the shared state; otherwise, false.
    /// </summary>
    /// <remarks>
    /// The optimizer state may be non-finite too. Unless you have passed the optimizer to the adapter, reset it when this
    /// is true. The method <c>dpwa</c> never restores a model.
    /// </remarks>
    public bool ModelWasReplaced { get; init; }

    /// <summary>
    /// true if an exchange failed (<see cref="UpdateOutcome.Unreachable"/>, <see cref="UpdateOutcome.TimedOut"/> or
    /// <see cref="UpdateOutcome.Rejected"/>); otherwise, false.
    /// </summary>
    public bool HasFailed => Outcome.IsFailure();
}

/// <summary>The result of <c>Bootstrap</c>.</summary>
/// <param name="Peer">The peer whose model was copied; null if no peer could provide one.</param>
/// <param name="Clock">The clock of the copied model, from which this worker continues.</param>
/// <param name="Step">The peer's step count, from which this worker continues.</param>
/// <param name="Bytes">The size of the model in bytes.</param>
/// <param name="Waited">How long the call blocked.</param>
/// <param name="Reason">The reason why no model was copied, or null if one was.</param>
public readonly record struct BootstrapResult(string? Peer, double Clock, long Step, long Bytes, TimeSpan Waited, string? Reason)
{
    /// <summary>true if a peer's model was copied; false if the parameters are unchanged.</summary>
    public bool HasModel => Peer is not null;

    /// <summary>The reason why the worker must not train at all, or null.</summary>
    internal string? Refusal { get; init; }

    /// <summary>The models with progress worth keeping that the worker has failed to copy, or null.</summary>
    internal SeenModel[]? Missed { get; init; }

    /// <summary>Whether the moving averages in the copy are older than its weights.</summary>
    internal bool HasStaleAverages { get; init; }
}

/// <summary>A model that a worker has begun to download: the ID of its source, and the steps of all workers in it.</summary>
internal readonly record struct SeenModel(ulong Source, long Steps);
