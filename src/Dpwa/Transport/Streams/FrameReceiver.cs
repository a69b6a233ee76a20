using System.Buffers;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>Processes an intact frame. Returns how long its receipt must be held back, to slow the sender down.</summary>
internal delegate TimeSpan FrameHandler(FrameKind kind, ReadOnlySpan<byte> content);

/// <summary>The receiving end of a stream. It confirms each frame once that has been processed.</summary>
internal sealed class FrameReceiver(WorkerContext context, Upload upload, IDuplex duplex, FrameHandler handle)
{
    private readonly byte[] _header = new byte[Frame.HeaderSize];
    private TimeSpan _answeredAt = context.Now;

    /// <summary>Receives until the stream ends or falls silent. Returns false if it has ended with a corrupted frame.</summary>
    public async Task<bool> RunAsync()
    {
        using var watchdog = new Watchdog(duplex, context, isAsking: false);
        while (await TryFillAsync(_header, watchdog).ConfigureAwait(false))
        {
            if (!Frame.TryReadHeader(_header, out FrameKind kind, out int length))
                return false;
            byte[] content = ArrayPool<byte>.Shared.Rent(length);
            TimeSpan delay;
            try
            {
                if (!await TryFillAsync(content.AsMemory(0, length), watchdog).ConfigureAwait(false))
                    return true;
                if (!Frame.IsIntact(_header, content.AsSpan(0, length)))
                    return false;
                watchdog.Stop();
                delay = handle(kind, content.AsSpan(0, length));
            }
            finally
            {
                ArrayPool<byte>.Shared.Return(content);
            }

            if (delay > TimeSpan.Zero)
                await context.PauseAsync(delay).ConfigureAwait(false);
            Answer(Frame.Receipt);
        }

        return true;
    }

    [AsyncMethodBuilder(typeof(ReusingMethodBuilder<>))]
    private async ValueTask<bool> TryFillAsync(Memory<byte> memory, Watchdog watchdog)
    {
        while (!memory.IsEmpty)
        {
            watchdog.Restart();
            await duplex.WhenReadableAsync().ConfigureAwait(false);
            int count = (await duplex.MoveAsync(default, memory).ConfigureAwait(false)).Received;
            if (count == 0)
                return false;
            memory = memory[count..];

            // The sender cannot see its bytes leave the network's buffers, and would take a long frame for a stall.
            if (!memory.IsEmpty && context.Now > _answeredAt + context.Options.Timeout / 2)
                Answer(Frame.Progress);
        }

        return true;
    }

    private void Answer(byte signal)
    {
        _answeredAt = context.Now;
        upload.Sent(1);
        duplex.Post([signal]);
    }
}
