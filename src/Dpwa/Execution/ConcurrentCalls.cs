using System.Collections.Concurrent;

namespace Dpwa.Execution;

/// <summary>Makes the same call to several peers, a few at a time.</summary>
internal static class ConcurrentCalls
{
    /// <summary>The margin on the time that all calls would take at the rate of those that have succeeded.</summary>
    private const double Margin = 1.25;

    /// <summary>Returns the items whose call has returned true, in their order.</summary>
    /// <param name="context">This worker.</param>
    /// <param name="items">The items.</param>
    /// <param name="atOnce">The maximum number of concurrent calls.</param>
    /// <param name="call">The call.</param>
    /// <param name="skipsSlow">
    /// true to return without the calls that take a timeout longer than the pace of the faster half explains. They keep running.
    /// </param>
    public static async ValueTask<T[]> WhereAsync<T>(
        this WorkerContext context, IReadOnlyList<T> items, int atOnce, Func<T, Task<bool>> call, bool skipsSlow = false)
    {
        var succeeded = new ConcurrentQueue<(int Index, TimeSpan Took)>();
        var alarm = new Alarm(context);
        long lastStart = context.Now.Ticks;
        int next = -1;
        int running = Math.Min(atOnce, items.Count);
        for (int stripes = running; stripes > 0; stripes--)
            context.RunInBackground(CallInTurnAsync);
        while (Volatile.Read(ref running) > 0 && TimeLeft() is { Ticks: > 0 } left)
            await alarm.WaitAsync(left).ConfigureAwait(false);
        return [.. succeeded.Select(one => one.Index).Order().Select(index => items[index])];

        TimeSpan TimeLeft()
        {
            if (!skipsSlow || 2 * succeeded.Count < items.Count)
                return context.Options.Timeout;

            // Concurrent calls share a link unevenly, so the last may need as long as all of them at the rate so far.
            TimeSpan expected = succeeded.Max(one => one.Took) * (Margin * items.Count / succeeded.Count);

            // A call may first have to wait for an earlier attempt to connect, which times out if the peer is behind NAT.
            TimeSpan allowed = context.Options.Timeout + expected;
            return TimeSpan.FromTicks(Volatile.Read(ref lastStart)) + allowed - context.Now;
        }

        async Task CallInTurnAsync()
        {
            try
            {
                while (true)
                {
                    int index = Interlocked.Increment(ref next);
                    if (index >= items.Count)
                        return;

                    TimeSpan began = context.Now;
                    Volatile.Write(ref lastStart, began.Ticks);
                    if (await call(items[index]).ConfigureAwait(false))
                        succeeded.Enqueue((index, context.Now - began));
                    alarm.Ring();
                }
            }
            finally
            {
                Interlocked.Decrement(ref running);
                alarm.Ring();
            }
        }
    }
}
