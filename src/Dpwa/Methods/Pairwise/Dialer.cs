using Dpwa.Peers;
using Dpwa.Rpc;

namespace Dpwa.Methods.Pairwise;

/// <summary>Opens connections in the background. Each begins with a ping, because peers close connections without a request.</summary>
internal sealed class Dialer(RpcEndpoint endpoint)
{
    private readonly Lock _lock = new();
    private readonly HashSet<ulong> _dialing = [];

    public bool IsIdle
    {
        get
        {
            lock (_lock)
                return _dialing.Count == 0;
        }
    }

    public bool IsDialing(ulong peer)
    {
        lock (_lock)
            return _dialing.Contains(peer);
    }

    /// <summary>Connects to a peer in the background, unless an attempt is already in progress or there are too many.</summary>
    /// <param name="peer">The peer.</param>
    /// <param name="ended">Receives the failure, which has no text on success, and the duration of the attempt.</param>
    public void Begin(PeerRecord peer, Action<Failure, TimeSpan> ended)
    {
        lock (_lock)
        {
            if (_dialing.Count == Connections.MaxConnecting || !_dialing.Add(peer.Id))
                return;
        }

        endpoint.Start(async () =>
        {
            TimeSpan began = endpoint.Now;
            Response pong = await endpoint.Client.PingAsync(peer).ConfigureAwait(false);
            lock (_lock)
                _dialing.Remove(peer.Id);
            ended(pong.Failure, endpoint.Now - began);
        });
    }
}
