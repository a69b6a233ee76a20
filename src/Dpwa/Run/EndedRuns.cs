using System.Globalization;
using Dpwa.Protocol;

namespace Dpwa.Run;

/// <summary>
/// Notes for the workers that were absent when a run ended. One that returns later has no peer to tell it, and would train the rest alone.
/// It finds its note if it runs in the same folder and has the same home, as on one machine and on most Slurm clusters.
/// </summary>
/// <param name="folder">The folder of the notes.</param>
/// <param name="scope">The cluster and the working directory, which keep the notes of experiments apart.</param>
internal sealed class EndedRuns(string folder, string scope)
{
    /// <summary>The maximum number of notes that a worker writes for one run.</summary>
    private const int MaxNotes = 128;

    /// <summary>Returns the notes in the user's data; null if the user has no home.</summary>
    public static EndedRuns? OfThisUser(DpwaOptions options)
    {
        string data = Environment.GetFolderPath(
            Environment.SpecialFolder.LocalApplicationData, Environment.SpecialFolderOption.DoNotVerify);
        return data.Length == 0 ? null : new(Path.Combine(data, "dpwa", "ended"), $"{options.Cluster}\n{Environment.CurrentDirectory}");
    }

    /// <summary>Leaves a note for each absent worker.</summary>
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

    /// <summary>Removes a worker's note. Returns the name of the saver if the note was about a run; otherwise, null.</summary>
    /// <param name="worker">The worker.</param>
    /// <param name="run">The id of the run; null for any.</param>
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
            // Without its note, a worker warns that it trains alone.
        }
    }

    private string FileOf(string worker) => Path.Combine(folder, $"{MessageHeader.IdOf($"{scope}\n{worker}"):x16}");
}
