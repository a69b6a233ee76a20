namespace Dpwa.Simulation.Runs;

/// <summary>The statistics of a cluster after a round.</summary>
/// <param name="Round">The number of completed rounds; 0 is the start.</param>
/// <param name="Time">The virtual time in seconds.</param>
/// <param name="ConsensusDistance">V = Σ‖x_i − x̄‖² over the running workers.</param>
/// <param name="BytesPerWorker">The mean number of bytes that a worker has sent. With several workers on a machine, only what has left the
/// machines counts.</param>
/// <param name="Loss">The loss of the average model on all data.</param>
/// <param name="WorkerLoss">The mean of the workers' own losses in their last steps. Before the first step, it is the loss of the initial
/// model on all data.</param>
/// <param name="Up">The number of running workers; V/Up is the variance of their models. If none is running, the figures are those of the
/// last round with running workers.</param>
/// <param name="Steps">The number of steps that all workers have completed together.</param>
internal readonly record struct RoundFigures(
    int Round, double Time, double ConsensusDistance, double BytesPerWorker, double Loss, double WorkerLoss, double Up, double Steps)
{
    /// <summary>Returns the means of a round over several repetitions.</summary>
    public static RoundFigures Mean(IReadOnlyList<RoundFigures> runs) => new(
        runs[0].Round, runs.Average(f => f.Time), runs.Average(f => f.ConsensusDistance), runs.Average(f => f.BytesPerWorker),
        runs.Average(f => f.Loss), runs.Average(f => f.WorkerLoss), runs.Average(f => f.Up), runs.Average(f => f.Steps));
}
