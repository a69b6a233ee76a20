using Dpwa.Configuration;
using Dpwa.Storage;

namespace Dpwa.Training;

/// <summary>Files that tell a worker that its run has ended while it was away.</summary>
/// <remarks>
/// A worker that returns after the end has no peer to ask, and would finish the plan alone. So the others leave a
/// marker for it, which it finds if it has the same home and working directory, as on most Slurm clusters.
/// </remarks>
/// <param name="store">The store for the markers, or null to keep none.</param>
internal sealed class EndMarkers(StateStore? store)
{
    private const int MaxMarkers = 128;

    private string[] _marked = [];

    /// <summary>Leaves a marker for each absent worker, and removes those of workers that have returned since the last call.</summary>
    public void Write(IEnumerable<string> absent, uint run, string saver)
    {
        string[] away = [.. absent.Take(MaxMarkers)];
        foreach (string worker in _marked.Except(away))
            store?.Delete(MarkerOf(worker));
        foreach (string worker in away.Except(_marked))
            store?.TryWrite(MarkerOf(worker), $"{run}\n{saver}");
        _marked = away;
    }

    /// <summary>Deletes a worker's marker, and returns the saver that it names; null if there is none for this run.</summary>
    /// <param name="worker">The name of the worker.</param>
    /// <param name="run">The ID of the run, or null to accept any.</param>
    public string? Take(string worker, uint? run)
    {
        string marker = MarkerOf(worker);
        if (store?.Read(marker)?.Split('\n') is not [var id, var saver])
            return null;
        store.Delete(marker);
        if (run is not null && id != $"{run}")
            return null;
        return UntrustedText.Printable(saver);
    }

    private static string MarkerOf(string worker) => $"ended-{StateStore.Hash(worker)}";
}
