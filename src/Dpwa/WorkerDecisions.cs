namespace Dpwa;

/// <summary>The current state of a worker's automatic decisions. <see cref="PolicyOptions"/> enables or disables them.</summary>
internal sealed record WorkerDecisions
{
    /// <summary>The method. With <c>method: auto</c>, it is <c>ad-psgd</c> or <c>sparse</c>, and empty until the worker joins.</summary>
    public string Method { get; init; } = "";

    /// <summary>The peers whose models this worker rejects as outliers.</summary>
    public IReadOnlyList<string> RejectedPeers { get; init; } = [];

    /// <summary>The peer from which this worker last copied the model (state transfer), or null if it never has.</summary>
    public string? StateTransferSource { get; init; }

    /// <summary>This worker's step count after that state transfer.</summary>
    public long StateTransferStep { get; init; }

    /// <summary>The number of steps, of any workers, that only the model which the state transfer replaced had.</summary>
    public double DiscardedSteps { get; init; }

    /// <summary>Whether the workers' data seem to be non-IID.</summary>
    public bool IsNonIid { get; init; }

    /// <summary>Whether <c>UpdateWait</c> waits for short exchanges, because the data are non-IID.</summary>
    public bool WaitsForExchanges { get; init; }

    /// <summary>
    /// Whether the worker has recently loaded weights, and so averages only with peers that have also loaded weights.
    /// </summary>
    public bool IsIsolated { get; init; }

    /// <summary>With a one-way method, the number of steps in which each block of the model is visited once; otherwise, 0.</summary>
    public double StepsPerVisit { get; init; }

    /// <summary>With a one-way method, the bytes per second that this worker's messages amount to for each peer; otherwise, 0.</summary>
    public double SendRate { get; init; }

    /// <summary>With a one-way method, the share of the peers' recent messages that has not arrived, from 0 to 1; otherwise, 0.</summary>
    public double MissedShare { get; init; }

    /// <summary>Whether the model is copied between the device and the host in the background.</summary>
    public bool StagesAsynchronously { get; init; }
}

