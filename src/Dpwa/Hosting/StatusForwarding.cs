using Dpwa.Peers;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Hosting;

/// <summary>Fetches the status of a peer for a tool that cannot reach it, such as <c>dpwa status</c> of a worker behind NAT.</summary>
internal sealed class StatusForwarding(RpcEndpoint endpoint)
{
    /// <summary>The number of requests that may wait for one peer. More would delay its exchanges.</summary>
    private const int MaxWaiting = 4;

    private readonly List<ulong> _subjects = [];

    public ValueTask AnswerAsync(Link link, StatusRequest request)
    {
        Task forwarding = null!;
        endpoint.Dispatcher.Run(link, asker => forwarding = ForwardAsync(asker, request));
        return new(forwarding);
    }

    private async Task ForwardAsync(Link link, StatusRequest request)
    {
        PeerRecord? peer = link.CarriesOwnRequests ? null : TryBegin(request);
        if (peer is null)
        {
            link.Refuse(RefusalReason.NotReady);
            return;
        }

        (_, byte[]? status) = await endpoint
            .GetAsync(peer, request with { Subject = 0 }, StatusRequest.MaxBytes(endpoint.Options)).ConfigureAwait(false);
        lock (_subjects)
            _subjects.Remove(peer.Id);

        // The response has come on the thread of the peer's connection, which must not wait for a tool that reads slowly.
        await endpoint.PauseAsync(TimeSpan.Zero).ConfigureAwait(false);
        if (status is null)
            link.Refuse(RefusalReason.NotReady);
        else
            await link.AnswerAsync(new RawMessage(MessageType.Status), status).ConfigureAwait(false);
    }

    /// <summary>Returns the peer to ask; null if this worker knows that it cannot reach it.</summary>
    private PeerRecord? TryBegin(in StatusRequest request)
    {
        lock (_subjects)
        {
            if (endpoint.Options.Discovery?.Gossip is null || endpoint.Peers.Record(request.Subject) is not { } peer)
                return null;
            bool isReachable = endpoint.IsConnected(peer.Id) || peer is { HasAccepted: true, IsUnreachable: false };
            if (!isReachable || _subjects.Count(subject => subject == peer.Id) == MaxWaiting)
                return null;
            _subjects.Add(peer.Id);
            return peer;
        }
    }
}
