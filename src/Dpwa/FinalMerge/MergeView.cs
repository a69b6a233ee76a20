using Dpwa.Membership;

namespace Dpwa.FinalMerge;

/// <summary>The workers of a run as its end sees them: those that it waits for, and those that it has given up.</summary>
/// <param name="Members">The snapshot from which the view was made.</param>
/// <param name="Awaited">The live peers, and usually the suspect ones too, so that an outage does not split the run.</param>
/// <param name="Gone">The other peers.</param>
internal sealed record MergeView(MembershipSnapshot Members, WorkerEntry[] Awaited, WorkerEntry[] Gone)
{
    public WorkerEntry Self => Members.Self;

    /// <inheritdoc cref="MembershipSnapshot.Stop"/>
    public StopRequest? Stop => Members.Stop;

    /// <inheritdoc cref="MembershipSnapshot.WithoutRoute"/>
    public WorkerEntry[] WithoutRoute => Members.WithoutRoute;

    /// <inheritdoc cref="MembershipSnapshot.Saved"/>
    public SavedResult? Saved { get; init; } = Members.Saved;

    /// <summary>The entries of all workers.</summary>
    public IEnumerable<WorkerEntry> All => Awaited.Concat(Gone).Prepend(Self);

    /// <summary>Divides the peers of a snapshot.</summary>
    /// <param name="members">The snapshot.</param>
    /// <param name="awaitsSuspects">false for a worker that has no time to wait for the end of an outage.</param>
    public static MergeView Of(MembershipSnapshot members, bool awaitsSuspects)
    {
        return new MergeView(members, Array.FindAll(members.Peers, IsAwaited), Array.FindAll(members.Peers, peer => !IsAwaited(peer)));

        bool IsAwaited(WorkerEntry peer) => peer.IsLive || (awaitsSuspects && peer.Status == MemberStatus.Suspect);
    }

    /// <summary>Returns the entry of a peer that is awaited, or null.</summary>
    public WorkerEntry? FindAwaited(ulong peer) => Array.Find(Awaited, entry => entry.Id == peer);

    /// <summary>Returns true if a peer has been given up; otherwise, false.</summary>
    public bool IsGone(ulong peer) => Array.Exists(Gone, entry => entry.Id == peer);

    /// <summary>Returns true if an awaited peer is in a stage; otherwise, false.</summary>
    public bool AnyIs(RunStage stage) => Array.Exists(Awaited, peer => peer.Stage == stage);
}
