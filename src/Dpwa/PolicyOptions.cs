namespace Dpwa;

/// <summary>
/// Enables or disables the decisions that a worker makes automatically (<c>policies</c>). All are enabled by default.
/// </summary>
/// <remarks>
/// State transfer is controlled by <see cref="DpwaOptions.Bootstrap"/>, and the choice of the method by
/// <see cref="DpwaOptions.Method"/>. <c>docs/concepts/decisions.md</c> describes each decision.
/// </remarks>
public sealed record PolicyOptions
{
    /// <summary>
    /// Whether to reject a peer's model that is an outlier, for example because its training has diverged
    /// (<c>outlier_filter</c>).
    /// </summary>
    public bool OutlierFilter { get; init; } = true;

    /// <summary>
    /// Whether to detect non-IID data (<c>non_iid_detection</c>). <see cref="WaitForExchange"/> takes effect only after
    /// non-IID data have been detected.
    /// </summary>
    public bool NonIidDetection { get; init; } = true;

    /// <summary>
    /// Whether, with non-IID data, <c>UpdateWait</c> waits for exchanges that take at most 5 % of a step
    /// (<c>wait_for_exchange</c>).
    /// </summary>
    public bool WaitForExchange { get; init; } = true;

    /// <summary>
    /// Whether a worker that loads weights during training averages only with peers that have also loaded weights, for the
    /// next 50 steps (<c>load_isolation</c>).
    /// </summary>
    public bool LoadIsolation { get; init; } = true;

    /// <summary>Whether a model that contains a NaN or an infinity is restored from the shared state (<c>nan_recovery</c>).</summary>
    public bool NanRecovery { get; init; } = true;

    /// <summary>Whether a worker whose loop has stalled passes the role of the main process on (<c>stall_detection</c>).</summary>
    public bool StallDetection { get; init; } = true;

    /// <summary>Whether samples whose updates were lost on the way are read again (<c>repeat_lost_samples</c>).</summary>
    public bool RepeatLostSamples { get; init; } = true;

    /// <summary>
    /// Whether the saver keeps its own model in the final merge if it has missed at most 15 % of the updates, and did so long before
    /// the end (<c>keep_old_gaps</c>). Otherwise, it first downloads the model of a peer that has them.
    /// </summary>
    public bool KeepOldGaps { get; init; } = true;

    /// <summary>
    /// Whether a run refuses a worker with other settings, frozen weights or data (<c>experiment_check</c>). If it is off, that worker
    /// only warns. It also refuses a job without a checkpoint of a run that a time limit has stopped.
    /// </summary>
    public bool ExperimentCheck { get; init; } = true;

    /// <summary>
    /// Whether a run refuses a worker with other data (<c>data_check</c>). If it is off, that worker only warns of them, and
    /// <see cref="ExperimentCheck"/> still compares everything else.
    /// </summary>
    public bool DataCheck { get; init; } = true;

    /// <summary>
    /// Whether a model on a CUDA device is copied to and from the host in the background (<c>async_staging</c>).
    /// This has no effect on a TorchSharp model, and has not been tested on a real GPU.
    /// </summary>
    public bool AsyncStaging { get; init; } = true;

    /// <summary>Whether sparse gossip visits the blocks of a large model on up to 8 cores (<c>parallel_visits</c>).</summary>
    public bool ParallelVisits { get; init; } = true;
}
