using Dpwa.Configuration;
using Dpwa.Membership;
using Dpwa.Storage;

namespace Dpwa.Training;

/// <summary>Files that tell a worker that its run has ended while it was away.</summary>
/// <remarks>
/// A worker that returns after the end has no peer to ask, and would finish the plan alone. So the others leave a
/// marker for it, which it finds if it has the same home and working directory, as on most Slurm clusters. A suspended
/// run has one marker for all workers instead, which lasts until a worker trains again.
/// </remarks>
/// <param name="store">The store for the markers, or null to keep none.</param>
internal sealed class EndMarkers(StateStore? store)
{
    private const int MaxMarkers = 128;

    // The markers of a suspension in the first training of a program, and in a later one.
    private const string SuspensionMarker = "suspended";
    private const string LaterSuspensionMarker = "suspended-later";

    private string[] _marked = [];

    /// <summary>Whether the program's first training was suspended, and no worker has trained since.</summary>
    public bool IsSuspended => store?.Has(SuspensionMarker) is true;

    public void WriteSuspension(RunId run, string saver) =>
        store?.TryWrite(run.Number > 1 ? LaterSuspensionMarker : SuspensionMarker, $"{run.Value}\n{saver}");

    public void DeleteSuspension()
    {
        store?.Delete(SuspensionMarker);
        store?.Delete(LaterSuspensionMarker);
    }

    /// <summary>Returns the saver if the run with this ID is suspended; otherwise, null.</summary>
    public string? SaverOfSuspended(uint run) => SaverIn(store?.Read(SuspensionMarker) ?? store?.Read(LaterSuspensionMarker), run);

    /// <summary>Leaves a marker for each absent worker, and removes those of workers that have returned since the last call.</summary>
    public void Write(IEnumerable<string> absent, RunId run, string saver)
    {
        string[] away = [.. absent.Take(MaxMarkers)];
        foreach (string worker in _marked.Except(away))
            store?.Delete(MarkerOf(worker));
        foreach (string worker in away.Except(_marked))
            store?.TryWrite(MarkerOf(worker), $"{run.Value}\n{saver}\n{run.Number}");
        _marked = away;
    }

    /// <summary>Deletes a worker's marker, and returns the saver that it names; null if there is none for this run.</summary>
    /// <param name="worker">The name of the worker.</param>
    /// <param name="run">The ID of the run, or null to accept any.</param>
    /// <param name="number">The number of the worker's training, which the end of an earlier one does not concern.</param>
    public string? Take(string worker, uint? run, byte number)
    {
        string marker = MarkerOf(worker);
        if (store?.Read(marker) is not { } text)
            return null;
        store.Delete(marker);
        return EndedTrainingIn(text).Precedes(new RunId { Number = number }) ? null : SaverIn(text, run);
    }

    private static RunId EndedTrainingIn(string marker) =>
        new() { Number = byte.TryParse(marker.Split('\n').ElementAtOrDefault(2), out byte number) ? number : (byte)1 };

    private static string? SaverIn(string? marker, uint? run)
    {
        if (marker?.Split('\n') is not [var id, var saver, ..])
            return null;
        if (run is not null && id != $"{run}")
            return null;
        return UntrustedText.Printable(saver);
    }

    private static string MarkerOf(string worker) => $"ended-{StateStore.Hash(worker)}";
}
