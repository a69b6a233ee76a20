namespace Dpwa.Membership;

/// <summary>An immutable copy of the <see cref="MembershipTable"/>, in which each entry has its <see cref="MemberStatus"/>.</summary>
/// <param name="self">This worker's entry.</param>
/// <param name="peers">The entries of all other workers.</param>
/// <remarks>The training thread reads the properties in each step, so they use no LINQ, which would allocate.</remarks>
internal sealed class MembershipSnapshot(WorkerEntry self, WorkerEntry[] peers)
{
    public WorkerEntry Self => self;

    public WorkerEntry[] Peers => peers;

    /// <summary>The peers that are <see cref="MemberStatus.Alive"/> or <see cref="MemberStatus.Expected"/>.</summary>
    public WorkerEntry[] Live { get; } = Array.FindAll(peers, static peer => peer.IsLive);

    /// <summary>The peers with any other status.</summary>
    public WorkerEntry[] Gone { get; } = Array.FindAll(peers, static peer => !peer.IsLive);

    /// <summary>The peers that are not heard while this worker has no route to them. They may well be running.</summary>
    public WorkerEntry[] WithoutRoute { get; init; } = [];

    /// <summary>The explicit end of the run, if there is one.</summary>
    public StopRequest? Stop { get; init; }

    /// <summary>The best final model that is known to be saved, or null.</summary>
    public SavedResult? Saved { get; init; }

    public MainState? MainState { get; init; }

    /// <summary>The entries of all workers: this one, the live peers, and then the others.</summary>
    public IEnumerable<WorkerEntry> All => Live.Concat(Gone).Prepend(Self);

    /// <summary>The peers whose heartbeats arrive.</summary>
    public IEnumerable<WorkerEntry> Alive => Live.Where(static peer => peer.Status == MemberStatus.Alive);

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
            foreach (WorkerEntry peer in peers)
            {
                if (peer.IsHeardOf)
                {
                    ranks += peer.Ranks;
                    workers++;
                }
            }

            return (double)Self.Ranks * workers / ranks;
        }
    }

    /// <summary>
    /// The size of this worker's own data set divided by the mean size among the <see cref="Trainers"/>; null if any size is unknown.
    /// </summary>
    public double? RelativeDataSize
    {
        get
        {
            if (Self.OwnSamples == 0)
                return null;

            double samples = Self.OwnSamples;
            bool lacksSize = false;
            foreach (WorkerEntry peer in Live)
            {
                if (peer.IsTraining)
                {
                    samples += peer.OwnSamples;
                    lacksSize |= peer.OwnSamples == 0;
                }
            }

            return lacksSize ? null : Self.OwnSamples / (samples / Trainers);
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
                if (peer.IsTraining)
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

    /// <summary>Returns the status of a peer; null if the table has no entry for it, as happens in a large cluster.</summary>
    public MemberStatus? StatusOf(ulong peer) => Find(peer)?.Status;

    /// <summary>Returns true if a peer is known not to be live; otherwise, false.</summary>
    public bool IsGone(ulong peer) => Find(peer) is { IsLive: false };

    /// <summary>Returns true if any peer has a status; otherwise, false.</summary>
    public bool AnyIs(MemberStatus status)
    {
        foreach (WorkerEntry peer in peers)
        {
            if (peer.Status == status)
                return true;
        }

        return false;
    }

    /// <summary>Returns the entry of a peer, or null.</summary>
    public WorkerEntry? Find(ulong peer)
    {
        foreach (WorkerEntry entry in peers)
        {
            if (entry.Id == peer)
                return entry;
        }

        return null;
    }

    private bool IsPreferredAsMain(WorkerEntry peer)
    {
        if (peer.IsStalled != Self.IsStalled)
            return Self.IsStalled;
        return peer.Precedes(Self);
    }
}
