using Dpwa.Checkpoints;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Progress;
using Dpwa.Reconciliation;
using Dpwa.Replication;
using ProgramCheckpoint = (string Name, Dpwa.Replication.CheckpointState? State, long Steps);

namespace Dpwa.Hosting;

/// <summary>Gives a program the worker's state for its checkpoints, and resumes from such a state. Use it between two steps.</summary>
internal sealed class WorkerCheckpoints(Heartbeats heartbeats, ReplicaLedgers ledgers, Handover handover, CallGuard guard)
{
    private const string WorkKey = "dpwa.work";

    /// <summary>An older file may be from a later point of the run, which the user has abandoned.</summary>
    private readonly DateTime _began = TimeProvider.System.GetUtcNow().UtcDateTime;

    /// <inheritdoc cref="ExperimentCheck.HasCheckpoint"/>
    public bool HasLoaded => handover.Experiment.HasCheckpoint;

    /// <summary>
    /// A worker that has trained, or has taken a clock from a peer or a checkpoint, keeps that clock when it rolls back. Otherwise, it
    /// would look stale and copy the discarded model back from a peer.
    /// </summary>
    private bool CanResume => ledgers.Step == 0 && ledgers.Version.Clock == 0;

    private string Run => $"{heartbeats.Id.Value:x8}";

    private long ContainedSteps => ledgers.LiveLedger(new Ledger()).ContainedSteps;

    /// <inheritdoc cref="CheckpointCodec.Capture"/>
    public Lazy<CheckpointState> Capture()
    {
        using CallGuard.Scope call = guard.Enter();
        return CheckpointCodec.Capture(ledgers, handover);
    }

    /// <summary>Returns the state as the metadata of a <see cref="CheckpointFile"/>.</summary>
    public Dictionary<string, string> Metadata() => CheckpointCodec.ToMetadata(Capture().Value);

    /// <summary>Returns the metadata for a file that other workers write too; null if a peer has saved more steps there.</summary>
    /// <remarks>A worker that comes out of a long evaluation has the oldest model, and saves last.</remarks>
    public Dictionary<string, string>? MetadataForSharedFile(string path)
    {
        Dictionary<string, string> metadata = Metadata();
        if (IsBehind(path))
            return null;
        metadata.Add(WorkKey, $"{Run} {ContainedSteps}");
        return metadata;
    }

    /// <summary>Continues from a state, unless training has begun. Without peers, it then goes on bit for bit.</summary>
    /// <exception cref="ArgumentException">A number is out of range. Nothing was changed.</exception>
    public void Import(CheckpointState state)
    {
        if (!CanResume)
            return;
        if (CheckpointCodec.ProblemOf(state) is { } problem)
            throw new ArgumentException($"The worker state is invalid: {problem}.", nameof(state));
        using CallGuard.Scope call = guard.Enter();
        CheckpointCodec.Import(state, ledgers, handover);
    }

    /// <summary>Loads a file's tensors, and continues from its state. Returns false if it only rolls back, as training has begun.</summary>
    /// <exception cref="DpwaCheckpointException">The file does not fit. Nothing was changed.</exception>
    public bool Import(CheckpointFile file, Action loadTensors)
    {
        CheckpointState? state = CanResume ? CheckpointCodec.FromMetadata(file) : null;
        loadTensors();
        if (state is null)
            return false;
        Import(state);
        NeighboringCheckpoints.Compare(file.Location, state, handover.Rollback);
        return true;
    }

    /// <summary>Continues from a checkpoint that has only the program's count of steps.</summary>
    public void ImportSteps(double steps)
    {
        handover.Experiment.HasCheckpoint = true;
        handover.Rollback.LoadSteps(steps);
    }

    /// <summary>Compares the loaded checkpoint with one beside it, to notice a rollback; see <see cref="RollbackCheck"/>.</summary>
    /// <exception cref="ArgumentException">A state is corrupted.</exception>
    public void Compare(ProgramCheckpoint loaded, ProgramCheckpoint other, DateTime writtenAt) =>
        handover.Rollback.Compare(Describe(loaded), Describe(other), writtenAt);

    private static FoundCheckpoint Describe(ProgramCheckpoint checkpoint)
    {
        (string name, CheckpointState? state, long steps) = checkpoint;
        if (state is null)
            return new FoundCheckpoint(name, Source: default, steps);
        return CheckpointCodec.Describe(name, state) ?? throw new ArgumentException($"The state of {name} is corrupted.");
    }

    /// <summary>Returns true if a peer has saved more steps of this run at a path. The final model is never behind.</summary>
    private bool IsBehind(string path)
    {
        if (heartbeats.View.Self.HoldsModel)
            return false;
        if (!File.Exists(path) || File.GetLastWriteTimeUtc(path) < _began)
            return false;
        try
        {
            using var file = new CheckpointFile(path, verifiesData: false);
            if (file.Texts.GetValueOrDefault(WorkKey)?.Split(' ') is not [var run, var steps] || run != Run)
                return false;
            return long.TryParse(steps, out long saved) && ProgressKey.OfSteps(saved).IsAheadOf(ProgressKey.OfSteps(ContainedSteps));
        }
        catch (DpwaCheckpointException)
        {
            return false;
        }
    }
}
