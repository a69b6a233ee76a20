using Dpwa.Model;
using Dpwa.Peers;
using Dpwa.Protocol;
using Dpwa.Rpc;

namespace Dpwa.Algorithms;

/// <summary>Fetches the status of a peer for a tool that cannot reach it, such as <c>dpwa status</c> of a worker behind a router.</summary>
internal sealed class StatusForwarding(Worker worker)
{
    /// <summary>The number of requests that may wait for one peer. More would delay its exchanges.</summary>
    private const int MaxWaiting = 4;

    private readonly List<ulong> _subjects = [];

    public ValueTask AnswerAsync(Link link)
    {
        lock (worker.Dispatching)
            return new(ForwardAsync(link));
    }

    private async Task ForwardAsync(Link link)
    {
        MessageHeader request = link.Theirs;
        if (link.CarriesOwnRequests || TryBegin(request) is not { } peer)
        {
            link.Refuse(RefusalReason.NotReady);
            return;
        }

        MessageHeader forwarded = worker.Message(MessageType.StatusRequest, peer.Id) with
        {
            Sequence = request.Sequence,
            Flags = request.Flags,
        };
        Response response = await worker.Client.AskAsync(peer, forwarded).ConfigureAwait(false);
        lock (worker.Gate)
            _subjects.Remove(peer.Id);

        // The response has come on the thread of the peer's connection, which must not wait for a tool that reads slowly.
        await worker.PauseAsync(TimeSpan.Zero).ConfigureAwait(false);
        using IncomingPayload? status = response.Body;
        if (status is null)
            link.Refuse(RefusalReason.NotReady);
        else
            await link.AnswerAsync(worker.Message(MessageType.Status, link.Peer), status.AsSpan().ToArray()).ConfigureAwait(false);
    }

    /// <summary>Returns the peer to ask; null if this worker knows that it cannot reach it.</summary>
    private PeerRecord? TryBegin(in MessageHeader request)
    {
        lock (worker.Gate)
        {
            if (worker.Discovery is null || worker.Peers.Record(request.Subject) is not { } peer)
                return null;
            bool isReachable = worker.Connections.IsConnected(peer.Id) || peer is { HasAccepted: true, IsUnreachable: false };
            if (!isReachable || _subjects.Count(subject => subject == peer.Id) == MaxWaiting)
                return null;
            _subjects.Add(peer.Id);
            return peer;
        }
    }
}
