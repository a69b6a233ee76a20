using Dpwa.Progress;
using Dpwa.Replication;
using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>The version of a peer's model that a download fetches.</summary>
/// <param name="Reason">The reason for the log, such as "to join the training".</param>
/// <param name="Purpose">The use of the model.</param>
internal sealed record DownloadRequest(string Reason, FetchPurpose Purpose)
{
    // Reasons for a download, as the log shows them.
    public const string ToCatchUp = "to catch up";
    public const string ForFinalMerge = "for the final merge";

    /// <summary>The number of the snapshot; 0 for the newest.</summary>
    public ulong Sequence { get; init; }

    /// <summary>Whether the copy replaces this worker's model even if that has more steps, as a saved final model does.</summary>
    public bool IsUnconditional { get; init; }

    /// <summary>Returns true if the caller still wants the model.</summary>
    public Func<bool> IsWanted { get; init; } = static () => true;

    /// <summary>Called with the ledger of the peer's first response, before any range has <see cref="Arrived"/>.</summary>
    public Action<ModelInfo, Ledger>? Began { get; init; }

    /// <summary>Called on any thread with true before a range or its hashes are requested, and with false after the result.</summary>
    public Action<ByteRange, Snapshot, bool>? Requested { get; init; }

    /// <summary>Called on any thread with each range that is complete, the memory, and the description of the model.</summary>
    public Action<ByteRange, Snapshot, ModelInfo>? Arrived { get; init; }

    /// <summary>
    /// For an anchor that all workers share, returns true if another peer's fits the one that is being downloaded; otherwise, null.
    /// </summary>
    public Func<ModelInfo, Ledger, bool>? AcceptsHelper { get; init; }

    /// <summary>Returns true if this worker needs only the pieces whose initial values differ from those of a model.</summary>
    public Func<ModelInfo, bool> NeedsOnlyStartOf { get; init; } = static _ => false;

    /// <summary>This worker's last anchor, which it has given up; null for the shared state, if there is one.</summary>
    public Snapshot? Own { get; init; }
}
