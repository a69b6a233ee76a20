namespace Dpwa.Transport.Sockets;

/// <summary>
/// Runs work that may block, each on a thread of its own. .NET's thread pool is no alternative, because the user's program may keep it
/// busy.
/// </summary>
internal static class DedicatedThreads
{
    // Enough to check a chain of certificates.
    private const int StackSize = 1024 * 1024;

    /// <summary>How long a thread waits for more work. Timers and floods would otherwise start hundreds of threads a second.</summary>
    private static readonly TimeSpan IdleTime = TimeSpan.FromMilliseconds(250);

    private static readonly Lock Gate = new();

    /// <summary>The newest one is reused first, so that the threads of a burst can end.</summary>
    private static readonly List<Runner> Idle = [];

    /// <summary>Runs a parallel loop on these threads. More than 8 would only wait for memory, and take cores from other workers.</summary>
    public static ParallelOptions Cores { get; } =
        new() { TaskScheduler = new Scheduler(), MaxDegreeOfParallelism = Math.Min(Environment.ProcessorCount, 8) };

    /// <summary>Starts work at once. An exception would be a bug, and ends the process.</summary>
    public static void Start(Action work)
    {
        if (TakeIdle() is { } idle)
        {
            idle.Give(work);
            return;
        }

        try
        {
            new Thread(new Runner(work).Run, StackSize) { IsBackground = true, Name = "dpwa" }.UnsafeStart();
        }
        catch (OutOfMemoryException)
        {
            // No more threads can be created, so fall back to the thread pool.
            ThreadPool.UnsafeQueueUserWorkItem(static work => work(), work, preferLocal: false);
        }
    }

    /// <summary>Starts work at once, and returns its result or exception.</summary>
    public static Task<T> RunAsync<T>(Func<T> work)
    {
        var result = new TaskCompletionSource<T>();
        Start(() =>
        {
            try
            {
                result.SetResult(work());
            }
            catch (Exception e)
            {
                result.SetException(e);
            }
        });
        return result.Task;
    }

    private static Runner? TakeIdle()
    {
        lock (Gate)
        {
            if (Idle is not [.., Runner newest])
                return null;
            Idle.RemoveAt(Idle.Count - 1);
            return newest;
        }
    }

    private sealed class Scheduler : TaskScheduler
    {
        protected override void QueueTask(Task task) => Start(() => TryExecuteTask(task));

        protected override bool TryExecuteTaskInline(Task task, bool taskWasPreviouslyQueued) => TryExecuteTask(task);

        protected override IEnumerable<Task> GetScheduledTasks() => [];
    }

    private sealed class Runner(Action first)
    {
        private readonly object _monitor = new();
        private Action? _work = first;

        public void Give(Action work)
        {
            lock (_monitor)
            {
                _work = work;
                Monitor.Pulse(_monitor);
            }
        }

        public void Run()
        {
            do
            {
                _work!();
                _work = null;
            }
            while (WaitForWork());
        }

        /// <summary>Returns false if no work has come in time.</summary>
        private bool WaitForWork()
        {
            lock (Gate)
                Idle.Add(this);
            lock (_monitor)
            {
                while (_work is null)
                {
                    if (!Monitor.Wait(_monitor, IdleTime) && TryRetire())
                        return false;
                }
            }

            return true;
        }

        /// <summary>Returns false if this thread has just been taken, so that its work is on the way.</summary>
        private bool TryRetire()
        {
            lock (Gate)
                return Idle.Remove(this);
        }
    }
}
