namespace Dpwa.Tests.Support;

/// <summary>
/// The system clock, on which timers of a second or more never fire. So pauses end, but no connection times out, however busy the machine
/// is. Use <see cref="FrozenTimeProvider"/> if nothing pauses.
/// </summary>
internal sealed class NoTimeoutTimeProvider : TimeProvider
{
    private static readonly TimeSpan MinTimeout = TimeSpan.FromSeconds(1);

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        new NoTimeoutTimer(System.CreateTimer(callback, state, Due(dueTime), period));

    private static TimeSpan Due(TimeSpan time) => time < MinTimeout ? time : Timeout.InfiniteTimeSpan;

    private sealed class NoTimeoutTimer(ITimer timer) : ITimer
    {
        public bool Change(TimeSpan dueTime, TimeSpan period) => timer.Change(Due(dueTime), period);

        public void Dispose() => timer.Dispose();

        public ValueTask DisposeAsync() => timer.DisposeAsync();
    }
}
