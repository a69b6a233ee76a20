using Dpwa.Membership;
using Dpwa.Reconciliation;

namespace Dpwa.Relays.Store;

/// <summary>Decides when the <see cref="RelayStore"/> downloads the model of a running training again.</summary>
/// <remarks>
/// A download takes upload bandwidth from a worker, so a pause follows each one. While the broadcasts of sparse gossip keep the
/// copy up to date, the pause is much longer. This class has no locks, clocks or I/O.
/// </remarks>
/// <param name="minPause">The least time between two downloads, except after a single gap.</param>
internal sealed class RefreshSchedule(TimeSpan minPause)
{
    /// <summary>The least pause, unless the relay's user sets another.</summary>
    public static readonly TimeSpan DefaultMinPause = TimeSpan.FromMinutes(1);

    /// <summary>The pause after a download, in its durations, so that downloads take at most a fifth of one worker's upload.</summary>
    private const int PauseAfterDownload = 4;

    /// <summary>The pauses after which even an intact copy is refreshed. Moving averages and pruning are never broadcast.</summary>
    private const int PausesWhileFollowing = 30;

    private ModelOffer _lastSeen;
    private TimeSpan _changedAt;
    private TimeSpan _downloadedAt;
    private TimeSpan _downloadTime;

    /// <summary>The time before which a gap does not shorten the pause again.</summary>
    private TimeSpan _hurriesAgainAt;

    /// <summary>The pause after the last download.</summary>
    public TimeSpan Pause { get; private set; }

    /// <summary>Returns the usual pause after a download.</summary>
    public static TimeSpan PauseAfter(TimeSpan downloadTime, TimeSpan minPause) =>
        TimeSpan.FromTicks(Math.Max(minPause.Ticks, PauseAfterDownload * downloadTime.Ticks));

    public void Downloaded(TimeSpan began, TimeSpan ended)
    {
        _downloadedAt = ended;
        _downloadTime = ended - began;
        Pause = PauseAfter(_downloadTime, minPause);
    }

    /// <summary>Waives the least pause after a gap, but not twice in a row. Workers that start apart often leave one gap.</summary>
    public void GapFound(TimeSpan now)
    {
        if (now >= _hurriesAgainAt)
            Pause = PauseAfterDownload * _downloadTime;
        _hurriesAgainAt = now + 2 * minPause;
    }

    /// <summary>Notes the progress of the copy. Call it in each tick. Returns true if the copy has changed.</summary>
    public bool Observe(in ModelOffer held, TimeSpan now)
    {
        if (held == _lastSeen)
            return false;
        _lastSeen = held;
        _changedAt = now;
        return true;
    }

    /// <summary>Returns true if the copy has recently advanced, and is only a few steps behind a worker's model.</summary>
    /// <remarks>
    /// If a worker reaches its peers but not the relay, none of its broadcasts arrive. They then leave no gap in the sequence
    /// numbers, so only the progress shows that the copy is falling behind.
    /// </remarks>
    public bool KeepsUp(in ModelOffer held, in ModelOffer offered, in Situation at, TimeSpan now) =>
        now < _changedAt + Pause && !Reconciler.IsFarAhead(offered.Progress, held.Progress, at);

    /// <summary>Returns true if a copy that broadcasts do not keep up to date may be replaced.</summary>
    public bool IsDue(TimeSpan now) => now >= _downloadedAt + Pause;

    /// <summary>Returns true if even a copy that broadcasts keep up to date should be replaced.</summary>
    public bool IsDueWhileFollowing(TimeSpan now) => now >= _downloadedAt + PausesWhileFollowing * Pause;
}
