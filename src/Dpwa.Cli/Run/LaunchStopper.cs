using System.Runtime.InteropServices;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;

namespace Dpwa.Cli.Run;

internal enum StopOutcome
{
    NotRunning,
    Stopped,
    Forced,
    // The supervisor had been killed, and its remaining processes were stopped.
    CleanedUp,
}

/// <summary>Carries out <c>dpwa stop</c>: finds the supervisor of a run by its <see cref="LaunchRecord"/>, and signals it.</summary>
/// <remarks>
/// The supervisor is the process of <c>dpwa run</c>. Stopping escalates in three steps: SIGTERM asks the workers to exit,
/// SIGQUIT makes the supervisor kill them, and finally this process kills what is left. If the supervisor is already dead,
/// its workers are found by the run's id in their environment.
/// </remarks>
internal static class LaunchStopper
{
    // The supervisor needs a little longer than its workers.
    private static readonly TimeSpan SupervisorMargin = TimeSpan.FromSeconds(5);

    /// <summary>Asks the run in a log directory and those that have joined it to end, and kills them if they do not.</summary>
    /// <param name="grace">The grace period for the workers; null for the one that the run was started with.</param>
    /// <param name="say">Receives a message for the user before the wait.</param>
    /// <exception cref="LaunchException">The run belongs to another user or another machine.</exception>
    public static async Task<(StopOutcome Outcome, int? ProcessId)> StopAsync(string directory, TimeSpan? grace, Action<string>? say = null)
    {
        directory = LogDirectory.Find(directory);
        (StopOutcome Outcome, int? ProcessId)[] all = await Task.WhenAll(
            LogDirectory.Joined(directory).Prepend(directory).Select(each => StopOneAsync(each, grace, say)));
        return all.FirstOrDefault(stopped => stopped.Outcome is not StopOutcome.NotRunning, all[0]);
    }

    private static async Task<(StopOutcome Outcome, int? ProcessId)> StopOneAsync(string directory, TimeSpan? grace, Action<string>? say)
    {
        if (LaunchRecord.Find(directory) is not { } run) return (StopOutcome.NotRunning, null);
        if (run.IsElsewhere) throw new LaunchException($"The run that uses {directory} is on {run.Machine}. Run 'dpwa stop' there.");
        var runGrace = TimeSpan.FromSeconds(run.GraceSeconds);
        var processes = new MarkedTree(run.RunId);
        if (!run.IsOver && grace > runGrace)
        {
            throw new LaunchException($"--grace cannot exceed the run's grace period of {runGrace.TotalSeconds:0.#} s. "
                + "For a longer one, pass --grace to 'dpwa run'.");
        }

        if (grace != TimeSpan.Zero && (!run.IsOver || processes.CountAlive() > 0))
        {
            say?.Invoke($"Waiting up to {(grace ?? runGrace).TotalSeconds:0.#} s for the workers to exit. "
                + "To kill them now, run 'dpwa stop --grace 0'.");
        }

        StopOutcome outcome = run.IsOver
            ? await CleanUpAsync(processes, grace ?? runGrace)
            : await StopSupervisorAsync(run, processes, grace, say);

        // A supervisor that was killed leaves its record.
        if (run.IsOver) run.Delete(directory);
        return (outcome, run.Supervisor.Id);
    }

    /// <summary>Ends the processes that a killed supervisor has left behind.</summary>
    private static async Task<StopOutcome> CleanUpAsync(MarkedTree processes, TimeSpan grace)
    {
        StopOutcome outcome = processes.CountAlive() > 0 ? StopOutcome.CleanedUp : StopOutcome.NotRunning;
        await processes.EndAsync(grace, CancellationToken.None);
        return outcome;
    }

    private static async Task<StopOutcome> StopSupervisorAsync(LaunchRecord run, MarkedTree processes, TimeSpan? grace, Action<string>? say)
    {
        bool hasStopped = grace is { } limit
            ? await SignalAndWaitAsync(run, PosixSignal.SIGTERM, limit)
            : await SignalAndFollowAsync(run, say);
        if (hasStopped) return StopOutcome.Stopped;

        // Ask the supervisor to kill its workers. If that fails too, kill everything.
        bool hasQuit = await SignalAndWaitAsync(run, PosixSignal.SIGQUIT, SupervisorMargin);
        if (!hasQuit) run.Supervisor.Kill(SupervisorMargin);
        processes.Kill();
        return StopOutcome.Forced;
    }

    /// <summary>Asks the supervisor to stop, and returns true if it ends within its grace period, or after an upload.</summary>
    private static async Task<bool> SignalAndFollowAsync(LaunchRecord run, Action<string>? say)
    {
        TimeProvider time = TimeProvider.System;
        long start = time.GetTimestamp();
        var upload = new UploadWatch(run.Reports, time);
        bool hasStopped = await SignalAndWaitAsync(run, PosixSignal.SIGTERM, SupervisorMargin);
        while (!hasStopped)
        {
            if (upload.Poll() is { } share) say?.Invoke($"A worker is uploading the model to the relay: {Math.Floor(100 * share)} %");
            else if (time.GetElapsedTime(start).TotalSeconds >= run.GraceSeconds + SupervisorMargin.TotalSeconds) return false;
            hasStopped = await ProcessTree.WaitAsync(() => !run.Supervisor.IsAlive, SupervisorMargin);
        }

        return true;
    }

    /// <summary>Sends a signal to the supervisor, and returns true if it ends in time.</summary>
    private static async Task<bool> SignalAndWaitAsync(LaunchRecord run, PosixSignal signal, TimeSpan limit)
    {
        // A second SIGTERM would kill workers that are saving.
        bool needsSignal = signal is not PosixSignal.SIGTERM || !run.IsStopping;
        if (needsSignal)
        {
            bool isSent = TrySignal(run, signal);
            if (!isSent) return false;
        }

        return await ProcessTree.WaitAsync(() => !run.Supervisor.IsAlive, limit);
    }

    private static bool TrySignal(LaunchRecord run, PosixSignal signal)
    {
        if (OperatingSystem.IsWindows()) return StopEvent.Send(StopSignals.EventName(run.RunId, signal));
        int result = Libc.Kill(run.Supervisor.Id, signal is PosixSignal.SIGQUIT ? Libc.SigQuit : Libc.SigTerm);
        if (result != 0 && run.Supervisor.IsAlive)
            throw new LaunchException($"Cannot stop the run (pid {run.Supervisor.Id}): it belongs to another user.");
        return true;
    }
}
