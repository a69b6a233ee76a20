using System.ComponentModel;
using System.Diagnostics;
using System.Text;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Machine;
using Dpwa.Cli.Run.Processes;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Monitoring;
using Dpwa.Ranks;
using Dpwa.Storage;

namespace Dpwa.Cli.Run.Workers;

/// <summary>A worker to start.</summary>
/// <param name="Command">The full path of the program, and its arguments.</param>
/// <param name="Environment">Variables to add to those of this process.</param>
/// <param name="Cpus">The CPUs to pin the worker to; null for all.</param>
internal sealed record WorkerSpec(
    string Name, IReadOnlyList<string> Command, Dictionary<string, string?> Environment, CpuSet? Cpus = null, string? LogFile = null)
{
    public int Rank { get; init; }

    /// <summary>Whether the run has other workers, so that a program that trains without joining it would be a mistake.</summary>
    public bool HasPeers { get; init; }

    /// <summary>Whether the worker continues a run, whose earlier output must stay in the log.</summary>
    public bool AppendsToLog { get; init; }
}

/// <summary>One worker of a group: its process and leftover child processes, its log, and its restarts.</summary>
/// <remarks>
/// <see cref="RunAsync"/> starts the program, forwards its output, ends the children that it leaves behind, and decides
/// whether to restart it. The exit code does not tell whether the program has joined or finished the run, so the program
/// reports that with marks, which are files in <see cref="WorkerGroup.Reports"/>. The group calls <see cref="Signal"/> and
/// <see cref="Kill"/> from other threads, and a lock protects the reference to the running processes.
/// </remarks>
internal sealed class WorkerProcess
{
    /// <summary>The exit code with which shells report a missing program.</summary>
    private const int ProgramNotFound = 127;

    private const string HashSeedVariable = "PYTHONHASHSEED";

    /// <summary>The limit of the delay before a restart, which doubles with each failure in a row.</summary>
    private static readonly TimeSpan MaxRestartDelay = TimeSpan.FromSeconds(30);

    // After this time, a restarted worker has recovered, and the delays start again.
    private static readonly TimeSpan RecoveryTime = TimeSpan.FromMinutes(1);

    // Child processes often end shortly after their parent.
    private static readonly TimeSpan ChildExitTimeout = TimeSpan.FromMilliseconds(500);

    /// <summary>How long a worker's output is still read after it has exited.</summary>
    private static readonly TimeSpan OutputTimeout = TimeSpan.FromSeconds(2);

    /// <summary>The time that the log file gets for its last lines.</summary>
    private static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(5);

    // Programs whose output is no terminal keep their lines until they have some thousand characters, and lose them when
    // they are killed. Python and Fortran read a variable; for C and C++ there is a command.
    private static readonly string[] UnbufferedVariables = ["PYTHONUNBUFFERED", "GFORTRAN_UNBUFFERED_PRECONNECTED"];
    private static readonly string[] LineBuffered =
        OperatingSystem.IsLinux() && Programs.Find("stdbuf") is { } stdbuf ? [stdbuf, "-oL"] : [];

    private readonly WorkerSpec _spec;
    private readonly WorkerGroup _group;
    private readonly LineQueue<string>? _log;
    private readonly Lock _gate = new();
    private ProcessTree? _running;
    private bool _isAskedToEnd;
    private int _hasWarned;

    public WorkerProcess(WorkerSpec spec, WorkerGroup group)
    {
        _spec = spec;
        _group = group;
        if (spec.LogFile is null) return;
        var file = new LogFile(spec.LogFile, spec.AppendsToLog);
        _log = new(
            file.WriteLines,
            (lines, why) => $"\n[dpwa] This log is missing {Screen.Plural(lines, "line")} here: {why}.");
    }

    public string Name => _spec.Name;

    public bool IsRunning
    {
        get
        {
            lock (_gate) return _running is not null;
        }
    }

    private bool HasYetToJoin => _spec.HasPeers && _group is { RequiresJoin: true, Reports: not null } && !Has(WorkerMark.Joined);

    /// <summary>Runs until the worker has ended and will not be restarted.</summary>
    public async Task<WorkerResult> RunAsync()
    {
        long began = Stopwatch.GetTimestamp();
        int restarts = 0;
        int restartsInRow = 0;
        while (true)
        {
            long started = Stopwatch.GetTimestamp();
            (WorkerOutcome outcome, int exitCode) = await RunOnceAsync(restarts);
            _group.Reports?.Unmark(Name, WorkerMark.Preparing);
            if (Stopwatch.GetElapsedTime(started) >= RecoveryTime) restartsInRow = 0;

            RankAction? end = EndOfRun();
            bool isRestarting = await WaitForRestartAsync(outcome, end, restartsInRow, restarts + 1);
            if (isRestarting)
            {
                restarts++;
                restartsInRow++;
                continue;
            }

            _group.OnEnd(Name);
            await CloseLogAsync();
            bool hasExitedWell = outcome is WorkerOutcome.Succeeded or WorkerOutcome.Rejected;
            return new WorkerResult(Name, outcome, exitCode, restarts, Stopwatch.GetElapsedTime(began), _spec.LogFile)
            {
                Language = ProgramLanguage.Of(_spec.Command),
                EndProtocol = hasExitedWell && (Has(WorkerMark.Saves) || end is RankAction.Suspend) ? end : null,
                IsRunUnfinished = Has(WorkerMark.Unfinished),
                HasFailedAsSaver = outcome is WorkerOutcome.Failed && Has(WorkerMark.Saves),
                IsModelSaved = _group.Reports?.IsModelSaved(Name) is true,
                HasToken = _group.HasToken,
            };
        }
    }

    public void Signal(int signal)
    {
        lock (_gate)
        {
            // A second signal would interrupt a program that saves its model.
            if (_running is null || _isAskedToEnd) return;
            _isAskedToEnd = true;
            _running.Signal(signal);
        }
    }

    public void Kill()
    {
        lock (_gate) _running?.Kill();
    }

    /// <summary>Starts the process, and waits until it has ended with everything that it has started.</summary>
    private async Task<(WorkerOutcome Outcome, int ExitCode)> RunOnceAsync(int restarts)
    {
        if (_group.Stopping.IsCancellationRequested) return (WorkerOutcome.Stopped, 0);
        Process process;
        ProcessTree tree;
        try
        {
            (process, tree) = Start(_group.FirstRestartCount + restarts);
        }
        catch (Exception e) when (e is Win32Exception or InvalidOperationException or IOException)
        {
            ForwardOutput([$"Cannot start worker '{Name}': {e.Message}"], isError: true);
            return (WorkerOutcome.Failed, ProgramNotFound);
        }

        using Process _ = process;
        using var reading = new CancellationTokenSource();
        _group.Raise(new WorkerStarted(Name, process.Id, _spec.Cpus, restarts));
        var output = Task.WhenAll(ReadAsync(process.StandardOutput, isError: false), ReadAsync(process.StandardError, isError: true));
        await process.WaitForExitAsync(CancellationToken.None);

        bool areAllGone = await tree.IsGoneWithinAsync(ChildExitTimeout, _group.Killing);
        int left = areAllGone ? 0 : tree.CountAlive();
        if (left == 0) await FinishReadingAsync();
        WorkerOutcome outcome = OutcomeOf(process.ExitCode);
        _group.Raise(new WorkerExited(Name, process.ExitCode, outcome));
        if (left > 0)
        {
            string processes = left == 1 ? "1 process" : $"{left} processes";
            _group.Raise(Notice.Warning("leftProcesses", $"{Name} left {processes} running, which will be stopped."));
            bool haveEndedInTime = await tree.EndAsync(_group.CleanupGrace, _group.Killing);
            if (outcome is WorkerOutcome.Stopped && !haveEndedInTime) outcome = WorkerOutcome.Killed;
            await FinishReadingAsync();
        }

        // The system may reuse the process id from here on.
        lock (_gate) _running = null;
        _group.Guard?.Ended(process.Id);
        return (outcome, process.ExitCode);

        Task ReadAsync(StreamReader stream, bool isError) => OutputReader.ReadAsync(
            stream, lines => ForwardOutput(lines, isError), bars => _group.Raise(new WorkerBars(Name, bars, isError)), reading.Token);

        Task FinishReadingAsync()
        {
            // A process that has left the session may keep the output open forever.
            reading.CancelAfter(OutputTimeout);
            return output;
        }
    }

    private (Process Process, ProcessTree Tree) Start(int restartCount)
    {
        _group.OnStart(restartCount);
        _group.Reports?.Unmark(Name, WorkerMark.HasProgram);
        ProcessStartInfo start = Programs.InSession([.. LineBuffered, .. _spec.Command]);
        start.StandardOutputEncoding = Encoding.UTF8;
        start.StandardErrorEncoding = Encoding.UTF8;
        SetRunVariables(start.Environment, restartCount);
        SetStartOrderVariables(start.Environment, restartCount);
        SetLanguageVariables(start.Environment);
        string stopEvent = $"dpwa-{Guid.NewGuid():N}";
        if (OperatingSystem.IsWindows())
        {
            start.Environment[StopEvent.Variable] = stopEvent;
            // Python uses an old code page there if its output is no terminal.
            start.Environment.TryAdd("PYTHONIOENCODING", "utf-8");
        }

        foreach ((string name, string? value) in _spec.Environment) start.Environment[name] = value;
        Process process = Affinity.Start(start, _spec.Cpus);
        _group.Guard?.Started(process.Id);
        // Workers that read standard input find it empty.
        process.StandardInput.Close();
        ProcessTree tree = Programs.HasSessions ? new SessionTree(process.Id, _group.RunId, Name) : new ChildTree(process, stopEvent);
        lock (_gate)
        {
            // The group may have been asked to end in the meantime.
            _running = tree;
            if (_group.Killing.IsCancellationRequested) tree.Kill();
            else if (_group.StopSignal is { } signal) Signal(signal);
        }

        return (process, tree);
    }

    /// <summary>Tells the program which launch it belongs to, and where it reports to the launcher.</summary>
    private void SetRunVariables(IDictionary<string, string?> variables, int restartCount)
    {
        variables[WorkerGroup.RunIdVariable] = _group.RunId;
        variables[WorkerGroup.RestartCountVariable] = $"{restartCount}";
        variables[LaunchRecord.Variable] = _group.Record;
        variables[WorkerReports.Variable] = _group.Reports?.Folder;
        variables[WorkerReports.KeptRunVariable] = _group.KeptRun;
        variables[StandardError.LogsVariable] = _group.Logs;
        variables[RestartMemory.Variable] = _group.Memories?.PathOf(StateStore.Hash(Name));
        variables[WorkerReports.StartVariable] = $"{DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()}";
    }

    /// <summary>Tells the program whether it is the first on this machine. The others get the mark that shows it is preparing.</summary>
    private void SetStartOrderVariables(IDictionary<string, string?> variables, int restartCount)
    {
        bool isFirst = Name == _group.First && !Has(WorkerMark.Joined);
        if (isFirst)
        {
            variables["DPWA_FIRST_ON_MACHINE"] = "1";
            variables[WorkerReports.StartsRunVariable] = _group.StartsRun && restartCount == 0 ? "1" : "0";
            variables["DPWA_HOLD"] = null;
        }
        else
        {
            variables["DPWA_FIRST_ON_MACHINE"] = "0";
            variables[WorkerReports.StartsRunVariable] = "0";
            variables["DPWA_HOLD"] = _group.First is null ? null : _group.Reports?.PathOf(_group.First, WorkerMark.Preparing);
        }
    }

    private void SetLanguageVariables(IDictionary<string, string?> variables)
    {
        if (_spec.HasPeers && _group.Hooks is { } hooks) PythonHooks.AddTo(variables, hooks);
        foreach (string variable in UnbufferedVariables) variables.TryAdd(variable, "1");

        // Without a fixed seed, each Python process orders a set of strings differently, and so the labels that a script numbers from one.
        // The seed is a constant, so that it also holds for a new run that resumes from a checkpoint. Python ignores an empty one.
        if (string.IsNullOrEmpty(Environment.GetEnvironmentVariable(HashSeedVariable))) variables[HashSeedVariable] = "0";
    }

    /// <summary>Returns how the worker's run has ended, as the worker has reported it; null if it has not.</summary>
    private RankAction? EndOfRun()
    {
        if (!Has(WorkerMark.Ended)) return null;
        if (Has(WorkerMark.Unfinished)) return RankAction.Suspend;
        return _group.Reports!.WasStopped(Name) ? RankAction.Stop : RankAction.Complete;
    }

    private string? WhyRestartIsUseless(RankAction? end)
    {
        // After the end of its run, a restarted worker would train it again, or repeat the same error forever.
        if (end is not null) return "its run has ended";
        if (Has(WorkerMark.CannotJoin) || Has(WorkerMark.CutOff)) return "it cannot join the run";
        return null;
    }

    /// <summary>Returns false if the worker should not be restarted.</summary>
    private async Task<bool> WaitForRestartAsync(WorkerOutcome outcome, RankAction? end, int inRow, int restart)
    {
        if (outcome is not WorkerOutcome.Failed) return false;
        if (_group.RestartDelay is not { } first || _group.Stopping.IsCancellationRequested) return false;
        if (WhyRestartIsUseless(end) is { } obstacle)
        {
            _group.Raise(Notice.Warning("notRestarting", $"{Name} will not restart, because {obstacle}."));
            return false;
        }

        var delay = TimeSpan.FromSeconds(Math.Min(MaxRestartDelay.TotalSeconds, first.TotalSeconds * Math.Pow(2, inRow)));
        _group.Raise(Notice.Warning("restarting", $"{Name} will restart in {Words.Duration(delay)} (restart {restart})."));
        await Task.Delay(delay, _group.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return !_group.Stopping.IsCancellationRequested;
    }

    private WorkerOutcome OutcomeOf(int exitCode)
    {
        if (_group.Killing.IsCancellationRequested && exitCode == ExitCode.BySignal(Libc.SigKill)) return WorkerOutcome.Killed;
        if (_group.StopSignal is { } signal && (exitCode == 0 || exitCode == ExitCode.BySignal(signal))) return WorkerOutcome.Stopped;
        if (Has(WorkerMark.RanTwoPrograms)) return WorkerOutcome.RanTwoPrograms;
        if (exitCode != 0) return WorkerOutcome.Failed;
        if (Has(WorkerMark.CannotJoin)) return WorkerOutcome.Rejected;
        return HasYetToJoin ? WorkerOutcome.NeverJoined : WorkerOutcome.Succeeded;
    }

    private bool Has(WorkerMark mark) => _group.Reports?.HasMark(Name, mark) ?? false;

    private void ForwardOutput(IReadOnlyList<string> lines, bool isError)
    {
        _group.Raise([.. lines.Select(line => new WorkerOutput(Name, line, isError))]);
        _log?.Add(lines);
        if (_log is not { Trouble: { } why }) return;
        bool hasWarned = Interlocked.Exchange(ref _hasWarned, 1) == 1;
        if (hasWarned) return;
        _group.Raise(Notice.Error(
            "logIncomplete", $"{Name} is still training, but its output cannot be written to {_spec.LogFile}: {why}."));
    }

    private async Task CloseLogAsync()
    {
        if (_log is null) return;
        // A disk that hangs must not delay the end of the run. Its thread ends with this process.
        await Task.WhenAny(_log.CompleteAsync(), Task.Delay(DiskTimeout, _group.Time));
        if (_log.Unwritten == 0) return;
        _group.Raise(Notice.Error("logIncomplete", $"{_spec.LogFile} is missing {Screen.Plural(_log.Unwritten, "line")} of {Name}'s "
            + $"output: {_log.Trouble ?? "the disk is not responding"}."));
    }
}
