using Dpwa.Transport.Rpc;

namespace Dpwa.Membership;

/// <summary>Carries a run's age and its workers' counts across restarts, so that the summary describes the whole run.</summary>
/// <remarks>A checkpoint stores the result of <see cref="Counts"/>, and loading it calls <see cref="Restore"/>.</remarks>
internal sealed class LifetimeCounts(RpcEndpoint endpoint, SharedMembership shared, OwnHeader ownHeader)
{
    private readonly Lock _lock = new();

    /// <summary>The earliest beginning that this worker or a peer has reported, by this worker's clock.</summary>
    private TimeSpan _earliestBeginning = endpoint.Now;

    /// <summary>When the run began according to this worker's own start and its checkpoints.</summary>
    private TimeSpan _ownBeginning = endpoint.Now;

    /// <summary>The <see cref="Age"/> that belongs in a checkpoint.</summary>
    private TimeSpan _ageAtLastStep;

    /// <summary>The time since the first worker of the run was started, without the time between a checkpoint and its resume.</summary>
    public TimeSpan Age
    {
        get
        {
            lock (_lock)
                return endpoint.Now - _earliestBeginning;
        }
    }

    /// <summary>Sets the <see cref="Age"/> to zero.</summary>
    public void BeginRun()
    {
        lock (_lock)
        {
            _ownBeginning = endpoint.Now;
            _earliestBeginning = _ownBeginning;
        }
    }

    /// <summary>Notes that the run had already begun at a time of this worker's clock.</summary>
    public void MarkBegunBy(TimeSpan time)
    {
        lock (_lock)
        {
            if (time < _earliestBeginning)
                _earliestBeginning = time;
        }
    }

    /// <summary>Adds the time before this worker was created to the <see cref="Age"/>, unless a peer has already reported it.</summary>
    public void Backdate(TimeSpan time)
    {
        lock (_lock)
        {
            _ownBeginning -= time;
            MarkBegunBy(_ownBeginning);
        }
    }

    /// <summary>Remembers the age at the end of a step, for the next checkpoint.</summary>
    public void MarkStep() => _ageAtLastStep = Age;

    /// <summary>Returns the part of the membership table that belongs in a checkpoint.</summary>
    public MembershipMessage Counts()
    {
        IEnumerable<WorkerEntry> trained = shared.RefreshView().All.Where(entry => entry.HasStepped).Take(MembershipFormat.MaxEntries);
        return new([.. trained.Select(entry => (CountsOf(entry), 0))], null, null) { Age = _ageAtLastStep };
    }

    /// <summary>Continues the run of a checkpoint, which may replace one that was loaded earlier.</summary>
    /// <param name="id">The ID of that run, or 0 to keep the current one.</param>
    /// <param name="age">Its age when the checkpoint was written.</param>
    public void Resume(uint id, TimeSpan age)
    {
        // The age already includes one start-up. Another one would count as time in which the workers should have trained.
        lock (_lock)
        {
            _ownBeginning = endpoint.Now - age;
            MarkBegunBy(_ownBeginning);
        }

        _ageAtLastStep = age;
        if (id != 0)
            ownHeader.Restore(id);
    }

    /// <summary>Adds what the description of a run knows about its workers and its checkpoints.</summary>
    public void Restore(MembershipMessage saved) => shared.Edit(table =>
    {
        foreach ((WorkerEntry entry, _) in saved.Entries)
            table.Restore(entry);
        table.Merge(saved.MainState);
    });

    /// <inheritdoc cref="MembershipTable.Recount"/>
    public void Recount(int rank, long steps, long samples) => shared.Edit(table => table.Recount(rank, steps, samples));

    /// <inheritdoc cref="MembershipTable.AwaitRestored"/>
    public void AwaitRestored() => shared.Edit(table => table.AwaitRestored());

    /// <inheritdoc cref="MembershipTable.ForgetRestored"/>
    public void ForgetRestored() => shared.Edit(table => table.ForgetRestored(endpoint.IsConnected));

    private WorkerEntry CountsOf(WorkerEntry entry) => new(entry.Name, entry.Rank)
    {
        Ranks = entry.Ranks,
        Host = entry.Host,
        Steps = entry.Steps,
        Samples = entry.Samples,
        Time = entry.Time,
        FirstStepAge = entry.FirstStepAge,
        OwnSamples = entry.OwnSamples,
        BytesSent = entry.BytesSent,
        Upload = entry.Upload,

        // Each resume adds one to the resets. For a worker that loses nothing by it, that one is subtracted in advance.
        Resets = HasNothingToLose(entry) ? entry.Resets - 1 : entry.Resets,
    };

    /// <summary>Returns true for this process before its first step, and for a worker that was merged into this model.</summary>
    private bool HasNothingToLose(WorkerEntry entry)
    {
        if (entry.Id == endpoint.Id && !shared.Use(table => table.HasStepped))
            return true;
        if (shared.View.Self is not { HoldsModel: true, Announced: { } final })
            return false;
        return final.Shares.TryGetValue(entry.Id, out FinalShare share) && share.Contribution == Contribution.Merged;
    }
}
