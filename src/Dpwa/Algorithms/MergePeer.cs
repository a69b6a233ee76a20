using Dpwa.Protocol;

namespace Dpwa.Algorithms;

/// <summary>A peer, as one final merge of this worker sees it. The worker's gate protects it.</summary>
internal sealed class MergePeer(ulong id, string name)
{
    public ulong Id => id;

    public string Name => name;

    /// <summary>Whether it is this worker's parent or child in the tree of a cluster in which all reach each other.</summary>
    public bool IsPreferred { get; init; }

    /// <summary>The state in its last answer; null if there is none, or if it no longer counts.</summary>
    public MergeState? State { get; set; }

    /// <summary>The incarnation that has sent the state.</summary>
    public ulong Incarnation { get; set; }

    /// <summary>The time of its last answer in this merge; null if it has not come.</summary>
    public TimeSpan? AnsweredAt { get; set; }

    /// <summary>The time at which this worker's last request ended; null before the first.</summary>
    public TimeSpan? AskedAt { get; set; }

    public bool IsBeingAsked { get; set; }

    /// <summary>Whether its last request has named a newer state than this worker knows.</summary>
    public bool HasNews { get; set; }

    /// <summary>The revision of this worker's state that it has heard of.</summary>
    public uint Told { get; set; }

    /// <summary>Whether it has fetched a state of this worker in which the merge is over.</summary>
    public bool HasSeenEnd { get; set; }

    public bool HasFailedFetch { get; set; }

    /// <summary>Whether it had a final mean before any peer had fetched this worker's, so that this worker's cannot be in it.</summary>
    public bool HasMergedEarly { get; set; }

    /// <summary>Whether it has last answered that it still trains.</summary>
    public bool IsTraining { get; set; }

    /// <summary>The number of failures since its last success.</summary>
    public int Failures { get; set; }

    /// <summary>Whether it has shut down, is unreachable or did not finish in time. Its next request undoes that.</summary>
    public bool IsMissing { get; private set; }

    /// <summary>Whether it has been missing at some time, so that nobody has to wait for its failures again.</summary>
    public bool WasMissing { get; private set; }

    /// <summary>Whether it stays out of this merge, because one of the two has given up on the other.</summary>
    public bool IsExcluded { get; private set; }

    /// <summary>Whether the log has said that this worker waits for it.</summary>
    public bool IsNamed { get; set; }

    public void GoesMissing() => (IsMissing, WasMissing, IsTraining, HasNews, State) = (true, true, false, false, null);

    public void Returns() => (IsMissing, IsTraining, Failures) = (false, false, IsMissing ? 0 : Failures);

    public void Exclude()
    {
        GoesMissing();
        IsExcluded = true;
    }
}
