namespace Dpwa.Hosting;

/// <summary>Waits for a task. A blocking call must not await it, because the continuation would need the thread pool.</summary>
internal delegate ValueTask WaitForTask(ValueTask task);

/// <summary>The means by which the training thread waits for its worker: a monitor, or the event loop of the simulator.</summary>
internal interface IWaiter
{
    /// <summary>The clock that measures the limits.</summary>
    TimeProvider Time { get; }

    /// <summary>Wakes the waiter, so that it checks its condition again.</summary>
    void Changed();

    /// <summary>Like <see cref="WaitAsync"/>, but blocks and returns a completed task.</summary>
    ValueTask<bool> Block(Func<bool> holds, TimeSpan limit);

    /// <summary>Waits until a condition holds. Returns false if it does not within the limit.</summary>
    ValueTask<bool> WaitAsync(Func<bool> holds, TimeSpan limit);
}
