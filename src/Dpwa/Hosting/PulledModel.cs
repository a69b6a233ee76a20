using Dpwa.Checkpoints;
using Dpwa.Membership;
using Dpwa.Relays;
using Dpwa.Relays.Store;
using Dpwa.Replication;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>The worker's side of <c>dpwa pull -- PROGRAM</c>: it takes a run's final model from a file, and no step.</summary>
/// <remarks>The worker has no peers. Its loop ends at once, so the program goes on to write the model in its own format.</remarks>
/// <param name="folder">The temporary folder of the command.</param>
internal sealed class PulledModel(StateStore folder)
{
    /// <summary>The environment variable that names the folder.</summary>
    public const string Variable = "DPWA_PULLED";

    private const string LoadedEntry = "loaded";

    private bool _hasEnded;

    /// <summary>The refusal of a program whose loop Dpwa cannot end, or that begins another training.</summary>
    public static BootstrapResult NoStep { get; } = Refused(
        "'dpwa pull' runs a program only to write a finished model, but this one would train. Pull into a safetensors file, and load that");

    /// <summary>The model for this process; null unless <c>dpwa pull</c> has started it.</summary>
    public static PulledModel? OfThisProcess { get; } =
        Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } path ? new(new StateStore(path)) : null;

    public KeptFile File { get; } = new(folder.PathOf("final.safetensors"));

    /// <summary>Whether a program has got the model.</summary>
    public bool WasLoaded => folder.Has(LoadedEntry);

    /// <summary>Returns the options of a worker that reaches nobody, whichever configuration its program has loaded.</summary>
    public static DpwaOptions Isolate(DpwaOptions options, string name) => options with
    {
        Workers = [new WorkerAddress(name, "127.0.0.1", 0)],
        Discovery = null,
        Bootstrap = new DpwaOptions().Bootstrap,
    };

    /// <summary>Gives the model to a worker, and ends its run. The result is a refusal if the model is not that of its program.</summary>
    public BootstrapResult GiveTo(WorkerParts worker)
    {
        if (worker.Loop.Plan.Request is null || _hasEnded)
            return NoStep;
        using var file = new CheckpointFile(File.Newest);
        var run = KeptRun.Of(file);
        if (worker.Handover.Experiment.RefusalByOtherBase(run.Manifest.Run.Fingerprints) is { } refusal)
            return Refused(refusal);
        IParameterSet model = worker.Model!.Parts.Live.Parameters;
        model.Load();
        LiveTensor[] tensors = [.. LiveTensor.Of(model)];
        if (file.FindMismatch(tensors) is { } mismatch)
            return Refused($"the program trains another model than that run: {mismatch}");

        file.Load(tensors);
        model.Store();
        long step = (long)run.Info.Clock;
        worker.Ledgers.Restore(new CheckpointState(run.Info.Clock, step), run.Ledger);
        worker.Handover.Apply(run.Manifest.Run with { Datasets = [] }, isLive: false);

        // With other data, the program has a plan of its own, which the model has not completed.
        worker.Loop.Progress.Refresh();
        if (!worker.Loop.Progress.IsComplete)
            worker.Heartbeats.Publish(new StopRequest(worker.Endpoint.Name, "its final model was pulled", Suspends: false));
        folder.TryWrite(LoadedEntry, "");
        return new BootstrapResult(Relay.Name, run.Info.Clock, step, worker.Endpoint.PayloadBytes, Waited: default, Reason: null);
    }

    /// <summary>Notes the final merge. The relay's model is that of a program's only training, so another one is refused.</summary>
    public void End() => _hasEnded = true;

    private static BootstrapResult Refused(string reason) => new() { Refusal = reason };
}
