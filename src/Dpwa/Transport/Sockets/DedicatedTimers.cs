namespace Dpwa.Transport.Sockets;

/// <summary>
/// The system clock, with timers that do not need .NET's thread pool. One thread waits for all of them. Each callback runs on another
/// one, so a slow callback delays no other timer.
/// </summary>
internal sealed class DedicatedTimers : TimeProvider
{
    public static readonly DedicatedTimers Instance = new();

    /// <summary>The time for which the thread sleeps if no timer is due earlier.</summary>
    private static readonly TimeSpan MaxWait = TimeSpan.FromHours(1);

    private readonly object _monitor = new();
    private readonly LinkedList<Entry> _running = [];
    private readonly long _start = System.GetTimestamp();

    /// <summary>
    /// The time at which the timer thread next wakes up. Postponing a timer, as watchdogs do constantly, must not wake it.
    /// </summary>
    private TimeSpan _nextWakeUp;
    private bool _hasStarted;

    private DedicatedTimers()
    {
    }

    private TimeSpan Now => GetElapsedTime(_start);

    /// <summary>Returns this clock instead of the system's. Any other clock is the user's choice, with its timers.</summary>
    public static TimeProvider For(TimeProvider time) => time == System ? Instance : time;

    /// <summary>Completes a task after a time at the latest. Unlike <c>WaitAsync</c>, this needs no continuation on the pool.</summary>
    public void CompleteAfter(TimeSpan time, TaskCompletionSource task) =>
        CreateTimer(_ => task.TrySetResult(), state: null, time, Timeout.InfiniteTimeSpan);

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = new Entry(this, () => callback(state));
        timer.Change(dueTime, period);
        return timer;
    }

    private bool Schedule(Entry timer, TimeSpan dueTime, TimeSpan period)
    {
        lock (_monitor)
        {
            timer.ListNode.List?.Remove(timer.ListNode);
            if (timer.IsDisposed || dueTime == Timeout.InfiniteTimeSpan)
                return !timer.IsDisposed;
            timer.Due = Now + dueTime;
            timer.Period = period;
            _running.AddLast(timer.ListNode);
            if (timer.Due < _nextWakeUp)
            {
                _nextWakeUp = timer.Due;
                Monitor.Pulse(_monitor);
            }

            if (!_hasStarted)
                DedicatedThreads.Start(Watch);
            _hasStarted = true;
            return true;
        }
    }

    private void Watch()
    {
        List<Entry> due = [];
        while (true)
        {
            lock (_monitor)
            {
                // The system's waits ignore parts of a millisecond.
                while (_nextWakeUp - Now is { Ticks: > 0 } left)
                    Monitor.Wait(_monitor, (int)Math.Ceiling(left.TotalMilliseconds));
                TakeDue(due);
            }

            foreach (Entry timer in due)
                DedicatedThreads.Start(timer.Callback);
            due.Clear();
        }
    }

    private void TakeDue(List<Entry> due)
    {
        TimeSpan now = Now;
        _nextWakeUp = now + MaxWait;
        foreach (Entry timer in _running)
        {
            if (timer.Due <= now)
                due.Add(timer);
            else if (timer.Due < _nextWakeUp)
                _nextWakeUp = timer.Due;
        }

        foreach (Entry timer in due)
            Schedule(timer, timer.Period > TimeSpan.Zero ? timer.Period : Timeout.InfiniteTimeSpan, timer.Period);
    }

    private sealed class Entry : ITimer
    {
        private readonly DedicatedTimers _timers;

        public Entry(DedicatedTimers timers, Action callback)
        {
            _timers = timers;
            Callback = callback;
            ListNode = new(this);
        }

        public Action Callback { get; }

        public LinkedListNode<Entry> ListNode { get; }

        public TimeSpan Due { get; set; }

        public TimeSpan Period { get; set; }

        public bool IsDisposed { get; private set; }

        public bool Change(TimeSpan dueTime, TimeSpan period) => _timers.Schedule(this, dueTime, period);

        public void Dispose()
        {
            IsDisposed = true;
            Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return default;
        }
    }
}
