using System.Globalization;
using Dpwa.Configuration;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa.Run.Training;

/// <summary>
/// Marker files for the workers that were absent when a run ended. A worker that returns later has no peer to ask, and
/// would otherwise finish the plan alone. It finds its marker if it has the same home and working directory, as on one
/// machine and on most Slurm clusters.
/// </summary>
/// <param name="folder">The folder of the marker files.</param>
/// <param name="scope">The cluster name and the working directory, which separate the markers of different experiments.</param>
internal sealed class EndedRuns(string folder, string scope)
{
    /// <summary>The maximum number of markers that a worker writes for one run.</summary>
    private const int MaxNotes = 128;

    /// <summary>Returns the markers in the user's local application data, or null if the user has no home directory.</summary>
    public static EndedRuns? OfThisUser(DpwaOptions options)
    {
        string data = Environment.GetFolderPath(
            Environment.SpecialFolder.LocalApplicationData, Environment.SpecialFolderOption.DoNotVerify);
        return data.Length == 0 ? null : new(Path.Combine(data, "dpwa", "ended"), $"{options.Cluster}\n{WorkingDirectory.OrEmpty}");
    }

    /// <summary>Writes a marker for each absent worker.</summary>
    public void Write(IEnumerable<string> absent, uint run, string saver)
    {
        foreach (string worker in absent.Take(MaxNotes))
        {
            Try(() =>
            {
                Directory.CreateDirectory(folder);
                File.WriteAllLines(FileOf(worker), [run.ToString(CultureInfo.InvariantCulture), saver]);
            });
        }
    }

    /// <summary>
    /// Deletes a worker's marker. Returns the name of the saver if the marker matches <paramref name="run"/>; otherwise,
    /// null.
    /// </summary>
    /// <param name="worker">The worker.</param>
    /// <param name="run">The ID of the run; null for any.</param>
    public string? Take(string worker, uint? run)
    {
        string[] lines = [];
        if (File.Exists(FileOf(worker)))
        {
            Try(() =>
            {
                lines = File.ReadAllLines(FileOf(worker));
                File.Delete(FileOf(worker));
            });
        }

        return lines is [var id, var saver] && (run is null || id == run.Value.ToString(CultureInfo.InvariantCulture))
            ? UntrustedText.Printable(saver)
            : null;
    }

    private static void Try(Action access)
    {
        try
        {
            access();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Markers are optional: without one, the worker only warns that it trains alone.
        }
    }

    private string FileOf(string worker) => Path.Combine(folder, $"{NameHash.Of($"{scope}\n{worker}"):x16}");
}
