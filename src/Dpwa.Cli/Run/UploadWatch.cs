using Dpwa.Hosting;
using Dpwa.Storage;

namespace Dpwa.Cli.Run;

/// <summary>Tells whether a worker that was asked to stop is still making progress in uploading its model to the relay.</summary>
/// <param name="reports">The folder in which the workers report; null if they do not.</param>
/// <param name="time">The clock.</param>
internal sealed class UploadWatch(StateStore? reports, TimeProvider time)
{
    /// <summary>The time without progress after which the upload counts as stalled. The relay needs some of it to save.</summary>
    private static readonly TimeSpan MaxPause = TimeSpan.FromSeconds(30);

    private readonly Lock _lock = new();
    private double? _share;
    private long _changedAt;

    /// <summary>Returns the part that has been uploaded, from 0 to 1; null without recent progress. Call it every few seconds.</summary>
    public double? Poll()
    {
        lock (_lock)
        {
            double? share = reports?.ReadUpload();
            if (share != _share) _changedAt = time.GetTimestamp();
            _share = share;
            return time.GetElapsedTime(_changedAt) < MaxPause ? share : null;
        }
    }
}
