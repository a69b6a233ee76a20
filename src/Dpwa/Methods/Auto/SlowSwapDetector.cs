namespace Dpwa.Methods.Auto;

/// <summary>
/// Decides whether AD-PSGD cannot keep up: swaps keep taking longer than a step, or copying the model slows training down.
/// </summary>
/// <remarks>
/// A swap on a slow link can take hundreds of steps, so it counts as evidence while its bytes still arrive. A swap that has stalled does
/// not, because a peer that hangs says nothing about the link.
/// </remarks>
/// <param name="modelBytes">The size of the model.</param>
internal sealed class SlowSwapDetector(long modelBytes)
{
    /// <summary>The number of times in a row that a link must be found slow. One swap within the limit starts the count again.</summary>
    private const int MinFindings = 5;

    /// <summary>The share of a step that copying may take, and the number of steps in a row for which it must take more.</summary>
    private const double MaxCopyShare = 0.1, MinSlowCopies = 20;

    /// <summary>Copying up to this size takes a few milliseconds, unless the machine is busy.</summary>
    private const long SmallModel = 8 << 20;

    /// <summary>The time that a swap may always take, and the time between two findings.</summary>
    private static readonly TimeSpan MinLimit = TimeSpan.FromMilliseconds(100), MinPause = TimeSpan.FromMilliseconds(200);

    private readonly Dictionary<ulong, (int Findings, TimeSpan At)> _peers = [];
    private int _slowCopies, _slowPeers;

    /// <summary>The reason to leave AD-PSGD, for the log; null if there is none.</summary>
    public string? Reason =>
        _slowPeers > 0 && 2 * _slowPeers >= _peers.Count ? "swapping the whole model with its peers takes longer than a training step"
        : _slowCopies >= MinSlowCopies && _peers.Count > 0 ? "copying the whole model takes more than a tenth of a training step"
        : null;

    /// <summary>Records a swap that has been completed, or has made progress since the last call.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="duration">Its duration so far, without the round trips, which no other method would save.</param>
    /// <param name="isComplete">Whether it has been completed.</param>
    /// <param name="step">The duration of a step; zero if it is not known.</param>
    /// <param name="now">The time.</param>
    public void Swapped(ulong peer, TimeSpan duration, bool isComplete, TimeSpan step, TimeSpan now)
    {
        (int before, TimeSpan at) = _peers.GetValueOrDefault(peer);
        bool isSlow = duration > step && duration > MinLimit;
        if (step == TimeSpan.Zero || (isSlow ? before > 0 && now < at + MinPause : !isComplete))
            return;
        int findings = isSlow ? Math.Min(before + 1, MinFindings) : 0;
        _peers[peer] = (findings, now);
        _slowPeers += (findings / MinFindings) - (before / MinFindings);
    }

    /// <summary>Records the time that a step has spent on copying the model.</summary>
    public void Copied(TimeSpan duration, TimeSpan step) =>
        _slowCopies = modelBytes > SmallModel && duration > MaxCopyShare * step ? _slowCopies + 1 : 0;
}
