using System.Buffers;
using Dpwa.Transport.Rpc;

namespace Dpwa.Relays;

/// <summary>Copies the bytes of two connections to each other. It buffers one piece, so a slow receiver slows its sender down.</summary>
internal static class Circuit
{
    /// <summary>A stalled circuit holds a piece twice, plain and encrypted. With the overhead of TLS, each fits into 32 KiB.</summary>
    private const int Piece = 30 * 1024;

    /// <summary>The number of timeouts for which a receiver may take nothing. The workers give up long before.</summary>
    private const int MaxStall = 10;

    /// <summary>Serves both directions until one side has closed its connection.</summary>
    public static Task RunAsync(Link one, Link other)
    {
        TaskCompletionSource ended = new();
        int running = 2;
        foreach ((Link from, Link to) in new[] { (one, other), (other, one) })
        {
            from.Endpoint.Host.Run(async () =>
            {
                await CopyAsync(from, to).ConfigureAwait(false);
                if (Interlocked.Decrement(ref running) == 0)
                    ended.SetResult();
            });
        }

        return ended.Task;
    }

    private static async ValueTask CopyAsync(Link from, Link to)
    {
        while (true)
        {
            // An idle circuit holds no thread and no buffer.
            await from.Duplex.WhenReadableAsync().ConfigureAwait(false);
            byte[] buffer = ArrayPool<byte>.Shared.Rent(Piece);
            int count = (await from.Duplex.MoveAsync(default, buffer.AsMemory(0, Piece)).ConfigureAwait(false)).Received;
            bool isSent = await TrySendAsync(to, buffer.AsMemory(0, count)).ConfigureAwait(false);
            ArrayPool<byte>.Shared.Return(buffer);

            // The receiver has left. Do not abort yet, so that the other direction still delivers its last bytes, such as a goodbye.
            if (!isSent)
                return;
            if (count == 0)
                break;
        }

        from.Abort();
        to.Abort();
    }

    private static async ValueTask<bool> TrySendAsync(Link to, ReadOnlyMemory<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            to.Watchdog.Start(MaxStall * to.Endpoint.Options.Timeout);
            int sent = (await to.Duplex.MoveAsync(bytes, default).ConfigureAwait(false)).Sent;
            if (sent == 0)
                return false;
            to.Watchdog.Stop();
            to.Endpoint.Upload.CountPayload(peer: null, sent);
            bytes = bytes[sent..];
        }

        return true;
    }
}
