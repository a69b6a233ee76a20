namespace Dpwa.Transport.Rpc;

/// <summary>The life cycle of a <see cref="Link"/>.</summary>
/// <remarks>
/// <code>
/// this worker's call      Idle → Asking → Calling → Idle
/// the peer's call         Idle → Answering → Idle
/// a request that waits    Answering, or Asking after a lost collision → AnsweringFirst → Asking
/// an offer that has lost  Asking → AnsweringInstead → Answering
/// the end                 any state → Closed, or Idle → Lingering → Closed
/// </code>
/// </remarks>
internal enum LinkState
{
    /// <summary>No call is in progress. Heartbeats are sent only in this state.</summary>
    Idle,

    /// <summary>This worker's request has been sent, and its caller waits for the response.</summary>
    Asking,

    /// <summary>The response has arrived. The caller owns the connection, and the receive loop waits until it is released.</summary>
    Calling,

    /// <summary>The handler of the peer's request owns the connection.</summary>
    Answering,

    /// <summary>Like <see cref="Answering"/>, while a caller waits whose request is sent next.</summary>
    AnsweringFirst,

    /// <summary>Like <see cref="Answering"/>, while a caller waits whose offer is dropped, because one exchange is enough.</summary>
    AnsweringInstead,

    /// <summary>A goodbye has been sent, and the peer is about to close the connection.</summary>
    Lingering,

    Closed,
}

/// <summary>The way in which a link has ended.</summary>
/// <param name="Failure">The failure; <c>default</c> if the link was closed between two calls.</param>
/// <param name="IsReported">Whether it has ended in a call of this worker, whose caller reports the failure.</param>
/// <param name="WasClosedByPeer">
/// true if the other side has closed it, false if that side has fallen silent, and null if this side has closed it for another reason.
/// </param>
internal readonly record struct LinkEnd(Failure Failure, bool IsReported, bool? WasClosedByPeer);
