using Dpwa.Membership;
using Dpwa.StateTransfer;

namespace Dpwa.Relays.Store;

/// <summary>Holds what machines report to a relay between two downloads, until the <see cref="RelayStore"/> has saved it.</summary>
/// <remarks>
/// The main process reports its checkpoints, and a launcher reports that its user has stopped it. Workers that resume from the
/// relay need both, so they are added to the manifest of the kept model. Reports arrive on the threads of the connections.
/// </remarks>
internal sealed class PendingReports
{
    private readonly Lock _lock = new();
    private volatile RunDescription? _checkpoint;
    private volatile RunDescription? _savedCheckpoint;
    private volatile bool _savedUserStop;

    /// <summary>The steps of the run when a user stopped one of its machines; null if a worker has trained since, or none did.</summary>
    private long? _stepsAtUserStop;

    /// <summary>The last report of a checkpoint, or null.</summary>
    public RunDescription? Checkpoint
    {
        get => _checkpoint;
        set => _checkpoint = value;
    }

    /// <summary>Whether the reports differ from those in the file.</summary>
    public bool HasUnsaved => !ReferenceEquals(_checkpoint, _savedCheckpoint) || WasStoppedByUser != _savedUserStop;

    private bool WasStoppedByUser
    {
        get
        {
            lock (_lock)
                return _stepsAtUserStop is not null;
        }
    }

    /// <summary>Notes that a user has stopped a machine when the run had taken this many steps.</summary>
    public void NoteUserStop(long steps)
    {
        lock (_lock)
            _stepsAtUserStop = steps;
    }

    /// <summary>Forgets a stop if a worker has trained since. The user has then stopped only one machine, or continued the run.</summary>
    public void NoteProgress(in ModelOffer furthest, in ModelOffer saved)
    {
        lock (_lock)
        {
            if (furthest.Run > saved.Run || furthest.ContainedSteps > _stepsAtUserStop)
                _stepsAtUserStop = null;
        }
    }

    /// <summary>Notes which reports the file contains.</summary>
    public void MarkSaved(RunDescription? checkpoint, bool wasStoppedByUser)
    {
        _savedCheckpoint = checkpoint;
        _savedUserStop = wasStoppedByUser;
    }

    /// <summary>Returns a manifest with the latest reports.</summary>
    public Manifest AddTo(Manifest model)
    {
        if (NewerStateFor(model) is { } state)
            model = model with { Run = model.Run with { Members = model.Run.Members with { MainState = state } } };
        return model with { WasStoppedByUser = WasStoppedByUser };
    }

    private MainState? NewerStateFor(Manifest model)
    {
        if (_checkpoint is not { Members.MainState: { } state } report)
            return null;
        if (!model.IsOfSameTraining(report.Header))
            return null;
        return state.Supersedes(model.Run.Members.MainState) ? state : null;
    }
}
