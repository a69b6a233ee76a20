using System.Collections.Concurrent;
using Dpwa.Execution;

namespace Dpwa.Tests.Support;

/// <summary>
/// A clock for tests on real sockets. It stands still, so nothing times out, however busy the machine is. A test of a timeout waits until
/// the timer runs, and then lets it expire.
/// </summary>
internal sealed class ManualTime : TimeProvider
{
    private readonly ConcurrentQueue<ManualTimer> _timers = new();
    private long _ticks;

    public TimeSpan Now => TimeSpan.FromTicks(Volatile.Read(ref _ticks));

    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    public override long GetTimestamp() => Now.Ticks;

    /// <summary>Returns the real date plus the skipped time, so that new certificates are valid.</summary>
    public override DateTimeOffset GetUtcNow() => System.GetUtcNow() + Now;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = new ManualTimer(this, () => callback(state));
        timer.Change(dueTime, period);

        // The pause between two heartbeats always runs, and is no timeout.
        if (callback.Method.DeclaringType is var owner && owner != typeof(Alarm) && owner?.DeclaringType != typeof(Alarm))
            _timers.Enqueue(timer);
        return timer;
    }

    /// <summary>Moves the clock ahead. No timer expires.</summary>
    public void Skip(TimeSpan time) => Interlocked.Add(ref _ticks, time.Ticks);

    /// <summary>Waits until exactly one timeout runs, and returns it. A connection keeps its timer for life.</summary>
    public async Task<ManualTimer> RunningTimerAsync()
    {
        ManualTimer[] running = [];
        await Eventually.Is(() => (running = [.. _timers.Where(timer => timer.Due is not null)]).Length == 1, "one timer runs");
        return running[0];
    }

    /// <summary>Waits until exactly one timer runs, and lets it expire.</summary>
    public async Task ExpireAsync() => await (await RunningTimerAsync()).ExpireAsync();
}

/// <summary>A timer of a <see cref="ManualTime"/>.</summary>
internal sealed class ManualTimer(ManualTime time, Action callback) : ITimer
{
    private const long Stopped = -1, Disposed = -2;
    private long _due = Stopped;

    /// <summary>The time at which a real timer would expire; null if it does not run.</summary>
    public TimeSpan? Due => Volatile.Read(ref _due) is >= 0 and var due ? TimeSpan.FromTicks(due) : null;

    /// <summary>Waits until the timer runs, and lets it expire. Does nothing if its connection ends first.</summary>
    public async Task ExpireAsync()
    {
        long due = Stopped;
        await Eventually.Is(() => (due = Volatile.Read(ref _due)) != Stopped, "the timer runs");
        if (due != Disposed)
            callback();
    }

    /// <summary>Lets the timer expire until a task ends. A busy connection ignores an expiry between two calls.</summary>
    public Task ExpireUntilAsync(Task closed) => Eventually.Is(
        () =>
        {
            if (Due is not null)
                callback();
            return closed.IsCompleted;
        },
        "the connection has ended");

    public bool Change(TimeSpan dueTime, TimeSpan period)
    {
        Volatile.Write(ref _due, dueTime == Timeout.InfiniteTimeSpan ? Stopped : (time.Now + dueTime).Ticks);
        return true;
    }

    public void Dispose() => Volatile.Write(ref _due, Disposed);

    public ValueTask DisposeAsync()
    {
        Dispose();
        return default;
    }
}
