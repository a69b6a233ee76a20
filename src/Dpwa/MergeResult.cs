using Dpwa.Run;

namespace Dpwa;

/// <summary>The result of <c>FinalMerge</c>: the summary of the run, and the means to save its model exactly once.</summary>
/// <param name="merged">The number of other workers in the mean. All workers have the same weight.</param>
/// <param name="missing">The workers that are not in the mean. This worker itself can be among them.</param>
public sealed class MergeResult(int merged, IReadOnlyList<string> missing)
{
    private readonly RunSummary _summary = new() { Outcome = RunOutcome.Finished };

    /// <summary>The number of other workers whose last parameters are in the mean.</summary>
    public int Merged => merged;

    /// <summary>The workers whose last parameters are not in the mean. <see cref="Summary"/> says why.</summary>
    public IReadOnlyList<string> Missing => missing;

    /// <summary>The summary of the run, with the saver and its path as far as they are known now.</summary>
    public RunSummary Summary
    {
        get => Saving?.Saver is var (worker, path) ? _summary with { SavedBy = worker, SavedTo = path } : _summary;
        internal init => _summary = value;
    }

    /// <summary>
    /// true in the worker that saves the model: the lowest rank that is alive and has it. This does not wait, so nobody steps in if that
    /// worker dies before it has saved. To write a file, prefer <see cref="Save"/> or <see cref="SavePath"/>.
    /// </summary>
    public bool Saves => Saving?.Saves ?? false;

    /// <summary>This worker's part in the saving; null if it does not have the final model.</summary>
    internal Saving? Saving { get; init; }

    /// <summary>
    /// Saves the model in one worker. It is written under a temporary name and then renamed, so the file is always whole. The other
    /// workers wait here until that is done, for ten minutes at most, and the next one steps in if the saver dies or throws. Call it in
    /// every worker, before you dispose the connection.
    /// </summary>
    /// <param name="path">The file or folder of the final model. Missing parent folders are created.</param>
    /// <param name="write">Writes the file or folder with the given path.</param>
    /// <returns>The path of the model if this worker has saved it; otherwise, null. See <see cref="SavePath"/>.</returns>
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
    /// Returns the file or folder to which this worker saves the model, or null if another one has saved it. The saver's work counts as
    /// done when it disposes its connection or trains on. The other workers wait here until then, for ten minutes at most, and the next
    /// one steps in if the saver dies.
    /// </summary>
    /// <param name="path">The file or folder of the final model.</param>
    /// <returns>
    /// <paramref name="path"/>, unless it holds a better model of this run, or may hold that of peers which this worker has never met.
    /// Then it is a name beside it, such as <c>model.w2.dat</c>, and a warning says so.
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
