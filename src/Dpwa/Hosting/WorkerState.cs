using Dpwa.FinalMerge;
using Dpwa.Join;

namespace Dpwa.Hosting;

/// <summary>The state of a worker in one <see cref="TrainingSession"/>. Each state holds what exists only in it.</summary>
/// <remarks>
/// <code>
/// Starting → Probing → Joining → Starting → Training → Merging → Ended
/// </code>
/// A worker that does not look for a model skips the join. Nothing follows <see cref="Ended"/>: another step begins a new session.
/// </remarks>
internal abstract record WorkerState
{
    /// <summary>The state as the status reports it.</summary>
    public WorkerPhase Phase => this switch
    {
        Training => WorkerPhase.Training,
        Merging or Ended { Download.IsCompleted: false } => WorkerPhase.Merging,
        Ended => WorkerPhase.Merged,
        _ => WorkerPhase.Starting,
    };

    /// <summary>The final merge; null before the last step.</summary>
    public EndProtocol? Protocol => this switch
    {
        Merging merging => merging.End,
        Ended ended => ended.Duties.End,
        _ => null,
    };

    /// <summary>The worker has not taken its first step.</summary>
    public sealed record Starting : WorkerState;

    /// <summary>The worker asks its peers whether the run is under way.</summary>
    public sealed record Probing(Task<ProbeResult> Probe) : WorkerState;

    /// <summary>The worker chooses a model, and copies it if it is not its own.</summary>
    public sealed record Joining(Task<BootstrapResult> Join) : WorkerState;

    public sealed record Training : WorkerState;

    /// <summary>The worker has taken its last step, and waits for the final model.</summary>
    public sealed record Merging(EndProtocol End, EndReport Report) : WorkerState
    {
        /// <summary>The background work of the merge.</summary>
        public Task Work { get; init; } = Task.CompletedTask;
    }

    /// <summary>The program has the result of the final merge.</summary>
    public sealed record Ended(PostMergeDuties Duties) : WorkerState
    {
        /// <summary>The download of the final model by a worker that had kept its own weights; otherwise, null.</summary>
        public Task? Download { get; init; }
    }
}
