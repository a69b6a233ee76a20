namespace Dpwa.Replication;

/// <summary>
/// The state of a worker besides its model. Save it with a checkpoint of the model and restore both together.
/// It contains nothing about peers: a restarted worker learns that again.
/// </summary>
/// <param name="Clock">The clock: finite, at least 0.</param>
/// <param name="Step">The number of steps that have started, from 0 to 2^53. It determines local steps.</param>
/// <param name="Run">The run's ID, the model's ledger and the workers' counts, in Base64; empty if the checkpoint has none.</param>
internal sealed record CheckpointState(double Clock, long Step, string Run = "")
{
    /// <summary>The largest valid step, far from an overflow.</summary>
    internal const ulong MaxStep = 1UL << 53;

    /// <summary>Returns the reason why the state is invalid, or null.</summary>
    internal string? Problem()
    {
        if (!double.IsFinite(Clock) || Clock < 0)
            return $"the clock {Clock} must be finite and non-negative";
        if (Step is < 0 or > (long)MaxStep)
            return $"the step {Step} must be between 0 and 2^53";
        return null;
    }
}
