namespace Dpwa;

/// <summary>The position of a run and the totals of all its workers, for logging one curve.</summary>
/// <remarks>
/// The totals travel with the exchanges, so reading them never waits, and they lack only the last few steps of each peer. They include
/// samples that were read twice. With more than 32 workers, the totals cover 32 of them.
/// </remarks>
/// <example>
/// <code>
/// RunMetrics now = dpwa.Metrics;
/// Console.WriteLine($"step {now.Step:0}: loss {now.LossSince(logged):F3}");
/// logged = now;
/// </code>
/// </example>
public readonly record struct RunMetrics
{
    /// <summary>The global step, which counts as in synchronous training: one for a step of every worker.</summary>
    public double Step { get; init; }

    /// <summary>The number of epochs that the workers have completed together, or 0 while the length of an epoch is not known.</summary>
    public double Epoch { get; init; }

    /// <summary>The number of samples that the workers have trained on.</summary>
    public long Samples { get; init; }

    /// <summary>The number of tokens that the workers have reported.</summary>
    public long Tokens { get; init; }

    /// <summary>The number of steps, of all workers, that reported a finite loss.</summary>
    public long LossSteps { get; init; }

    /// <summary>The sum of the losses of these steps.</summary>
    public double LossSum { get; init; }

    /// <summary>Returns the mean loss of all workers' steps since an earlier reading, or NaN if no step has reported a loss.</summary>
    /// <param name="earlier">The earlier reading, or <c>default</c> for the start of the run.</param>
    public double LossSince(RunMetrics earlier) =>
        LossSteps > earlier.LossSteps ? (LossSum - earlier.LossSum) / (LossSteps - earlier.LossSteps) : double.NaN;
}
