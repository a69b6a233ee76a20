using Dpwa.Cli.Join;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Watch;

namespace Dpwa.Cli.Run.Workers;

/// <summary>An event of a run.</summary>
internal abstract record LaunchEvent
{
    /// <summary>The time of the event. It may be shown later.</summary>
    public DateTimeOffset Time { get; } = TimeProvider.System.GetUtcNow();
}

internal sealed record RunPlanned(RunPlan Plan) : LaunchEvent;

/// <summary>The join command for other machines. It is shown only on the user's console, never in a log.</summary>
internal sealed record RunInvites(Invitation Invitation) : LaunchEvent;

/// <summary>A progress message while the run waits for other machines.</summary>
internal sealed record RunWaits(string Text) : LaunchEvent;

/// <summary>Another machine has taken over a rank of this one, which was unreachable.</summary>
internal sealed record RankLost(string Worker) : LaunchEvent;

/// <summary>The run continues in the background.</summary>
internal sealed record RunDetached(RunDirectory Directory) : LaunchEvent;

/// <param name="Restarts">0 for the first start.</param>
internal sealed record WorkerStarted(string Worker, int ProcessId, CpuSet? Cpus, int Restarts) : LaunchEvent;

internal sealed record WorkerHasNotJoined(string Worker, TimeSpan After) : LaunchEvent;

internal sealed record WorkerOutput(string Worker, string Text, bool IsError) : LaunchEvent;

/// <summary>The present state of a worker's progress bars on one of its two streams; none once they have ended.</summary>
internal sealed record WorkerBars(string Worker, IReadOnlyList<string> Bars, bool IsError) : LaunchEvent;

/// <summary>The progress of all workers together; null while none of them reports one.</summary>
internal sealed record RunProgressed(RunProgress? Progress) : LaunchEvent;

/// <summary>Lines of output are missing on the console, because it was too slow or failed.</summary>
internal sealed record OutputMissing(int Lines, string Why) : LaunchEvent;

/// <summary>Lines are missing from the log of a worker. Their number is not known while the worker runs.</summary>
internal sealed record LogIncomplete(string Worker, string LogFile, int? Lines, string Why) : LaunchEvent;

/// <param name="ExitCode">The exit code; 128 + n if signal n ended the process.</param>
internal sealed record WorkerExited(string Worker, int ExitCode, WorkerOutcome Outcome) : LaunchEvent;

/// <summary>A worker has ended, but processes that it started still run. They are stopped too.</summary>
internal sealed record WorkerLeftProcesses(string Worker, int Processes) : LaunchEvent;

internal sealed record WorkerRestarting(string Worker, TimeSpan Delay, int Restarts) : LaunchEvent;

internal sealed record GroupStopping(int Running, TimeSpan Grace) : LaunchEvent;

/// <summary>A periodic reminder that workers have not exited yet, with the time until they are killed.</summary>
internal sealed record GroupStillStopping(IReadOnlyList<string> Workers, TimeSpan Left) : LaunchEvent;

internal sealed record GroupKilling(IReadOnlyList<string> Workers) : LaunchEvent;

/// <summary>All workers have ended. This is the last event.</summary>
/// <param name="Summaries">The summaries of the runs that the workers have ended, oldest first.</param>
internal sealed record GroupFinished(IReadOnlyList<WorkerResult> Results, IReadOnlyList<string> Summaries) : LaunchEvent;

internal enum WorkerOutcome
{
    Succeeded,
    // By itself, or by a signal from elsewhere.
    Failed,
    // After it was asked to end.
    Stopped,
    // Because it did not end in time.
    Killed,
    // It has exited with 0, but trained alone or not at all.
    NeverJoined,
}

/// <summary>The end of a worker's last process, and the time since its first one started.</summary>
internal sealed record WorkerResult(string Name, WorkerOutcome Outcome, int ExitCode, int Restarts, TimeSpan Elapsed, string? LogFile)
{
    public bool IsSuccess => Outcome is WorkerOutcome.Succeeded;

    /// <summary>Whether the worker has had the final model of a run that needs no more training.</summary>
    public bool HasCompletedRun { get; init; }
}
