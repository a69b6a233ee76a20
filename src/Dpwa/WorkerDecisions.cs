namespace Dpwa;

/// <summary>The present state of the decisions that a worker makes by itself. <c>docs/decisions.md</c> explains them.</summary>
public sealed record WorkerDecisions
{
    /// <summary>The peers whose models this worker rejects as outliers.</summary>
    public IReadOnlyList<string> RejectedPeers { get; init; } = [];

    /// <summary>The peer whose model this worker has last taken over; null if it never has.</summary>
    public string? TookOverFrom { get; init; }

    /// <summary>This worker's round after that takeover.</summary>
    public long TookOverAtRound { get; init; }

    /// <summary>The clock of the model that the takeover has replaced.</summary>
    public double DiscardedSteps { get; init; }

    /// <summary>Whether the workers' data seem to be non-IID.</summary>
    public bool IsNonIid { get; init; }

    /// <summary>Whether <c>UpdateWait</c> waits for short exchanges, because the data are non-IID.</summary>
    public bool WaitsForExchanges { get; init; }

    /// <summary>Whether the last exchange has averaged the optimizer's state too.</summary>
    public bool AveragesOptimizerState { get; init; }

    /// <summary>The last result of <see cref="DpwaConnection.BatchSize"/> if it was less than usual; otherwise, null.</summary>
    public int? SmallerBatch { get; init; }

    /// <summary>Whether the worker has just loaded weights, and averages only with peers that have loaded too.</summary>
    public bool IsIsolated { get; init; }

    /// <summary>Whether the worker asks for quantized differences instead of raw values, on the link that it has used last.</summary>
    public bool Quantizes { get; init; }

    /// <summary>The number of steps in which the whole model is averaged once, at least 1; 0 before the second exchange.</summary>
    public double StepsPerAverage { get; init; }

    /// <summary>Why the last exchange has covered only a fragment of the model.</summary>
    public FragmentLimit FragmentLimit { get; init; }

    /// <summary>The factor by which the outer optimizer multiplies averaged progress; 0 while it is off.</summary>
    public double OuterGain { get; init; }

    /// <summary>Whether the model is on a device that copies it in the background.</summary>
    public bool StagesAsynchronously { get; init; }
}

/// <summary>The limit on the part of the model that an exchange covers.</summary>
public enum FragmentLimit
{
    /// <summary>Nothing: the whole model crosses.</summary>
    None,

    /// <summary>The link, which carries no more in half a step.</summary>
    Link,

    /// <summary>A worker, which has no time or no buffer to copy more of its model in a step.</summary>
    Copying,
}
