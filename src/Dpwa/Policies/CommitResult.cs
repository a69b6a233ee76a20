using Dpwa.Replication;

namespace Dpwa.Policies;

/// <summary>The outcome of combining a peer's model with this worker's.</summary>
internal enum CommitOutcome
{
    Applied,

    /// <summary>Applied, but it is this worker's own model that is the outlier. In the final merge, the peer's has replaced it.</summary>
    AppliedToOutlier,

    /// <summary>Applied, although the peer's model is an outlier, because its rejection has ended.</summary>
    Tolerated,

    /// <summary>The peer's model is an outlier.</summary>
    Rejected,

    /// <summary>This worker's model was replaced after the plan was made, or has overtaken the model that was to replace it.</summary>
    Superseded,

    /// <summary>Readers hold every snapshot, or the result is not finite.</summary>
    Unwritable,
}

/// <summary>The result of <see cref="Replica.Commit"/>.</summary>
/// <param name="Outcome">The outcome.</param>
/// <param name="TimesUsual">For an outlier, how many times larger than usual the distance is.</param>
internal readonly record struct CommitResult(CommitOutcome Outcome, double TimesUsual = 0)
{
    public bool IsApplied => Outcome is CommitOutcome.Applied or CommitOutcome.AppliedToOutlier or CommitOutcome.Tolerated;
}

/// <summary>The result of <see cref="Replica.Sync"/>.</summary>
/// <param name="IsPublished">Whether the live model has become the shared state.</param>
/// <param name="IsFinite">false if the live model had a NaN or an infinity.</param>
/// <param name="HasChanged">Whether the live model has been written.</param>
/// <param name="IsStep">Whether the model continues from the last sync, instead of having been loaded or replaced.</param>
internal readonly record struct SyncResult(bool IsPublished, bool IsFinite, bool HasChanged = false, bool IsStep = false);
