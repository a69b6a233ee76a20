using System.Runtime.CompilerServices;
using Dpwa.Transport.Peers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Transport.Streams;

/// <summary>The sending end of a stream. It sends the batches of an <see cref="Outbox"/>, and waits for their receipts.</summary>
internal sealed class FrameSender(RpcEndpoint endpoint, IDuplex duplex, PeerRecord peer, Outbox outbox)
{
    private readonly Alarm _alarm = new(endpoint);
    private readonly List<Frame> _batch = [];
    private readonly byte[] _receipts = new byte[64];
    private volatile bool _isRetired;

    /// <summary>The time at which the stream was opened.</summary>
    public TimeSpan Since { get; } = endpoint.Now;

    /// <summary>Says that the outbox has a new frame.</summary>
    public void Wake() => _alarm.Ring();

    /// <summary>Ends the stream after its current batch.</summary>
    public void Retire()
    {
        _isRetired = true;
        Wake();
    }

    /// <summary>Sends until the stream is retired, breaks or stalls.</summary>
    public async Task RunAsync()
    {
        using var watchdog = new Watchdog(duplex, endpoint, isAsking: false);
        for (TimeSpan keepAliveAt = endpoint.Now + endpoint.Options.Timeout; !_isRetired;)
        {
            outbox.Take(_batch, endpoint.Now);
            if (_batch.Count == 0 && endpoint.Now < keepAliveAt)
            {
                watchdog.Stop();
                await _alarm.WaitAsync(keepAliveAt - endpoint.Now).ConfigureAwait(false);
                continue;
            }

            if (_batch.Count == 0)
                _batch.Add(Frame.Of(FrameKind.KeepAlive, [], [], endpoint.Now));
            bool isDelivered = await TrySendBatchAsync(watchdog).ConfigureAwait(false);
            _batch.ForEach(static frame => frame.Dispose());
            _batch.Clear();
            if (!isDelivered)
                return;
            outbox.Delivered(endpoint.Now);
            keepAliveAt = endpoint.Now + endpoint.Options.Timeout;
        }
    }

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> TrySendBatchAsync(Watchdog watchdog)
    {
        ReadOnlyMemory<byte> rest = default;
        for (int started = 0, confirmed = 0; confirmed < _batch.Count;)
        {
            if (rest.IsEmpty && started < _batch.Count)
                rest = _batch[started].Buffer.AsMemory(0, _batch[started++].Length);
            watchdog.Restart();
            ReadOnlyMemory<byte> allowed = await endpoint.Upload.AllowAsync(rest).ConfigureAwait(false);
            Moved moved = await duplex.MoveAsync(allowed, _receipts).ConfigureAwait(false);
            if (moved == default)
                return false;
            endpoint.Upload.Sent(moved.Sent);
            endpoint.CountPayload(peer, moved.Sent);
            rest = rest[moved.Sent..];
            confirmed += _receipts.AsSpan(0, moved.Received).Count(Frame.Receipt);
        }

        return rest.IsEmpty;
    }
}
