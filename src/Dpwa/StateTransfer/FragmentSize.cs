using Dpwa.Peers;

namespace Dpwa.StateTransfer;

/// <summary>
/// Sizes the fragments of a download to take a heartbeat interval or eight round trips. A larger one would fill the queue of a slow link,
/// so that heartbeats are lost. A failure halves the size, so that even a connection that keeps breaking makes progress.
/// </summary>
internal sealed class FragmentSize(TimeSpan heartbeatInterval, PeerRecord peer)
{
    private const int FirstBytes = 16 * 1024;
    private const int MinBytes = 1024;

    /// <summary>The largest ratio of a fragment's size to that of the one before.</summary>
    private const int MaxGrowth = 8;

    public long Bytes { get; private set; } = FirstBytes;

    /// <summary>Records the duration of a fragment. Pass 0 bytes if it has failed.</summary>
    public void Record(long bytes, TimeSpan duration)
    {
        double seconds = Math.Max(heartbeatInterval.TotalSeconds, 8 * peer.Estimate.RoundTrip.TotalSeconds);
        Bytes = (long)Math.Max(MinBytes, bytes == 0 ? Bytes / 2 : bytes * Math.Min(MaxGrowth, seconds / duration.TotalSeconds));
    }
}
