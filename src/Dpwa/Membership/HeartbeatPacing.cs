namespace Dpwa.Membership;

/// <summary>
/// Decides when urgent changes of the membership table are sent. The lock of <see cref="SharedMembership"/> serializes the calls.
/// </summary>
/// <remarks>
/// Normally, an urgent change sends the whole membership table to all peers at once. At the end of a run, every worker changes its entry
/// several times, which would fill a slow link. If the link's speed is set, only this worker's own entry goes out at once, and
/// the whole membership table follows after a delay, with all changes that have arrived meanwhile.
/// </remarks>
internal sealed class HeartbeatPacing
{
    /// <summary>The share of the link's bandwidth that broadcasts of the whole membership table may take.</summary>
    private const double MaxShareOfLink = 0.02;

    private volatile bool _hasUrgentChange;
    private bool _isOwnEntryDue;

    /// <summary>The speed of this worker's link; 0 not to delay anything.</summary>
    public double BytesPerSecond { get; set; }

    public bool IsLimited => BytesPerSecond > 0;

    /// <summary>Whether a change waits for a broadcast. This may be read without the lock.</summary>
    public bool HasUrgentChange => _hasUrgentChange;

    /// <summary>The time until which a broadcast has been delayed; null if none has.</summary>
    public TimeSpan? BroadcastAt { get; private set; }

    /// <summary>Notes a change that should not wait for the next tick.</summary>
    public void AddUrgentChange() => _hasUrgentChange = true;

    /// <summary>Notes an urgent change that this worker has made itself.</summary>
    public void AddOwnChange()
    {
        AddUrgentChange();
        if (IsLimited)
            _isOwnEntryDue = true;
    }

    /// <summary>Returns true if the caller must now send the whole membership table on all of its connections.</summary>
    public bool TakeBroadcast(MembershipMessage message, int connections, TimeSpan now)
    {
        if (!_hasUrgentChange)
            return false;
        if (IsLimited && BroadcastAt is null)
        {
            double seconds = MembershipFormat.Encode(message).Length * connections / BytesPerSecond;
            BroadcastAt = now + TimeSpan.FromSeconds(seconds / MaxShareOfLink);
        }

        if (now < BroadcastAt)
            return false;
        _hasUrgentChange = false;
        BroadcastAt = null;
        return true;
    }

    /// <summary>
    /// Returns true if the caller must now send this worker's entry to the peers that do not get the whole membership table.
    /// </summary>
    public bool TakeOwnEntry()
    {
        bool isDue = _isOwnEntryDue;
        _isOwnEntryDue = false;
        return isDue;
    }
}
