using Dpwa.Execution;
using Dpwa.Peers;

namespace Dpwa.Transport.Rpc;

/// <summary>Counts the bytes that a worker sends, and keeps their rate below <c>max_upload</c> with a token bucket.</summary>
internal sealed class Upload(WorkerContext context)
{
    /// <summary>The duration of the longest burst.</summary>
    private static readonly TimeSpan Burst = TimeSpan.FromMilliseconds(20);

    private readonly Lock _lock = new();
    private long _bytes;
    private long _payloadBytes;

    /// <summary>The time at which the bytes so far would have been sent at the maximum rate.</summary>
    private TimeSpan _paidUntil;

    /// <summary>The bytes of all messages, without the overhead of TCP and TLS.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>The part of <see cref="Bytes"/> that has carried parameters.</summary>
    public long PayloadBytes => Interlocked.Read(ref _payloadBytes);

    /// <summary>Whether no further exchange should start. Requests are never delayed, so they could starve the payloads.</summary>
    public bool IsOverLimit => BytesPerSecond is not null && _paidUntil > context.Now + Burst;

    private double? BytesPerSecond => context.Options.MaxUploadBytesPerSecond;

    public void Sent(int bytes)
    {
        Interlocked.Add(ref _bytes, bytes);
        if (BytesPerSecond is not { } rate)
            return;
        TimeSpan earliest = context.Now - Burst;
        lock (_lock)
            _paidUntil = (_paidUntil > earliest ? _paidUntil : earliest) + TimeSpan.FromSeconds(bytes / rate);
    }

    /// <summary>Records that parameters have been sent to a peer.</summary>
    public void CountPayload(PeerRecord? peer, long bytes)
    {
        Interlocked.Add(ref _payloadBytes, bytes);
        peer?.Sent(bytes);
    }

    /// <summary>Waits until the limit allows more bytes, and returns the part of a payload that may be sent then.</summary>
    public ValueTask<ReadOnlyMemory<byte>> AllowAsync(ReadOnlyMemory<byte> payload) =>
        BytesPerSecond is { } rate && !payload.IsEmpty ? WaitAsync(payload, rate) : new(payload);

    private async ValueTask<ReadOnlyMemory<byte>> WaitAsync(ReadOnlyMemory<byte> payload, double rate)
    {
        TimeSpan delay;
        lock (_lock)
            delay = _paidUntil - context.Now;
        if (delay > TimeSpan.Zero)
            await context.PauseAsync(delay).ConfigureAwait(false);
        return payload[..(int)Math.Min(payload.Length, 1 + rate * Burst.TotalSeconds)];
    }
}
