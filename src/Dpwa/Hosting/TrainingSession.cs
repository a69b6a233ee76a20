using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>Owns the state of one training of a worker. A program that trains again gets a new session, so nothing is reset.</summary>
/// <remarks>The training thread changes the session. Other threads read its <see cref="State"/> to answer requests.</remarks>
internal sealed class TrainingSession(WorkerContext context, DataCheck data, EndWatch watch)
{
    private volatile WorkerState _state = new WorkerState.Starting();

    public WorkerState State
    {
        get => _state;
        set
        {
            _state = value;

            // The transport and the heartbeats lie below this class, and need to know only this much.
            context.HasFinished = value is WorkerState.Merging or WorkerState.Ended;
        }
    }

    public DataCheck Data => data;

    public EndWatch Watch => watch;

    /// <summary>The worker that has the final model of the last session, until this one has got it or has begun without it.</summary>
    public string? LastSaver { get; set; }

    /// <summary>The worker's duties after the final merge; null before that.</summary>
    public PostMergeDuties? Ended => (State as WorkerState.Ended)?.Duties;
}
