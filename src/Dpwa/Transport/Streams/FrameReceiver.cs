using System.Buffers;
using System.Runtime.CompilerServices;
using Dpwa.Execution;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.Wire;

namespace Dpwa.Transport.Streams;

/// <summary>The receiving end of a stream. It confirms each frame once that has been processed.</summary>
/// <param name="context">This side.</param>
/// <param name="upload">Counts the receipts.</param>
/// <param name="duplex">The connection.</param>
/// <param name="handle">Processes each intact frame.</param>
/// <param name="backlog">Returns how far the workers to which this side forwards the sender's broadcasts are behind.</param>
internal sealed class FrameReceiver(
    WorkerContext context, Upload upload, IDuplex duplex, Action<FrameKind, ReadOnlySpan<byte>> handle, Func<TimeSpan> backlog)
{
    /// <summary>The longest wait for a backlog, in timeouts. Meanwhile, this side would not notice that the sender has died.</summary>
    public const int MaxTimeouts = 2;

    /// <summary>The time after which a backlog is estimated again. The first estimates of a stream are far too high.</summary>
    private static readonly TimeSpan CheckEvery = TimeSpan.FromMilliseconds(50);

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
            try
            {
                if (!await TryFillAsync(content.AsMemory(0, length), watchdog).ConfigureAwait(false))
                    return true;
                if (!Frame.IsIntact(_header, content.AsSpan(0, length)))
                    return false;
                watchdog.Stop();
                handle(kind, content.AsSpan(0, length));
            }
            finally
            {
                ArrayPool<byte>.Shared.Return(content);
            }

            if (kind == FrameKind.Broadcast)
                await AwaitBacklogAsync().ConfigureAwait(false);
            Answer(Frame.Receipt);
        }

        return true;
    }

    /// <summary>Holds the receipt back, so that the sender takes its slowest receiver for its own link, and slows down.</summary>
    private async ValueTask AwaitBacklogAsync()
    {
        // The packets of other senders must not prolong the wait, so it can only become shorter.
        TimeSpan left = Shorter(MaxTimeouts * context.Options.Timeout, backlog());
        while (left > TimeSpan.Zero && !context.IsClosing)
        {
            TimeSpan pause = Shorter(left, CheckEvery);
            await context.PauseAsync(pause).ConfigureAwait(false);
            left = Shorter(left - pause, backlog());
            ShowProgress();
        }

        static TimeSpan Shorter(TimeSpan one, TimeSpan other) => one < other ? one : other;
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
            if (!memory.IsEmpty)
                ShowProgress();
        }

        return true;
    }

    private void ShowProgress()
    {
        if (context.Now > _answeredAt + context.Options.Timeout / 2)
            Answer(Frame.Progress);
    }

    private void Answer(byte signal)
    {
        _answeredAt = context.Now;
        upload.Sent(1);
        duplex.Post([signal]);
    }
}
