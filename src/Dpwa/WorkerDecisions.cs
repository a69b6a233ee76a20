using System.Text.Json.Serialization;

namespace Dpwa;

/// <summary>The current state of a worker's automatic decisions. <see cref="PolicyOptions"/> enables or disables them.</summary>
public sealed record WorkerDecisions
{
    /// <summary>The peers whose models this worker rejects as outliers.</summary>
    public IReadOnlyList<string> RejectedPeers { get; init; } = [];

    /// <summary>The peer from which this worker last copied the model (state transfer), or null if it never has.</summary>
    [JsonPropertyName("tookOverFrom")] // The JSON names are part of the wire format.
    public string? StateTransferSource { get; init; }

    /// <summary>This worker's step count after that state transfer.</summary>
    [JsonPropertyName("tookOverAtRound")]
    public long StateTransferRound { get; init; }

    /// <summary>The clock of the model that the state transfer replaced.</summary>
    public double DiscardedSteps { get; init; }

    /// <summary>Whether the workers' data seem to be non-IID.</summary>
    public bool IsNonIid { get; init; }

    /// <summary>Whether <c>UpdateWait</c> waits for short exchanges, because the data are non-IID.</summary>
    public bool WaitsForExchanges { get; init; }

    /// <summary>
    /// Whether the worker has recently loaded weights, and so averages only with peers that have also loaded weights.
    /// </summary>
    public bool IsIsolated { get; init; }

    /// <summary>Whether the worker requests quantized differences instead of raw values on the link that it used last.</summary>
    public bool Quantizes { get; init; }

    /// <summary>
    /// The number of steps that it takes to average the whole model once: at least 1, or 0 until enough exchanges have been
    /// measured.
    /// </summary>
    public double StepsPerAverage { get; init; }

    /// <summary>The bottleneck that limited the last exchange to a fragment of the model.</summary>
    public FragmentLimit FragmentLimit { get; init; }

    /// <summary>
    /// The factor by which the outer optimizer multiplies the averaged update, or 0 while the outer optimizer is off.
    /// </summary>
    public double OuterGain { get; init; }

    /// <summary>Whether the model is copied between the device and the host in the background.</summary>
    public bool StagesAsynchronously { get; init; }
}

/// <summary>Specifies the bottleneck that limits an exchange to a fragment of the model.</summary>
public enum FragmentLimit
{
    /// <summary>There is no bottleneck: the whole model is exchanged.</summary>
    None,

    /// <summary>The network: sending more would take longer than about half a training step.</summary>
    Link,

    /// <summary>Copying: a worker lacks the time or the buffer space to copy more of its model in one step.</summary>
    Copying,
}
