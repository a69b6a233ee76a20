namespace Dpwa.Membership;

/// <summary>What a worker knows about the liveness of a peer. Each worker decides this for itself, so it is never sent.</summary>
/// <remarks>
/// <code>
/// Expected → Alive → Suspect → Exited, Lost or Unreachable
///     ↓        ↓
///  Absent     Left
/// </code>
/// A new heartbeat makes a peer <see cref="Alive"/> again, whatever its status was.
/// </remarks>
internal enum MemberStatus
{
    /// <summary>The peer's heartbeats arrive.</summary>
    Alive,

    /// <summary>The peer has sent no heartbeat yet. For one failure timeout, it is assumed to be starting.</summary>
    Expected,

    /// <summary>The peer has sent no heartbeat, and is no longer expected. It may be known only from a checkpoint.</summary>
    Absent,

    /// <summary>The peer's heartbeats have stopped for an unknown reason, and it may return within the outage timeout.</summary>
    Suspect,

    /// <summary>The outage timeout has passed, but this worker has no route to the peer, which may well be running.</summary>
    Unreachable,

    /// <summary>The peer's machine has closed its connections, or this worker has excluded it from the run.</summary>
    Exited,

    /// <summary>The peer counts as dead only because it has not been heard for a long time.</summary>
    Lost,

    /// <summary>The peer has said goodbye, has given up, or has begun another run.</summary>
    Left,
}
