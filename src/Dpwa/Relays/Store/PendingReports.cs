using Dpwa.Membership;
using Dpwa.StateTransfer;

namespace Dpwa.Relays.Store;

/// <summary>Holds what machines report to a relay between two downloads, until the <see cref="RelayStore"/> has saved it.</summary>
/// <remarks>
/// The main process reports its checkpoints. Workers that resume from the relay need the last one, so it is added to the manifest of
/// the kept model. Reports arrive on the threads of the connections.
/// </remarks>
internal sealed class PendingReports
{
    private volatile RunDescription? _checkpoint;
    private volatile RunDescription? _savedCheckpoint;

    /// <summary>The last report of a checkpoint, or null.</summary>
    public RunDescription? Checkpoint
    {
        get => _checkpoint;
        set => _checkpoint = value;
    }

    /// <summary>Whether the reports differ from those in the file.</summary>
    public bool HasUnsaved => !ReferenceEquals(_checkpoint, _savedCheckpoint);

    /// <summary>Notes which report the file contains.</summary>
    public void MarkSaved(RunDescription? checkpoint) => _savedCheckpoint = checkpoint;

    /// <summary>Returns a manifest with the latest report.</summary>
    public Manifest AddTo(Manifest model)
    {
        if (NewerStateFor(model) is not { } state)
            return model;
        return model with { Run = model.Run with { Members = model.Run.Members with { MainState = state } } };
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
