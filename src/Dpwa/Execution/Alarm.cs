namespace Dpwa.Execution;

/// <summary>
/// A delay that any thread can end early. It supports one waiter at a time, which never resumes on the thread that calls
/// <see cref="Ring"/>.
/// </summary>
internal sealed class Alarm(WorkerContext context)
{
    private readonly Lock _lock = new();
    private ITimer? _timer;
    private bool _hasRung;

    /// <summary>Waits for a time, or until <see cref="Ring"/> is called. A call since the last wait counts too.</summary>
    public async ValueTask WaitAsync(TimeSpan time)
    {
        var over = new TaskCompletionSource();
        context.Dispatcher.BeforeWait();
        lock (_lock)
        {
            TimeSpan due = _hasRung || time < TimeSpan.Zero ? TimeSpan.Zero : time;
            _timer = context.Time.CreateTimer(Resume, state: null, due, Timeout.InfiniteTimeSpan);
        }

        await over.Task.ConfigureAwait(false);
        lock (_lock)
        {
            _timer.Dispose();
            _timer = null;
            _hasRung = false;
        }

        void Resume(object? state)
        {
            using (context.Dispatcher.Continue())
                over.TrySetResult();
        }
    }

    public void Ring()
    {
        lock (_lock)
        {
            if (!_hasRung)
                _timer?.Change(TimeSpan.Zero, Timeout.InfiniteTimeSpan);
            _hasRung = true;
        }
    }
}
