using Dpwa.Monitoring;
using Dpwa.Peers;

namespace Dpwa.Transport.Rpc;

/// <summary>Records what the end of a connection says about its peer: that it has exited or misbehaved.</summary>
internal static class LinkEndReport
{
    /// <summary>Updates the peer's record, the metrics and the log. <see cref="Connections"/> calls it once for each link.</summary>
    public static void Publish(RpcEndpoint endpoint, Link link)
    {
        if (link is { Record: { } peer, End.WasClosedByPeer: { } wasClosedByPeer, Duplex.IsRelayed: false })
            NoteHangUp(endpoint, link, peer, wasClosedByPeer);

        Failure failure = link.End.Failure;
        if (failure.CloseReason != CloseReason.None && link is { IsOutgoing: false, Duplex.Identity: not null })
            ReportRefused(endpoint, link, failure);
        else if (!link.End.IsReported && IsMisbehavior(failure))
            ReportRejected(endpoint, link, failure);

        // A client that hangs up during its handshake is not logged, because a peer that shuts down does that too.
        if (failure.Kind == FailureKind.Closed && link is { Peer: 0, Duplex.Identity: null })
            endpoint.CountRejection(failure.Kind);
    }

    private static bool IsMisbehavior(in Failure failure) =>
        failure.IsBadPayload || failure.Kind is FailureKind.TimedOut or FailureKind.NotAuthenticated;

    /// <summary>
    /// A process that exits closes its connections while they are still active. If the peer closes one after a silence, it has
    /// more likely timed out, as in an outage.
    /// </summary>
    private static void NoteHangUp(RpcEndpoint endpoint, Link link, PeerRecord peer, bool wasClosedByPeer)
    {
        TimeSpan recently = endpoint.Now - 0.8 * endpoint.Options.Timeout;
        if (!wasClosedByPeer)
            peer.HungUpAt = TimeSpan.MinValue;
        else if (peer.HeardAt > recently || link.ReceivedAt > recently)
            peer.HungUpAt = endpoint.Now;
    }

    /// <summary>Reports a client that misbehaves. Each one is counted, but only the first of its kind is logged.</summary>
    private static void ReportRejected(RpcEndpoint endpoint, Link link, in Failure failure)
    {
        endpoint.CountRejection(failure.Kind);
        string client = endpoint.Peers.Find(link.Peer)?.Name ?? "a client";
        endpoint.Log.Once("rejected", $"{failure.Kind} {failure.Identity}")?.ClientRejected(client, failure.Kind, failure.Text);
    }

    /// <summary>Reports a client with the key that was told why it is not served. It may try again, so not each time is logged.</summary>
    private static void ReportRefused(RpcEndpoint endpoint, Link link, in Failure failure)
    {
        string subject = $"{link.Duplex.Source} {failure.CloseReason} {failure.Kind}";
        endpoint.Log.Sometimes("refused", subject)?.ClientRefused(link.Duplex.Remote, failure.Sentence);
    }
}
