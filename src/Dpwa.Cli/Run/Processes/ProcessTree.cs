using System.ComponentModel;
using System.Diagnostics;
using Dpwa.Cli.Run.Workers;

namespace Dpwa.Cli.Run.Processes;

/// <summary>A process and everything that it has started.</summary>
/// <remarks>
/// A worker's children may outlive it and keep its port or GPUs. This class has the common procedure for ending them: send
/// SIGTERM, poll during the grace period, and then kill. Subclasses differ in how they find the processes. Cancelling the
/// token <c>killing</c> cuts the wait short.
/// </remarks>
internal abstract class ProcessTree
{
    /// <summary>How often a wait checks whether the processes have ended.</summary>
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(20);

    /// <summary>How often SIGTERM is sent to processes that have not received it yet.</summary>
    private static readonly TimeSpan SignalInterval = TimeSpan.FromMilliseconds(500);

    // A process in uninterruptible sleep cannot be killed, so do not wait for it any longer.
    private static readonly TimeSpan KillTimeout = TimeSpan.FromSeconds(2);

    public abstract void Signal(int signal);

    public abstract void Kill();

    /// <summary>Returns the number of running processes. On some systems, 1 means one or more.</summary>
    public abstract int CountAlive();

    /// <summary>Waits until all processes have ended, and returns false if they have not in time.</summary>
    public Task<bool> IsGoneWithinAsync(TimeSpan limit, CancellationToken killing) => WaitAsync(() => CountAlive() == 0, limit, killing);

    /// <summary>Asks <paramref name="isOver"/> until it is true, and returns false if that takes too long.</summary>
    public static async Task<bool> WaitAsync(Func<bool> isOver, TimeSpan limit, CancellationToken killing = default)
    {
        long began = Stopwatch.GetTimestamp();
        while (!isOver())
        {
            if (killing.IsCancellationRequested || Stopwatch.GetElapsedTime(began) >= limit) return false;
            await Task.Delay(PollInterval, CancellationToken.None);
        }

        return true;
    }

    /// <summary>Asks all processes to end, kills them if they do not, and returns whether they ended by themselves.</summary>
    public async Task<bool> EndAsync(TimeSpan grace, CancellationToken killing)
    {
        long began = Stopwatch.GetTimestamp();
        while (!killing.IsCancellationRequested && Stopwatch.GetElapsedTime(began) < grace)
        {
            // Each process that ends may leave others behind, which have not been asked yet.
            Signal(Libc.SigTerm);
            if (await IsGoneWithinAsync(SignalInterval < grace ? SignalInterval : grace, killing)) return true;
        }

        if (CountAlive() == 0) return true;
        Kill();
        await IsGoneWithinAsync(KillTimeout, CancellationToken.None);
        return false;
    }
}

/// <summary>
/// The processes of a session that <see cref="Programs.InSession"/> has started for a worker. On Linux, that includes the ranks of a
/// torchrun in it, which have sessions of their own, and would keep the worker's port and GPUs if torchrun were killed.
/// </summary>
internal sealed class SessionTree(int leader, string runId, string worker) : ProcessTree
{
    // Some programs treat a second signal as a request to exit without saving, so each process gets only one.
    private readonly HashSet<int> _asked = [];

    // 0 if the leader has already exited, so that no process is ruled out by its age.
    private readonly long _startTicks = ProcessTable.Find(leader)?.StartTicks ?? 0;

    public override void Signal(int signal)
    {
        // torchrun would pass a signal on to the data loaders too, and kill its ranks after 30 seconds, whatever the grace period is.
        // So the ranks get the signal instead, and torchrun ends with them.
        ProcessEntry[] alive = [.. Alive()];
        var parents = alive.Where(process => !IsInSession(process)).Select(rank => rank.Parent).ToHashSet();
        ProcessEntry[] others = [.. alive.Where(process => !parents.Contains(process.Id) || BelongsToRank(process))];
        if (signal == Libc.SigTerm && ProcessTable.IsSupported)
        {
            AskPrograms(others);
            return;
        }

        bool hasTorchrun = others.Length < alive.Length;
        if (hasTorchrun)
        {
            foreach (ProcessEntry process in others) _ = Libc.Kill(process.Id, signal);
            return;
        }

        if (signal == Libc.SigTerm)
        {
            bool isFirstRequest = _asked.Add(leader);
            if (!isFirstRequest) return;
        }

        SignalAll(signal);
    }

    public override void Kill() => SignalAll(Libc.SigKill);

    public override int CountAlive()
    {
        if (ProcessTable.IsSupported) return Alive().Count();

        // A negative id means the process group, and signal 0 only tests whether it exists.
        return Libc.Kill(-leader, 0) == 0 ? 1 : 0;
    }

    /// <summary>
    /// Asks each program to end, but not the processes that it has started itself: a PyTorch program fails, and saves
    /// nothing, if the processes that load its data end before it does. Shells do not pass the signal on, so their
    /// commands get it too.
    /// </summary>
    private void AskPrograms(ProcessEntry[] alive)
    {
        var programs = alive.Select(process => process.Id).Where(id => !ProcessTable.IsShell(id)).ToHashSet();
        foreach (ProcessEntry process in alive.Where(process => !programs.Contains(process.Parent)))
        {
            if (_asked.Add(process.Id)) _ = Libc.Kill(process.Id, Libc.SigTerm);
        }
    }

    private void SignalAll(int signal)
    {
        // Until it has called setsid, the leader has no process group of its own.
        if (Libc.Kill(-leader, signal) != 0) _ = Libc.Kill(leader, signal);

        // A shell with job control creates a process group for each job in the session.
        foreach (ProcessEntry process in Alive().Where(process => Libc.GetPgid(process.Id) != leader)) _ = Libc.Kill(process.Id, signal);
    }

    private IEnumerable<ProcessEntry> Alive() => ProcessTable.Alive().Where(process => IsInSession(process) || BelongsToRank(process));

    private bool IsInSession(ProcessEntry process) => process.Session == leader || process.Id == leader;

    private bool BelongsToRank(ProcessEntry process)
    {
        // Reading environments in every poll is slow, and a rank cannot be older than its worker. The worker's command does not rule
        // out ranks, because a script may start torchrun.
        if (process.StartTicks < _startTicks) return false;

        string[] variables = ProcessTable.Variables(process.Id);
        return variables.Contains($"{WorkerGroup.RunIdVariable}={runId}", StringComparer.Ordinal)
            && variables.Contains($"{WorkerInfo.NameVariable}={worker}", StringComparer.Ordinal)
            && variables.Any(pair => pair.StartsWith($"{Torchrun.RunVariable}=", StringComparison.Ordinal));
    }
}

/// <summary>
/// All processes with the environment variable of a run, even if they have left their session or their launcher has ended.
/// On systems other than Linux, there are none.
/// </summary>
internal sealed class MarkedTree(string runId) : ProcessTree
{
    private readonly HashSet<int> _asked = [];

    public override void Signal(int signal)
    {
        foreach (int id in Alive())
        {
            bool isFirstRequest = _asked.Add(id);
            if (isFirstRequest) _ = Libc.Kill(id, signal);
        }
    }

    public override void Kill()
    {
        foreach (int id in Alive()) _ = Libc.Kill(id, Libc.SigKill);
    }

    public override int CountAlive() => Alive().Count();

    private IEnumerable<int> Alive() =>
        ProcessTable.AliveWithVariable($"{WorkerGroup.RunIdVariable}={runId}").Where(id => id != Environment.ProcessId);
}

/// <summary>
/// A process and its descendants on systems without sessions, such as Windows. A <see cref="StopEvent"/> asks the process to
/// end.
/// </summary>
internal sealed class ChildTree(Process process, string stopEvent) : ProcessTree
{
    public override void Signal(int signal)
    {
        if (!OperatingSystem.IsWindows())
        {
            _ = Libc.Kill(process.Id, signal);
            return;
        }

        // Ctrl-C in a console has already reached all its processes.
        if (signal == Libc.SigInt) return;

        // A process that does not listen for the event ends at once, as with SIGTERM.
        bool isHeard = StopEvent.Send(stopEvent);
        if (!isHeard) Kill();
    }

    public override void Kill()
    {
        try
        {
            process.Kill(entireProcessTree: true);
        }
        catch (Exception e) when (e is InvalidOperationException or Win32Exception or AggregateException)
        {
            // The process or one of its children has already ended.
        }
    }

    public override int CountAlive() => process.HasExited ? 0 : 1;
}
