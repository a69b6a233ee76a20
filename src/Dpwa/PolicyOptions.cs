namespace Dpwa;

/// <summary>
/// The switches for the decisions that a worker makes by itself (<c>policies</c>). All are on by default, and <c>docs/decisions.md</c>
/// explains them. <see cref="DpwaOptions.Bootstrap"/> is the switch for takeovers, and <see cref="DpwaOptions.Codec"/> for the codec.
/// </summary>
public sealed record PolicyOptions
{
    /// <summary>Whether outliers are rejected (<c>outlier_filter</c>).</summary>
    public bool OutlierFilter { get; init; } = true;

    /// <summary>
    /// Whether the worker looks for signs of non-IID data (<c>non_iid_detection</c>). The next three apply only if it finds them.
    /// </summary>
    public bool NonIidDetection { get; init; } = true;

    /// <summary>Whether <c>UpdateWait</c> waits for exchanges that take at most 5 % of a step (<c>wait_for_exchange</c>).</summary>
    public bool WaitForExchange { get; init; } = true;

    /// <summary>
    /// Whether the optimizer's state is averaged, and copied by a worker that joins late (<c>average_optimizer_state</c>).
    /// </summary>
    public bool AverageOptimizerState { get; init; } = true;

    /// <summary>Whether <see cref="DpwaConnection.BatchSize"/> gives a straggler smaller batches (<c>smaller_batches</c>).</summary>
    public bool SmallerBatches { get; init; } = true;

    /// <summary>
    /// Whether a worker that has loaded weights averages only with peers that have loaded too, for 50 steps (<c>load_isolation</c>).
    /// </summary>
    public bool LoadIsolation { get; init; } = true;

    /// <summary>Whether a model with a NaN or an infinity is replaced with the shared state (<c>nan_recovery</c>).</summary>
    public bool NanRecovery { get; init; } = true;

    /// <summary>
    /// Whether an exchange covers only as much of the model as crosses the link in half a step, and as the trainer copies in a tenth of
    /// one (<c>fragments</c>).
    /// </summary>
    public bool Fragments { get; init; } = true;

    /// <summary>
    /// Whether averaged progress is amplified while fragments average each value only every few steps (<c>outer_optimizer</c>); see
    /// <see cref="DpwaOptions.OuterGain"/>. It takes 8 bytes of host memory for each parameter then.
    /// </summary>
    public bool OuterOptimizer { get; init; } = true;

    /// <summary>
    /// Whether a PyTorch model on a CUDA device is copied in the background, so that no step waits for it (<c>async_staging</c>).
    /// </summary>
    public bool AsyncStaging { get; init; } = true;
}
