using Dpwa.Tests.Support;
using Dpwa.Transport.Sockets;

namespace Dpwa.Tests.Transport.Sockets;

public class DedicatedTimersTests
{
    private static readonly TimeSpan Never = Timeout.InfiniteTimeSpan, Soon = TimeSpan.FromMilliseconds(1), Late = TimeSpan.FromDays(100);

    [Fact]
    public async Task A_callback_that_blocks_delays_no_other_timer()
    {
        TaskCompletionSource began = NewSignal(), other = NewSignal();
        using ITimer slow = Start(Soon, () =>
        {
            began.SetResult();
            other.Task.Wait();
        });
        await began.Task;

        using ITimer next = Start(Soon, other.SetResult);

        await other.Task;
    }

    [Fact]
    public async Task A_timer_fires_at_the_time_of_its_last_change()
    {
        TaskCompletionSource fired = NewSignal();
        bool hasOtherFired = false;
        using ITimer late = Start(Late, () => hasOtherFired = true), advanced = Start(Late, fired.SetResult);
        ITimer disposed = Start(Late, () => hasOtherFired = true);
        disposed.Dispose();

        Assert.False(disposed.Change(TimeSpan.Zero, Never));
        Assert.True(advanced.Change(Soon, Never));

        await fired.Task;
        Assert.False(hasOtherFired);
    }

    [Fact]
    public void Only_the_clock_of_the_system_is_replaced()
    {
        var own = new ManualTime();
        Assert.Same(own, DedicatedTimers.For(own));
        Assert.Same(DedicatedTimers.Instance, DedicatedTimers.For(TimeProvider.System));
    }

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private static ITimer Start(TimeSpan due, Action callback) => DedicatedTimers.Instance.CreateTimer(_ => callback(), null, due, Never);
}
