using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Processes;
using Dpwa.Hosting;
using Dpwa.Storage;

namespace Dpwa.Cli.Run.Workers;

/// <summary>
/// Runs the workers of one machine, restarts them if requested, and stops them with everything that they have started. On
/// Linux and macOS, they are stopped even if this process is killed.
/// </summary>
/// <remarks>
/// <see cref="LaunchSupervisor"/> creates one group and calls <see cref="RunAsync"/> once. Each worker runs concurrently in a
/// <see cref="WorkerProcess"/>, which reads its settings from the group. Stopping has two stages, which signal handlers and
/// timers trigger from other threads: <see cref="Stop"/> signals the workers and starts the grace period, and
/// <see cref="Kill"/> ends it. Events pass through a queue, so a slow console never blocks a worker.
/// </remarks>
internal sealed class WorkerGroup : IDisposable
{
    public const string RunIdVariable = "DPWA_RUN_ID";
    public const string RestartCountVariable = "DPWA_RESTART_COUNT";

    /// <summary>The environment variable whose value 0 accepts programs that never join, or whose joining cannot be seen.</summary>
    public const string RequireJoinVariable = "DPWA_REQUIRE_JOIN";

    /// <summary>The default grace period. A large checkpoint takes longer than the 30 s of Slurm and Kubernetes.</summary>
    public static readonly TimeSpan DefaultGrace = TimeSpan.FromMinutes(2);

    /// <summary>The default grace period under a scheduler, which has its own deadline.</summary>
    public static readonly TimeSpan SchedulerGrace = TimeSpan.FromMinutes(10);

    /// <summary>The number of unprinted events from which on updates of progress bars are dropped.</summary>
    private const int MaxBehind = 100;

    /// <summary>The longest wait for processes that a worker leaves behind, unless the run is stopping.</summary>
    private static readonly TimeSpan MaxCleanupGrace = TimeSpan.FromSeconds(30);

    /// <summary>How often a stopping run prints which workers it is waiting for.</summary>
    private static readonly TimeSpan ReminderInterval = TimeSpan.FromSeconds(10);

    /// <summary>The time that the console gets for the remaining output of a stopped run.</summary>
    private static readonly TimeSpan ConsoleTimeout = TimeSpan.FromSeconds(3);

    private readonly WorkerProcess[] _workers;
    private readonly LineQueue<LaunchEvent> _events;
    private readonly CancellationTokenSource _stopping = new();
    private readonly CancellationTokenSource _killing = new();
    private readonly TaskCompletionSource _ended = new();
    private ITimer? _deadline;
    private ITimer? _reminder;

    /// <param name="show">Shows an event. It may block: the workers continue, and lines of their output are left out.</param>
    public WorkerGroup(IReadOnlyList<WorkerSpec> workers, Action<LaunchEvent> show)
    {
        _workers = [.. workers.Select(spec => new WorkerProcess(spec, this))];
        _killing.Token.Register(KillAll);
        _events = new(
            ShowAll,
            (lines, why) => Notice.Error("outputMissing", $"The console dropped {Screen.Plural(lines, "line")} of output: {why}."));

        void ShowAll(IReadOnlyList<LaunchEvent> events)
        {
            foreach (LaunchEvent what in events) show(what);
        }
    }

    public string RunId { get; init; } = Guid.NewGuid().ToString("N");

    /// <summary>The <see cref="LaunchRecord"/> that the workers carry; null for none.</summary>
    public string? Record { get; init; }

    /// <summary>The folder in which the workers report; null if they print their summaries themselves, and are not checked.</summary>
    public StateStore? Reports { get; init; }

    /// <summary>The folder with the workers' output, for their first message; null if it is not kept.</summary>
    public string? Logs { get; init; }

    /// <summary>The folder with each worker's <see cref="RestartMemory"/>; null if the workers do not train a real run.</summary>
    public StateStore? Memories { get; init; }

    /// <summary>Whether the workers have joined a run with a token.</summary>
    public bool HasToken { get; init; }

    /// <summary>The value of <see cref="WorkerReports.KeptRunVariable"/>, or null.</summary>
    public string? KeptRun { get; init; }

    /// <summary>Whether a worker fails if its program exits without having joined.</summary>
    public bool RequiresJoin { get; } = Environment.GetEnvironmentVariable(RequireJoinVariable) is not "0";

    /// <summary>The name of the machine's first worker; null if that belongs to another launcher.</summary>
    public string? First { get; init; }

    /// <summary>Whether the first worker starts a new run, instead of joining one that may already have checkpoints.</summary>
    public bool StartsRun { get; init; }

    /// <summary>Whether unchanged Python programs wait until the first worker has joined or ended.</summary>
    public bool Staggers { get; init; }

    /// <summary>The folder with the <see cref="PythonHooks"/>; null if they are off.</summary>
    public string? Hooks { get; private set; }

    /// <summary>The time that workers have to end before they are killed.</summary>
    public TimeSpan Grace { get; init; } = DefaultGrace;

    /// <summary>Whether an upload to the relay may outlast the <see cref="Grace"/> while it makes progress.</summary>
    public bool WaitsForUpload { get; init; }

    /// <summary>The time for processes that a worker leaves behind. Unless the run is stopping, they only delay a restart.</summary>
    public TimeSpan CleanupGrace => StopSignal is null && Grace > MaxCleanupGrace ? MaxCleanupGrace : Grace;

    /// <summary>Whether a scheduler sends the signals to this process.</summary>
    public bool IsUnderScheduler { get; init; }

    /// <summary>The clock for the grace period, and for the wait for a disk that hangs.</summary>
    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>The restart count of each worker's first process: above 0 if an earlier run has started these workers.</summary>
    public int FirstRestartCount { get; init; }

    /// <summary>Receives the restart count of each process before it starts.</summary>
    public Action<int> OnStart { get; init; } = static _ => { };

    /// <summary>The delay before the first restart of a failed worker, which doubles each time; null for no restarts.</summary>
    public TimeSpan? RestartDelay { get; init; }

    /// <summary>Receives the name of each worker that has ended and will not be restarted.</summary>
    public Action<string> OnEnd { get; init; } = static _ => { };

    /// <summary>The signal that has asked the workers to end; null if none has.</summary>
    public int? StopSignal { get; private set; }

    public CancellationToken Stopping => _stopping.Token;

    public CancellationToken Killing => _killing.Token;

    public Guard? Guard { get; private set; }

    /// <summary>Completes when all workers have ended and all events are shown.</summary>
    public Task Ended => _ended.Task;

    /// <returns>The result of each worker, in the order of the workers.</returns>
    public async Task<IReadOnlyList<WorkerResult>> RunAsync()
    {
        // On Windows, the two reads of a worker's output block a thread of the pool each. The pool does not grow while some
        // workers print, and another one would stop training when its pipe is full.
        if (OperatingSystem.IsWindows())
        {
            ThreadPool.GetMinThreads(out int threads, out int ports);
            ThreadPool.SetMinThreads(threads + (2 * _workers.Length), ports);
        }

        Guard = Guard.Start(Grace);
        Hooks = Reports is null ? null : PythonHooks.TryWrite(Reports);
        if (Staggers && First is not null)
        {
            foreach (WorkerProcess worker in _workers) Reports?.Mark(worker.Name, WorkerMark.Preparing);
        }

        WorkerResult[] results = await Task.WhenAll(_workers.Select(worker => worker.RunAsync()));

        // A daemon or a build server has left the session of its worker, but still has the variable of this run.
        await new MarkedTree(RunId).EndAsync(CleanupGrace, Killing);
        Guard?.Dismiss();
        Raise(new GroupFinished(results, Reports?.ReadSummaries() ?? []));

        // If the run ends by itself, wait until its output is read, for example by 'less'. If it was stopped, not for long.
        Task shown = _events.CompleteAsync();
        await Task.WhenAny(shown, Task.Delay(Timeout.InfiniteTimeSpan, Stopping));
        await Task.WhenAny(shown, Task.Delay(ConsoleTimeout));
        _ended.SetResult();
        return results;
    }

    /// <summary>Asks all workers to end, and kills them after <see cref="Grace"/>.</summary>
    /// <param name="signal">SIGINT or SIGTERM.</param>
    public void Stop(int signal = Libc.SigTerm)
    {
        if (StopSignal is not null) return;
        StopSignal = signal;
        int running = Running().Length;
        string wait = running == 0 ? "" : $" Waiting up to {Grace.TotalSeconds:0.#} s (--grace) for {Screen.Plural(running, "worker")} to "
            + $"exit. Press Ctrl-C to kill {(running == 1 ? "it" : "them")} now.";
        Raise(new Notice("stopping", $"The run is stopping.{wait}"));
        _stopping.Cancel();
        foreach (WorkerProcess worker in _workers) worker.Signal(signal);
        long start = Time.GetTimestamp();
        var upload = new UploadWatch(WaitsForUpload ? Reports : null, Time);
        _deadline = Time.CreateTimer(KillUnlessUploading, state: null, Grace, ReminderInterval);
        _reminder = Time.CreateTimer(RemindUnlessUploading, state: null, ReminderInterval, ReminderInterval);

        void KillUnlessUploading(object? state)
        {
            if (upload.Poll() is null) Kill();
        }

        // The worker shows the progress of its upload itself.
        void RemindUnlessUploading(object? state)
        {
            if (upload.Poll() is null) Remind(Grace - Time.GetElapsedTime(start));
        }
    }

    /// <summary>Kills all workers and everything that they have started.</summary>
    public void Kill() => _killing.Cancel();

    /// <summary>Queues one event, or several of the same kind, for the console. Any thread may call this.</summary>
    public void Raise(params IReadOnlyList<LaunchEvent> events)
    {
        // A console that is behind would only show outdated states of a bar.
        bool isProgress = events[0] is WorkerBars { Bars.Count: > 0 } or ProgressChanged;
        if (isProgress && _events.Unwritten >= MaxBehind) return;

        _events.Add(events, mayBeLeftOut: events[0] is WorkerOutput);
    }

    public void Dispose()
    {
        // The token sources own nothing, and a timer or a signal may still cancel them.
        _deadline?.Dispose();
        _reminder?.Dispose();
    }

    private string[] Running() => [.. _workers.Where(worker => worker.IsRunning).Select(worker => worker.Name)];

    private void Remind(TimeSpan left)
    {
        string running = string.Join(", ", Running());
        if (left > TimeSpan.Zero && running.Length > 0)
            Raise(new Notice("stillStopping", $"The run is still waiting for {running} to exit ({left.TotalSeconds:0} s left)."));
    }

    private void KillAll()
    {
        string[] running = Running();
        if (running.Length > 0) Raise(Notice.Error("killing", $"The run is killing {string.Join(", ", running)}."));
        _stopping.Cancel();
        foreach (WorkerProcess worker in _workers) worker.Kill();
    }
}
