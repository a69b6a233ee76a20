using Dpwa.Checkpoints;
using Dpwa.Execution;
using Dpwa.Join;
using Dpwa.Membership;
using Dpwa.Relays;
using Dpwa.Relays.Store;
using Dpwa.Replication;
using Dpwa.Training;

namespace Dpwa.Hosting;

/// <summary>The worker's side of <c>dpwa pull -- PROGRAM</c>: it takes a run's final model from a file, and no step.</summary>
/// <remarks>The worker has no peers. Its loop ends at once, so the program goes on to write the model in its own format.</remarks>
internal sealed class PulledJoin(
    WorkerContext context, Heartbeats heartbeats, ReplicaLedgers ledgers, Handover handover, TrainingLoop loop, IParameterSet model,
    PulledModel pulled)
{
    /// <summary>The refusal of a program whose loop Dpwa cannot end, or that begins another training.</summary>
    public static BootstrapResult NoStep { get; } = Refused(
        "'dpwa pull' runs a program only to write a finished model, but this one would train. Pull into a safetensors file, and load that");

    /// <summary>Loads the model, and ends the run. The result is a refusal if the model is not that of the program.</summary>
    public BootstrapResult Enter()
    {
        if (loop.Plan.Request is null || pulled.HasEnded)
            return NoStep;
        using var file = new CheckpointFile(pulled.File.Newest);
        var run = KeptRun.Of(file);
        if (handover.Experiment.RefusalByOtherBase(run.Manifest.Run.Fingerprints) is { } refusal)
            return Refused(refusal);
        if (TryLoad(file) is { } mismatch)
            return Refused($"the program trains another model than that run: {mismatch}");

        long step = (long)run.Info.Clock;
        ledgers.Restore(new CheckpointState(run.Info.Clock, step), run.Ledger);
        handover.Apply(run.Manifest.Run, isLive: false);

        // With other data, the program has a plan of its own, which the model has not completed.
        loop.Progress.Refresh();
        if (!loop.Progress.IsComplete)
            heartbeats.Publish(new StopRequest(context.Name, "its final model was pulled", Suspends: false));
        pulled.MarkLoaded();
        return new BootstrapResult(Relay.Name, run.Info.Clock, step, context.PayloadBytes, Waited: default, Reason: null);
    }

    /// <summary>Loads the model again before a save.</summary>
    /// <remarks>
    /// It is the one that the run's program has saved. Since this program has not trained, its own best weights or averages are
    /// untrained, and any other change would be applied twice.
    /// </remarks>
    public void UndoChanges()
    {
        using var file = new CheckpointFile(pulled.File.Newest);
        _ = TryLoad(file);
    }

    /// <summary>Returns the reason if the file does not fit the model, which then stays as it is.</summary>
    private string? TryLoad(CheckpointFile file)
    {
        model.Load();
        LiveTensor[] tensors = [.. LiveTensor.Of(model)];
        if (file.FindMismatch(tensors) is { } mismatch)
            return mismatch;
        file.Load(tensors);
        model.Store();
        return null;
    }

    private static BootstrapResult Refused(string reason) => new() { Refusal = reason };
}
