using System.Globalization;

namespace Dpwa.Hosting;

/// <summary>An event that a worker reports to its launcher.</summary>
internal enum WorkerMark
{
    /// <summary>The program has created a worker.</summary>
    Joined,

    /// <summary>The worker has the final model of a run to which training on would add nothing.</summary>
    Completed,

    /// <summary>The worker has lost the route to its peers, so a restart would make it finish alone.</summary>
    CutOff,
}

/// <summary>
/// The files through which workers report to <c>dpwa run</c>: a few marks, and the summary of each run, which the launcher prints last,
/// whatever the workers' logging hides.
/// </summary>
/// <param name="folder">The folder of the files.</param>
internal sealed class LauncherFiles(string folder)
{
    /// <summary>The environment variable with which the launcher names the folder.</summary>
    public const string Variable = "DPWA_LAUNCHER_FILES";

    /// <summary>The environment variable with the time at which the launcher has started the process, in Unix milliseconds.</summary>
    public const string StartVariable = "DPWA_STARTED_AT";

    /// <summary>The folder of the launcher that has started this process, or null.</summary>
    public static LauncherFiles? OfThisProcess { get; } =
        Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } set ? new(set) : null;

    public string Folder => folder;

    /// <summary>Sets a mark of a worker, if the folder can be written.</summary>
    public void Mark(string worker, WorkerMark mark) => TryWrite(PathOf(worker, mark), "");

    public bool HasMark(string worker, WorkerMark mark) => File.Exists(PathOf(worker, mark));

    /// <summary>Writes or replaces a worker's summary. Returns false if that fails.</summary>
    public bool TryWrite(uint run, string worker, RunSummary summary)
    {
        bool hasModel = summary.Outcome is not (RunOutcome.Left or RunOutcome.AlreadyEnded);
        string text = !hasModel ? $"{summary}".Replace("This worker", worker, StringComparison.Ordinal)
            : summary.SavedTo is null ? $"{summary with { SavedBy = null }}\n  No worker has reported a path of the final model."
            : $"{summary}";

        // The saver's times end with the final model, whereas the others may have waited for their copies.
        int standing = !hasModel ? 0 : (summary.SavedTo is null ? 1 : 3) + (summary.SavedBy == worker ? 1 : 0);
        if (hasModel && (summary.Outcome is not RunOutcome.Incomplete || summary.HasLostOwnData))
            Mark(worker, WorkerMark.Completed);
        return TryWrite(Path.Combine(folder, string.Create(CultureInfo.InvariantCulture, $"{run:x8}.{standing}.{worker}")), text);
    }

    /// <summary>Returns the best-informed summary of each run, oldest first, and deletes the folder. Returns none if that fails.</summary>
    public string[] Take()
    {
        try
        {
            string[] texts =
            [
                .. new DirectoryInfo(folder).GetFiles().GroupBy(file => file.Name.Split('.')[0])
                    .OrderBy(run => run.Min(file => file.LastWriteTimeUtc))
                    .Select(run => run.MaxBy(file => (file.Name.Split('.').ElementAtOrDefault(1), file.LastWriteTimeUtc))!)
                    .Select(file => File.ReadAllText(file.FullName)),
            ];
            Directory.Delete(folder, recursive: true);
            return texts;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return [];
        }
    }

    private static bool TryWrite(string path, string text)
    {
        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllText(path, text);
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    private string PathOf(string worker, WorkerMark mark) => Path.Combine(folder, $"{mark}", Uri.EscapeDataString(worker));
}
