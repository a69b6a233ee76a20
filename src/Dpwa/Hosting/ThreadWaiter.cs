using System.Diagnostics;

namespace Dpwa.Hosting;

/// <summary>Implements <see cref="IWaiter"/> for real threads.</summary>
/// <remarks>
/// The training thread waits for conditions that background work makes true, such as the end of an exchange. That work
/// calls <see cref="Changed"/>, and every waiter then tests its condition again. The test and the start of the wait happen
/// under the lock that <see cref="Changed"/> takes, so no notification is lost in between.
/// </remarks>
internal sealed class ThreadWaiter : IWaiter
{
    private readonly object _monitor = new();
    private TaskCompletionSource? _nextChange;

    /// <inheritdoc/>
    public TimeProvider Time => TimeProvider.System;

    /// <inheritdoc/>
    public void Changed()
    {
        lock (_monitor)
        {
            _nextChange?.TrySetResult();
            _nextChange = null;
            Monitor.PulseAll(_monitor);
        }
    }

    /// <summary>
    /// Like <see cref="WaitAsync"/>, but blocks. A thread-pool thread blocks on a task, so that the pool compensates with
    /// another thread. Any other thread waits on a monitor, which neither allocates nor spins, and so leaves a single core
    /// free for the exchange.
    /// </summary>
    public ValueTask<bool> Block(Func<bool> holds, TimeSpan limit)
    {
        if (holds())
            return new(true);
        if (Thread.CurrentThread.IsThreadPoolThread)
            return new(BlockPoolThread(holds, limit));
        long start = Stopwatch.GetTimestamp();
        lock (_monitor)
        {
            while (!holds())
            {
                TimeSpan left = TimeLeft(limit, start);
                if (left == TimeSpan.Zero)
                    return new(false);
                Monitor.Wait(_monitor, left);
            }
        }

        return new(true);
    }

    /// <inheritdoc/>
    public async ValueTask<bool> WaitAsync(Func<bool> holds, TimeSpan limit)
    {
        long start = Stopwatch.GetTimestamp();
        while (!Holds(holds, out Task change))
        {
            TimeSpan left = TimeLeft(limit, start);
            if (left == TimeSpan.Zero)
                return false;
            await change.WaitAsync(left).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return true;
    }

    /// <summary>Does not call <see cref="WaitAsync"/>, whose continuation would need a second thread of the pool.</summary>
    private bool BlockPoolThread(Func<bool> holds, TimeSpan limit)
    {
        long start = Stopwatch.GetTimestamp();
        while (!Holds(holds, out Task change))
        {
            TimeSpan left = TimeLeft(limit, start);
            if (left == TimeSpan.Zero)
                return false;
            change.Wait(left);
        }

        return true;
    }

    private bool Holds(Func<bool> holds, out Task nextChange)
    {
        lock (_monitor)
        {
            nextChange = Task.CompletedTask;
            if (holds())
                return true;

            _nextChange ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            nextChange = _nextChange.Task;
            return false;
        }
    }

    /// <summary>Returns the remaining time, rounded up to whole milliseconds because system waits truncate fractions.</summary>
    private static TimeSpan TimeLeft(TimeSpan limit, long start) => limit == Timeout.InfiniteTimeSpan
        ? limit
        : TimeSpan.FromMilliseconds(Math.Max(0, Math.Ceiling((limit - Stopwatch.GetElapsedTime(start)).TotalMilliseconds)));
}
