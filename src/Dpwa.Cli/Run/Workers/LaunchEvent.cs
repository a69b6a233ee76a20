using Dpwa.Cli.Join;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Watch;
using Dpwa.Ranks;
using Microsoft.Extensions.Logging;

namespace Dpwa.Cli.Run.Workers;

/// <summary>An event of a run.</summary>
internal abstract record LaunchEvent
{
    /// <summary>The time of the event. It may be shown later.</summary>
    public DateTimeOffset Time { get; init; } = TimeProvider.System.GetUtcNow();
}

internal sealed record LaunchPlanned(LaunchPlan Plan) : LaunchEvent;

/// <summary>The join command for other machines. It is shown only on the user's console, never in a log.</summary>
internal sealed record InvitationReady(Invitation Invitation) : LaunchEvent;

/// <summary>A message of the launcher for the user.</summary>
/// <param name="Name">The name of the event in JSON.</param>
internal sealed record Notice(string Name, string Text, LogLevel Level = LogLevel.Information) : LaunchEvent
{
    /// <summary>Returns a progress message for the time in which the run waits for other machines.</summary>
    public static Notice Waiting(string text) => new("waiting", text);

    public static Notice Warning(string name, string text) => new(name, text, LogLevel.Warning);

    public static Notice Error(string name, string text) => new(name, text, LogLevel.Error);
}

/// <summary>The run continues in the background.</summary>
internal sealed record LaunchDetached(LogDirectory Directory) : LaunchEvent;

/// <param name="Restarts">0 for the first start.</param>
internal sealed record WorkerStarted(string Worker, int ProcessId, CpuSet? Cpus, int Restarts) : LaunchEvent;

internal sealed record WorkerOutput(string Worker, string Text, bool IsError) : LaunchEvent;

/// <summary>The present state of a worker's progress bars on one of its two streams; none once they have ended.</summary>
internal sealed record WorkerBars(string Worker, IReadOnlyList<string> Bars, bool IsError) : LaunchEvent;

/// <summary>The progress of all workers together; null while none of them reports one.</summary>
internal sealed record ProgressChanged(ClusterProgress? Progress) : LaunchEvent
{
    /// <summary>Whether a worker of this machine has taken a step, with or without a plan.</summary>
    public bool HasStepped { get; init; }
}

/// <param name="ExitCode">The exit code; 128 + n if signal n ended the process.</param>
internal sealed record WorkerExited(string Worker, int ExitCode, WorkerOutcome Outcome) : LaunchEvent;

/// <summary>All workers have ended. This is the last event.</summary>
/// <param name="Summaries">The summaries of the workers' runs, oldest first, as <see cref="Hosting.WorkerReports"/> stores them.</param>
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
    // A second program of its command wanted to train, and was refused. The exit code may still be 0.
    RanTwoPrograms,
    // It has exited with 0, but its program was rejected by the run.
    Rejected,
}

/// <summary>The end of a worker's last process, and the time since its first one started.</summary>
internal sealed record WorkerResult(string Name, WorkerOutcome Outcome, int ExitCode, int Restarts, TimeSpan Elapsed, string? LogFile)
{
    public bool IsSuccess => Outcome is WorkerOutcome.Succeeded;

    public ProgramLanguage Language { get; init; } = ProgramLanguage.Unknown;

    /// <summary>The report for the relays if the worker's last run is suspended, or has ended and is saved; otherwise, null.</summary>
    public RankAction? EndProtocol { get; init; }

    /// <inheritdoc cref="Hosting.WorkerMark.Unfinished"/>
    public bool IsRunUnfinished { get; init; }

    /// <summary>Whether the program has failed after it had the final model to save.</summary>
    public bool HasFailedAsSaver { get; init; }

    /// <summary>Whether a save of that model was confirmed.</summary>
    public bool IsModelSaved { get; init; }

    /// <inheritdoc cref="WorkerGroup.HasToken"/>
    public bool HasToken { get; init; }
}
