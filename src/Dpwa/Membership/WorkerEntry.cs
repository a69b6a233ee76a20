using Dpwa.FinalMerge;
using Dpwa.Peers;

namespace Dpwa.Membership;

/// <summary>The stages of a worker in a run; see <see cref="EndRules"/>. The values are part of the protocol.</summary>
internal enum RunStage : byte
{
    Training,

    /// <summary>The worker has taken its last step, and waits for a final model.</summary>
    Finished,

    /// <summary>The worker is the saver: it averages, announces the final model, and returns to its program to save it.</summary>
    Saver,

    /// <summary>The worker has accepted a final model, and has returned to its program. It can still replace the saver.</summary>
    Standby,

    /// <summary>The worker has failed to save. It still gives out the final model.</summary>
    Resigned,

    /// <summary>The worker has given up, has shut down, or has begun another run.</summary>
    Left,
}

/// <summary>One worker's entry in the membership table. Only that worker writes it, and the copy with the greater heartbeat wins.</summary>
/// <param name="Name">The worker's name.</param>
/// <param name="Rank">Its rank.</param>
internal sealed record WorkerEntry(string Name, int Rank)
{
    public ulong Id { get; } = NameHash.Of(Name);

    /// <summary>The size of the worker; see <see cref="DpwaOptions.Ranks"/>.</summary>
    public int Ranks { get; init; } = 1;

    /// <summary>The name of the worker's machine; empty if it is not known.</summary>
    public string Host { get; init; } = "";

    /// <summary>The process that has written the entry.</summary>
    public ulong Incarnation { get; init; }

    /// <summary>
    /// A counter that increases with each tick and each change; 0 for a worker that has not sent a heartbeat in this run.
    /// </summary>
    public long Heartbeat { get; init; }

    public RunStage Stage { get; init; }

    /// <summary>The final model that the worker has computed or taken over as the saver, or null.</summary>
    public FinalModel? Announced { get; init; }

    /// <summary>The <see cref="FinalId.Nonce"/> of the model with which the worker has ended the run, or 0.</summary>
    public uint Accepted { get; init; }

    /// <summary>Whether the worker has the weights of that model. With sparse gossip, most keep their own.</summary>
    public bool HoldsModel { get; init; }

    /// <summary>
    /// Whether the worker's wait for peers that are still training has timed out. This ends the wait for all workers.
    /// </summary>
    public bool HasStoppedWaiting { get; init; }

    /// <summary>Whether the worker has taken no step for a while, although its peers have. It is then not the main process.</summary>
    public bool IsStalled { get; init; }

    /// <summary>The number of confirmed saves that the worker has heard of, so that it will not repeat them.</summary>
    public int KnownSaves { get; init; }

    /// <summary>The number of times that the worker has lost its unsent updates, by a restart or a state transfer.</summary>
    /// <remarks>A resume adds one, so a checkpoint that has those updates stores one less, down to -1.</remarks>
    public int Resets { get; init; }

    /// <summary>The steps that the worker has taken in this run, including those before a restart.</summary>
    public long Steps { get; init; }

    /// <summary>The samples of these steps, as far as a plan has counted them.</summary>
    public long Samples { get; init; }

    /// <summary>The duration of these steps.</summary>
    public TimeSpent Time { get; init; }

    /// <summary>The <see cref="LifetimeCounts.Age"/> of the run when the worker began its first step; null if it is not known.</summary>
    public TimeSpan? FirstStepAge { get; init; }

    public Processors Processors { get; init; }

    /// <summary>The <see cref="Progress.PlanRequest.OwnSamples"/> of the worker's program.</summary>
    public long OwnSamples { get; init; }

    /// <summary>With per-worker data sets, those of its <see cref="Samples"/> that the worker has to read again.</summary>
    public long DiscardedSamples { get; init; }

    /// <summary>The bytes that the worker's current process has sent in this run.</summary>
    public long BytesSent { get; init; }

    public UploadCounts Upload { get; init; }

    public DataHashes Data { get; init; }

    /// <summary>The liveness of the worker. Only the entries of a <see cref="MembershipSnapshot"/> have it.</summary>
    public MemberStatus Status { get; init; }

    /// <summary>Whether the worker is alive, or is still assumed to be starting.</summary>
    public bool IsLive => Status is MemberStatus.Alive or MemberStatus.Expected;

    /// <summary>Whether the worker has taken a step in this run, also before a checkpoint.</summary>
    public bool HasStepped => Steps > 0;

    /// <summary>Whether the worker is alive, has taken a step, and has not finished.</summary>
    public bool IsTraining => Status == MemberStatus.Alive && HasStepped && Stage == RunStage.Training;

    /// <summary>Whether the worker had joined the run, and has then stopped responding without a goodbye.</summary>
    public bool HasFailed => Status is MemberStatus.Suspect or MemberStatus.Unreachable or MemberStatus.Exited or MemberStatus.Lost;

    /// <summary>Whether the worker has sent a heartbeat in this run.</summary>
    public bool HasJoined => Heartbeat > 0;

    /// <summary>Whether the worker is known only from its counts in a checkpoint, or in the relay's copy of the run.</summary>
    public bool IsRestored => !HasJoined && HasStepped;

    /// <summary>Whether the worker has ever been part of the run, also before a checkpoint.</summary>
    public bool IsHeardOf => HasJoined || IsRestored;

    /// <summary>Returns true if this worker sorts before another, by rank and then by name; otherwise, false.</summary>
    public bool Precedes(WorkerEntry other)
    {
        if (Rank != other.Rank)
            return Rank < other.Rank;
        return string.CompareOrdinal(Name, other.Name) < 0;
    }
}

/// <summary>A request to end the training for all workers.</summary>
/// <param name="Worker">The worker that has asked for it.</param>
/// <param name="Reason">The reason that its program has given.</param>
/// <param name="Suspends">true if a later job may continue the run, as after a time limit; false if the run is complete.</param>
internal sealed record StopRequest(string Worker, string Reason, bool Suspends = false)
{
    /// <summary>Returns true if all workers prefer this request to another. One that completes the run wins, and then the name.</summary>
    public bool Precedes(StopRequest other)
    {
        if (Suspends != other.Suspends)
            return other.Suspends;
        return string.CompareOrdinal(Worker, other.Worker) < 0;
    }
}

/// <summary>The state that the main process hands over with its role, such as the best checkpoint.</summary>
/// <param name="Progress">The position of the run at the last checkpoint, from 0 to 1.</param>
/// <param name="Revision">The number of states before this one.</param>
/// <param name="Text">At most <see cref="MaxLength"/> ASCII characters, which only the adapter reads.</param>
internal sealed record MainState(double Progress, long Revision, string Text)
{
    public const int MaxLength = 4096;

    public bool IsValid => Progress is >= 0 and <= 1 && Text.Length <= MaxLength && Text.All(char.IsAscii);

    /// <summary>The newer checkpoint wins, so a worker that has lost the role during a slow write changes nothing.</summary>
    public bool Supersedes(MainState? other)
    {
        if (other is null)
            return true;
        int order = (Progress, Revision).CompareTo((other.Progress, other.Revision));
        if (order != 0)
            return order > 0;

        // Two workers have written at the same position. Any rule will do, as long as all workers use the same one.
        return string.CompareOrdinal(Text, other.Text) > 0;
    }
}
