using Dpwa.Peers;
using Dpwa.Run.Ending;

namespace Dpwa.Cluster.Membership;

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

/// <summary>A hash of those parts of something that were equal in two local reads. <c>default</c> means that none were.</summary>
/// <param name="Parts">A hash of the names and types of these parts.</param>
/// <param name="Values">A hash of their values.</param>
internal readonly record struct StableHash(uint Parts, uint Values)
{
    /// <summary>Returns true if another worker has hashed the same parts, and their values differ; otherwise, false.</summary>
    public bool Contradicts(StableHash other) => Parts != 0 && Parts == other.Parts && Values != other.Values;
}

/// <summary>Hashes by which workers compare their data and the tensors that they do not average. 0 is unknown.</summary>
/// <param name="FirstBatches">The inputs of the first steps, which should differ.</param>
/// <param name="Order">The order of the samples that the workers divide, which should be equal.</param>
/// <param name="Content">A few of these samples, which should be equal.</param>
/// <param name="Frozen">The tensors that are neither trained nor averaged, which should be equal.</param>
internal readonly record struct DataHashes(uint FirstBatches, uint Order, StableHash Content = default, StableHash Frozen = default)
{
    /// <summary>Returns true if another worker is known to divide other samples, or to have another order; otherwise, false.</summary>
    public bool DividesOtherDataThan(in DataHashes other) =>
        (Order != 0 && other.Order != 0 && Order != other.Order) || Content.Contradicts(other.Content);
}

/// <summary>One worker's entry in the record. Only that worker writes it, and the copy with the greater heartbeat wins.</summary>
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

    /// <summary>Whether the worker has taken no step for a while, although its peers have. It is then not the main worker.</summary>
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
    public TimeSpan TrainingTime { get; init; }

    /// <summary>With per-worker data sets, the number of samples in all of the worker's epochs; otherwise, 0.</summary>
    public long OwnSamples { get; init; }

    /// <summary>With per-worker data sets, those of its <see cref="Samples"/> that the worker has to read again.</summary>
    public long DiscardedSamples { get; init; }

    /// <summary>The bytes that the worker's current process has sent in this run.</summary>
    public long BytesSent { get; init; }

    public DataHashes Data { get; init; }

    /// <summary>Whether the entry comes from the worker or from a checkpoint. Otherwise, the worker is only expected.</summary>
    public bool IsHeardOf => Heartbeat > 0 || Steps > 0;

    /// <summary>Returns true if this worker sorts before another, by rank and then by name; otherwise, false.</summary>
    public bool Precedes(WorkerEntry other) => Rank != other.Rank ? Rank < other.Rank : string.CompareOrdinal(Name, other.Name) < 0;
}

/// <summary>An explicit end of the run.</summary>
/// <param name="Worker">The worker that has asked for it.</param>
/// <param name="Reason">The reason that its program has given.</param>
internal sealed record StopRequest(string Worker, string Reason);

/// <summary>What the main worker hands over with its role, such as the best checkpoint. Only the adapter reads the text.</summary>
/// <param name="Progress">The position of the run at the last checkpoint, from 0 to 1.</param>
/// <param name="Revision">The number of states before this one.</param>
/// <param name="Text">At most <see cref="MaxLength"/> ASCII characters.</param>
internal sealed record WriterState(double Progress, long Revision, string Text)
{
    public const int MaxLength = 4096;

    public bool IsValid => Progress is >= 0 and <= 1 && Text.Length <= MaxLength && Text.All(char.IsAscii);

    /// <summary>The newer checkpoint wins, so a worker that has lost the role during a slow write changes nothing.</summary>
    public bool Supersedes(WriterState? other) =>
        other is null || (Progress, Revision, string.CompareOrdinal(Text, other.Text)).CompareTo((other.Progress, other.Revision, 0)) > 0;
}

/// <summary>The confirmed saves of a final model.</summary>
/// <param name="Model">The model.</param>
/// <param name="Worker">The worker that has saved it to <paramref name="Path"/>.</param>
/// <param name="Path">The first file or folder, on that worker's machine; empty if its program has not told it.</param>
/// <param name="Saves">The keys of the saves whose write has returned, in descending order.</param>
internal sealed record SavedResult(FinalId Model, string Worker, string Path, uint[] Saves)
{
    /// <summary>The number of saves that are remembered. A save that is forgotten is repeated by the next worker.</summary>
    public const int MaxSaves = 64;

    /// <summary>Returns the result that includes the saves of another, or this instance if those add nothing.</summary>
    public SavedResult Join(SavedResult other)
    {
        if (other.Model.Nonce != Model.Nonce)
            return other.Model.IsBetterThan(Model) || (!Model.IsBetterThan(other.Model) && other.Model.Nonce > Model.Nonce) ? other : this;
        uint[] saves = [.. Saves.Union(other.Saves).OrderDescending().Take(MaxSaves)];
        return saves.SequenceEqual(Saves) ? this : (Path.Length == 0 ? other : this) with { Saves = saves };
    }
}
