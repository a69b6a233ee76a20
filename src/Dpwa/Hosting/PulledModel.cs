using Dpwa.Relays.Store;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>The final model that <c>dpwa pull -- PROGRAM</c> has downloaded for its program.</summary>
/// <param name="folder">The temporary folder of the command.</param>
internal sealed class PulledModel(StateStore folder)
{
    /// <summary>The environment variable that names the folder.</summary>
    public const string Variable = "DPWA_PULLED";

    private const string LoadedEntry = "loaded";

    /// <summary>The model for this process; null unless <c>dpwa pull</c> has started it.</summary>
    public static PulledModel? OfThisProcess { get; } =
        Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } path ? new(new StateStore(path)) : null;

    public KeptFile File { get; } = new(folder.PathOf("final.safetensors"));

    /// <summary>Whether a program has got the model.</summary>
    public bool WasLoaded => folder.Has(LoadedEntry);

    /// <summary>Whether this process, or an earlier program of the command, has had the model. It belongs to one training only.</summary>
    public bool HasEnded { get; set; } = folder.Has(LoadedEntry);

    /// <summary>Returns the options of a worker that reaches nobody, whichever configuration its program has loaded.</summary>
    public static DpwaOptions Isolate(DpwaOptions options, string name) => options with
    {
        Workers = [new WorkerAddress(name, "127.0.0.1", 0)],
        Discovery = null,
        Bootstrap = new DpwaOptions().Bootstrap,
    };

    public void MarkLoaded() => folder.TryWrite(LoadedEntry, "");
}
