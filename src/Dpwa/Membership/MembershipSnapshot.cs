namespace Dpwa.Membership;

/// <summary>
/// An immutable view of the <see cref="MembershipTable"/>, with the peers split into live and gone by the failure detector.
/// </summary>
/// <param name="Self">This worker's entry.</param>
/// <param name="Live">The peers that are alive and have not left. At the end of a run, it includes the <see cref="Silent"/> ones.</param>
/// <param name="Gone">The other peers.</param>
/// <param name="Stop">The explicit end of the run, if there is one.</param>
/// <param name="Saved">The best final model that is known to be saved, or null.</param>
internal sealed record MembershipSnapshot(WorkerEntry Self, WorkerEntry[] Live, WorkerEntry[] Gone, StopRequest? Stop, SavedResult? Saved)
{
    /// <summary>The peers that have timed out without exiting, and may be back within the outage timeout.</summary>
    public WorkerEntry[] Silent { get; init; } = [];

    /// <summary>The peers that have timed out, and to which this worker has no route. They may well be running.</summary>
    public WorkerEntry[] CutOff { get; init; } = [];

    /// <summary>The peers that count as dead only because they have stayed silent.</summary>
    public WorkerEntry[] Lost { get; init; } = [];

    public MainState? MainState { get; init; }

    /// <summary>The entries of all workers.</summary>
    public IEnumerable<WorkerEntry> All => Live.Concat(Gone).Prepend(Self);

    /// <summary>Whether any live peer has sent a heartbeat. At the start, expected peers are only assumed to be alive.</summary>
    public bool HasLivePeer => Array.Exists(Live, static peer => peer.Heartbeat > 0);

    /// <summary>
    /// This worker's size divided by the mean size of all workers seen so far; see
    /// <see cref="DpwaConnection.RelativeSize"/>.
    /// </summary>
    public double RelativeSize
    {
        get
        {
            long ranks = Self.Ranks;
            int workers = 1;
            foreach (WorkerEntry[] peers in (ReadOnlySpan<WorkerEntry[]>)[Live, Gone])
            {
                foreach (WorkerEntry peer in peers)
                {
                    if (peer.IsHeardOf)
                    {
                        ranks += peer.Ranks;
                        workers++;
                    }
                }
            }

            return (double)Self.Ranks * workers / ranks;
        }
    }

    /// <summary>The number of workers that train: this one, and the live peers that have reported a step and have not finished.</summary>
    public int Trainers
    {
        get
        {
            int count = 1;
            foreach (WorkerEntry peer in Live)
            {
                if (peer is { Heartbeat: > 0, Steps: > 0, Stage: RunStage.Training })
                    count++;
            }

            return count;
        }
    }

    /// <summary>Whether no peer with a lower rank is still training.</summary>
    public bool IsFirstTrainer
    {
        get
        {
            foreach (WorkerEntry peer in Live)
            {
                if (peer.Stage == RunStage.Training && peer.Precedes(Self))
                    return false;
            }

            return true;
        }
    }

    /// <summary>Whether this worker has the lowest rank among those whose steps advance, or among all if every one has stalled.</summary>
    public bool IsMain
    {
        get
        {
            foreach (WorkerEntry peer in Live)
            {
                if (peer.Stage == RunStage.Training && IsPreferredAsMain(peer))
                    return false;
            }

            return true;
        }
    }

    /// <summary>Returns true if a peer is known to be dead, or to have left; otherwise, false.</summary>
    public bool IsGone(ulong peer)
    {
        foreach (WorkerEntry entry in Gone)
        {
            if (entry.Id == peer)
                return true;
        }

        return false;
    }

    /// <summary>Returns true if a live peer is in a stage; otherwise, false.</summary>
    public bool AnyIs(RunStage stage) => Array.Exists(Live, peer => peer.Stage == stage);

    private bool IsPreferredAsMain(WorkerEntry peer)
    {
        if (peer.IsStalled != Self.IsStalled)
            return Self.IsStalled;
        return peer.Precedes(Self);
    }
}
