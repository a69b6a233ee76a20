using Dpwa.Run;

namespace Dpwa;

/// <summary>The result of <c>FinalMerge</c>. Use it to save the final model exactly once and to inspect the run.</summary>
/// <param name="merged">The number of other workers whose models are in the mean.</param>
/// <param name="missing">The names of the workers whose models are not in the mean, possibly including this worker.</param>
/// <example>
/// Run this on every worker. One worker writes the file, and the others wait for it.
/// <code>
/// MergeResult result = dpwa.FinalMerge();
/// result.Save("model.dat", path =&gt; net.save(path));
/// Console.WriteLine(result.Summary.Outcome);
/// </code>
/// </example>
public sealed class MergeResult(int merged, IReadOnlyList<string> missing)
{
    private readonly RunSummary _summary = new() { Outcome = RunOutcome.Finished };

    /// <summary>The number of other workers whose models are in the mean. All models have the same weight.</summary>
    public int Merged => merged;

    /// <summary>The names of the workers whose models are not in the mean. <see cref="Summary"/> gives the reasons.</summary>
    public IReadOnlyList<string> Missing => missing;

    /// <summary>The summary of the run. It includes the worker that saves the model and the path, once they are known.</summary>
    public RunSummary Summary
    {
        get => Saving?.Saver is var (worker, path) ? _summary with { SavedBy = worker, SavedTo = path } : _summary;
        internal init => _summary = value;
    }

    /// <summary>
    /// true if this worker has been elected to save the model; otherwise, false. It is the live worker with the lowest rank
    /// that has the final model.
    /// </summary>
    /// <remarks>
    /// This property does not wait, so there is no failover if the elected worker fails before it saves. To write a file,
    /// prefer <see cref="Save"/> or <see cref="SavePath"/>.
    /// </remarks>
    public bool Saves => Saving?.Saves ?? false;

    /// <summary>This worker's part in the saving; null if it does not have the final model.</summary>
    internal Saving? Saving { get; init; }

    /// <summary>Saves the final model on one worker. Call it on every worker, before you dispose the connection.</summary>
    /// <remarks>
    /// The model is written under a temporary name and then renamed, so a crash never leaves a partial file. The other
    /// workers block until it is saved, for at most ten minutes. If the saving worker fails or <paramref name="write"/>
    /// throws, the next rank saves the model instead.
    /// </remarks>
    /// <param name="path">The file or folder of the final model. Missing parent folders are created.</param>
    /// <param name="write">A callback that writes the model to the temporary path that it receives.</param>
    /// <returns>
    /// The path of the saved model if this worker saved it; otherwise, null. It can differ from <paramref name="path"/>, as
    /// described for <see cref="SavePath"/>.
    /// </returns>
    public string? Save(string path, Action<string> write)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        ArgumentNullException.ThrowIfNull(write);
        if (Saving is not { } saving || !saving.TryAwaitTurn(Timeout.InfiniteTimeSpan) || !saving.Saves)
            return null;
        string temporary = saving.TemporaryFor(path);
        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(temporary)!);
            write(temporary);
            path = saving.PathFor(path, temporary)!;
        }
        catch
        {
            saving.End(hasSaved: false);
            throw;
        }

        saving.Announce();
        return path;
    }

    /// <summary>
    /// Returns the path to which this worker should save the final model, or null if another worker saves it. Use it if you
    /// cannot wrap the writing in a callback for <see cref="Save"/>.
    /// </summary>
    /// <remarks>
    /// The model counts as saved when the saving worker disposes its connection or continues to train. The other workers
    /// block until then, for at most ten minutes. If the saving worker fails, the next rank gets the path instead.
    /// </remarks>
    /// <param name="path">The file or folder of the final model.</param>
    /// <returns>
    /// Normally <paramref name="path"/> on the saving worker, and null on the others. If that path holds a better model of
    /// this run, or may hold the model of peers that this worker never reached, the method logs a warning and returns a
    /// name such as <c>model.w2.dat</c> instead.
    /// </returns>
    public string? SavePath(string path)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        Saving?.TryAwaitTurn(Timeout.InfiniteTimeSpan);
        return Saving?.PathFor(path);
    }

    /// <summary>Returns a description of the result.</summary>
    public override string ToString() =>
        $"merged with {Merged} {(Merged == 1 ? "worker" : "workers")}"
        + (Missing.Count == 0 ? "" : $", without {string.Join(", ", Missing)}");
}
