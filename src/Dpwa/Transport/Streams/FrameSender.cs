using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Peers;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>The sending end of a stream. It sends the batches of an <see cref="Outbox"/>, and waits for their receipts.</summary>
internal sealed class FrameSender(WorkerContext context, Upload upload, IDuplex duplex, PeerRecord peer, Outbox outbox)
{
    /// <summary>The bytes that a forwarder must accept at once, whatever its backlog.</summary>
    private const int MaxBurstBytes = Frame.MaxContent / 4;

    private readonly Alarm _alarm = new(context);
    private readonly List<Frame> _batch = [];
    private readonly byte[] _receipts = new byte[64];
    private volatile bool _isRetired;

    /// <summary>The time at which the stream was opened.</summary>
    public TimeSpan Since { get; } = context.Now;

    /// <inheritdoc cref="IDuplex.IsLossy"/>
    public bool IsLossy => duplex.IsLossy;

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
        using var watchdog = new Watchdog(duplex, context, isAsking: false);
        for (TimeSpan keepAliveAt = context.Now + context.Options.Timeout; !_isRetired;)
        {
            outbox.Take(_batch, context.Now);
            if (_batch.Count == 0 && context.Now < keepAliveAt)
            {
                watchdog.Stop();
                await _alarm.WaitAsync(keepAliveAt - context.Now).ConfigureAwait(false);
                continue;
            }

            if (_batch.Count == 0)
                _batch.Add(Frame.Of(FrameKind.KeepAlive, [], [], context.Now));
            MarkBursts();
            bool isDelivered = await TrySendBatchAsync(watchdog).ConfigureAwait(false);
            _batch.ForEach(static frame => frame.Dispose());
            _batch.Clear();

            // The outbox may already be timing a batch of the next stream, which this receipt says nothing about.
            if (!isDelivered || _isRetired)
                return;
            outbox.Delivered(context.Now);
            keepAliveAt = context.Now + context.Options.Timeout;
        }
    }

    /// <summary>Joins consecutive broadcasts into bursts, so that a forwarder delays the batch only once.</summary>
    /// <remarks>A delay for each frame would add up, and let only one pass in each round trip, however small it is.</remarks>
    private void MarkBursts()
    {
        long bytes = 0;
        for (int i = 0; i + 1 < _batch.Count; i++)
        {
            bytes += _batch[i].Length;
            if (_batch[i].Kind == FrameKind.Broadcast && _batch[i + 1].Kind == FrameKind.Broadcast && bytes < MaxBurstBytes)
                _batch[i].WriteHeader(FrameKind.Burst);
            else
                bytes = 0;
        }
    }

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> TrySendBatchAsync(Watchdog watchdog)
    {
        ReadOnlyMemory<byte> rest = default;
        for (int started = 0, confirmed = 0; confirmed < _batch.Count;)
        {
            if (rest.IsEmpty && started < _batch.Count)
            {
                rest = _batch[started].Buffer.AsMemory(0, _batch[started].Length);
                started++;
            }

            watchdog.Restart();
            ReadOnlyMemory<byte> allowed = await upload.AllowAsync(rest).ConfigureAwait(false);
            Moved moved = await duplex.MoveAsync(allowed, _receipts).ConfigureAwait(false);
            if (moved == default)
                return false;
            upload.Sent(moved.Sent);
            upload.CountPayload(peer, moved.Sent);
            rest = rest[moved.Sent..];
            confirmed += _receipts.AsSpan(0, moved.Received).Count(Frame.Receipt);
        }

        return rest.IsEmpty;
    }
}
