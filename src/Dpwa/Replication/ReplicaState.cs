namespace Dpwa.Replication;

/// <summary>The life cycle of a <see cref="Replica"/>.</summary>
/// <remarks>
/// <code>
/// AD-PSGD and the pull   Empty → Tracking → Merging → Tracking
/// a state transfer       Empty or Tracking → Replaced → Tracking
/// a one-way method       any state → AwaitingAnchor → Anchored → Merging → Tracking
/// the end                any state → Disposed
/// </code>
/// </remarks>
internal enum ReplicaState
{
    /// <summary>Nothing has been published yet.</summary>
    Empty,

    /// <summary>Exchanges publish snapshots. A sync adds their changes to the live model, and publishes that.</summary>
    Tracking,

    /// <summary>A peer's model has replaced the shared state. The next sync overwrites the live model with it.</summary>
    Replaced,

    /// <summary>A one-way method has discarded the shared state. The next one, its own or a peer's, becomes the anchor.</summary>
    AwaitingAnchor,

    /// <summary>A one-way method changes the shared state in place, and updates the live model itself. No commit succeeds.</summary>
    Anchored,

    /// <summary>The training has ended. The shared state becomes the final model, and then overwrites the live model.</summary>
    Merging,

    Disposed,
}
