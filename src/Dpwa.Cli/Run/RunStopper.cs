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

internal static class RunStopper
{
    // The supervisor needs a little longer than its workers.
    private static readonly TimeSpan Margin = TimeSpan.FromSeconds(5);

    /// <summary>Asks the run in a log directory and those that have joined it to end, and kills them if they do not.</summary>
    /// <param name="grace">The grace period for the workers; null for the one that the run was started with.</param>
    /// <param name="say">Receives a message for the user before the wait.</param>
    /// <exception cref="LaunchException">The run belongs to another user or another machine.</exception>
    public static async Task<(StopOutcome Outcome, int? ProcessId)> StopAsync(string directory, TimeSpan? grace, Action<string>? say = null)
    {
        directory = RunDirectory.Find(directory);
        (StopOutcome Outcome, int? ProcessId)[] all = await Task.WhenAll(
            RunDirectory.Joined(directory).Prepend(directory).Select(each => StopOneAsync(each, grace, say)));
        return all.FirstOrDefault(stopped => stopped.Outcome is not StopOutcome.NotRunning, all[0]);
    }

    private static async Task<(StopOutcome Outcome, int? ProcessId)> StopOneAsync(string directory, TimeSpan? grace, Action<string>? say)
    {
        if (LaunchRecord.Find(directory) is not { } run) return (StopOutcome.NotRunning, null);
        if (run.IsElsewhere) throw new LaunchException($"The run that uses {directory} is on {run.Machine}. Run 'dpwa stop' there.");
        var most = TimeSpan.FromSeconds(run.GraceSeconds);
        var processes = new MarkedTree(run.RunId);
        StopOutcome outcome = StopOutcome.Stopped;
        if (!run.IsOver && grace > most)
        {
            throw new LaunchException($"--grace cannot exceed the run's grace period of {most.TotalSeconds:0.#} s. "
                + "For a longer one, pass --grace to 'dpwa run'.");
        }

        if (grace != TimeSpan.Zero && (!run.IsOver || processes.CountAlive() > 0))
        {
            say?.Invoke($"Waiting up to {(grace ?? most).TotalSeconds:0.#} s for the workers to save and exit. "
                + "To kill them now, run 'dpwa stop --grace 0'.");
        }

        if (!run.IsOver) run.MarkStopCommand();
        if (run.IsOver)
        {
            outcome = processes.CountAlive() > 0 ? StopOutcome.CleanedUp : StopOutcome.NotRunning;
            await processes.EndAsync(grace ?? most, CancellationToken.None);
        }
        else if (!await AskAsync(run, PosixSignal.SIGTERM, grace ?? most + Margin))
        {
            // Ask the supervisor to kill its workers. If that fails too, kill everything.
            outcome = StopOutcome.Forced;
            if (!await AskAsync(run, PosixSignal.SIGQUIT, Margin)) run.Supervisor.Kill(Margin);
            processes.Kill();
        }

        // A supervisor that was killed leaves its record.
        if (run.IsOver) run.Delete(directory);
        return (outcome, run.Supervisor.Id);
    }

    /// <summary>Sends a signal to the supervisor, and returns true if it ends in time.</summary>
    private static async Task<bool> AskAsync(LaunchRecord run, PosixSignal signal, TimeSpan limit)
    {
        // A second SIGTERM would kill workers that are saving.
        if (signal is PosixSignal.SIGTERM && run.IsStopping) return await ProcessTree.WaitAsync(() => !run.Supervisor.IsAlive, limit);
        if (OperatingSystem.IsWindows())
        {
            if (!StopEvent.Send(StopSignals.EventName(run.RunId, signal))) return false;
        }
        else if (Libc.Kill(run.Supervisor.Id, signal is PosixSignal.SIGQUIT ? Libc.SigQuit : Libc.SigTerm) != 0 && run.Supervisor.IsAlive)
        {
            throw new LaunchException($"Cannot stop the run (pid {run.Supervisor.Id}): it belongs to another user.");
        }

        return await ProcessTree.WaitAsync(() => !run.Supervisor.IsAlive, limit);
    }
}
