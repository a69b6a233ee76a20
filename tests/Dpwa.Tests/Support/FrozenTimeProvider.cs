namespace Dpwa.Tests.Support;

/// <summary>A clock that stands still, so that nothing can time out, however busy the machine is.</summary>
internal sealed class FrozenTimeProvider : TimeProvider
{
    public override long GetTimestamp() => 0;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) => new Precedence();

    private sealed class Precedence : ITimer
    {
        public bool Change(TimeSpan dueTime, TimeSpan period) => true;

        public void Dispose()
        {
        }

        public ValueTask DisposeAsync() => default;
    }
}
