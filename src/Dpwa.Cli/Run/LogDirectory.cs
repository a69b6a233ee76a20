using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;
using Dpwa.Configuration.Launchers;
using Dpwa.Storage;

namespace Dpwa.Cli.Run;

/// <summary>
/// The log directory of a run, which also identifies the run: one at a time can use it. It contains only logs and copies. The
/// files that the run depends on are in the <see cref="StateStore"/>, because users delete, move and fill this directory.
/// </summary>
/// <remarks>
/// <c>dpwa run</c> calls <see cref="Claim"/>, which locks the state folder and the log directory and writes a
/// <see cref="LaunchRecord"/> to both. Disposing removes the record and releases the locks. Other commands use the static
/// methods to find an active run. Runs that would collide get subdirectories: one per scheduler task, per machine, or per
/// set of workers added with <c>--names</c>.
/// </remarks>
internal sealed class LogDirectory : IDisposable
{
    /// <summary>The default of <c>--logs</c>.</summary>
    private const string Root = "dpwa-logs";

    /// <summary>The prefix of the subdirectory of a launch that adds named workers to an active run.</summary>
    private const string JoinedPrefix = "joined-";

    /// <summary>The file name of a generated configuration.</summary>
    private const string ConfigName = "dpwa-run.yaml";

    // A disk that hangs must not delay the end of a run.
    private static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(5);

    /// <summary>The age at which the state of an earlier run is deleted.</summary>
    private static readonly TimeSpan StateLifetime = TimeSpan.FromDays(30);

    private readonly StateStore _logs;
    private StateStore? _state;
    private IDisposable? _stateLock;
    private IDisposable? _logsLock;

    private LogDirectory(string path, TimeSpan grace)
    {
        _logs = new(path);
        Record = new LaunchRecord(Guid.NewGuid().ToString("N"), ProcessIdentity.Own(), grace.TotalSeconds, Environment.MachineName)
        {
            Logs = Path.GetFullPath(path),
        };
    }

    public static string DefaultPath => OfTask(Root);

    public string Location => _logs.Folder;

    public LaunchRecord Record { get; private set; }

    /// <summary>A message for the user if another directory is used or this one is not writable; otherwise, null.</summary>
    public string? Note { get; private set; }

    /// <summary>The configuration of a running run whose workers these ones join; null if there is none.</summary>
    public string? JoinedConfig { get; private set; }

    public string SupervisorLog => Path.Combine(Location, "dpwa-run.log");

    /// <summary>The log with the launcher's own messages and the whole summary.</summary>
    public string LauncherLog => Path.Combine(Location, "launcher.log");

    /// <summary>The path of the configuration that this run writes if the user's has no list of workers.</summary>
    public string TemporaryConfig => Path.GetFullPath((_state ?? _logs).PathOf(ConfigName));

    /// <summary>The path of the copy of <see cref="TemporaryConfig"/> for users and other machines.</summary>
    public string ConfigCopy => Path.Combine(Location, ConfigName);

    /// <summary>
    /// Reserves the directory for this process. If a run on another machine uses it, returns a subdirectory. If the
    /// directory is not writable, for example because the disk is full, the run continues without logs.
    /// </summary>
    /// <param name="names">The workers that the user has named; empty for all. Named workers can join a run that uses the
    /// directory, for example because they have failed. They log to a subdirectory.</param>
    /// <exception cref="LaunchException">Another run on this machine uses the directory.</exception>
    public static LogDirectory Claim(string path, TimeSpan grace, params IReadOnlyList<string> names)
    {
        var directory = new LogDirectory(path, grace);
        if (directory.TryClaim()) return directory;
        directory.Unlock();

        // A run that has started at the same moment may not have written its record yet.
        LaunchRecord? other = null;
        SpinWait.SpinUntil(() => (other = LaunchRecord.Read(path)) is not null, TimeSpan.FromSeconds(2));
        if (other is { IsElsewhere: true })
        {
            LogDirectory own = Claim(MachineFolder(path), grace);
            own.Note ??= $"A run on {other.Machine} is using {path}, so this one logs to {own.Location}.";
            return own;
        }

        if (names.Count > 0 && ConfigInUse(path) is { } config)
        {
            LogDirectory own = Claim(Path.Combine(path, JoinedPrefix + FileName(string.Join('-', names))), grace);
            own.Note ??= $"These workers join the run in {path}, and log to {own.Location}.";
            own.JoinedConfig = config;
            return own;
        }

        string process = other is null ? "" : $" (pid {other.Supervisor.Id})";
        throw new LaunchException($"Another run{process} is using {path}. Stop it with 'dpwa stop{StopOption(path)}', "
            + "or choose another directory with --logs.");
    }

    /// <summary>
    /// Returns the directory of this process for the given <c>--logs</c>. Tasks of a scheduler often share a folder, so each
    /// task uses its own subdirectory.
    /// </summary>
    public static string OfTask(string path)
    {
        string task = SchedulerTask(Environment.GetEnvironmentVariable);
        return task.Length == 0 || Path.GetFileName(path) == task ? path : Path.Combine(path, task);
    }

    /// <summary>
    /// Returns the directory of this machine's run that was started with the log directory <paramref name="path"/>.
    /// </summary>
    public static string Find(string path)
    {
        string[] candidates = [MachineFolder(OfTask(path)), OfTask(path), MachineFolder(path), path];
        // A run whose supervisor was killed may have left a record in one of the other directories.
        return candidates.FirstOrDefault(folder => LaunchRecord.Read(folder) is { IsElsewhere: false, IsOver: false })
            ?? candidates.FirstOrDefault(folder => LaunchRecord.Read(folder) is not null) ?? path;
    }

    /// <summary>Returns the directories of the runs that have joined the one in <paramref name="path"/>.</summary>
    public static IEnumerable<string> Joined(string path)
    {
        string prefix = Path.GetFullPath(Path.Combine(path, JoinedPrefix));
        IEnumerable<string> recorded = (StateStore.OfMachine?.Children ?? []).Select(state => LaunchRecord.In(state)?.Logs).OfType<string>()
            .Where(logs => logs.StartsWith(prefix, StringComparison.Ordinal));
        string[] onDisk = Directory.Exists(path) ? Directory.GetDirectories(Path.GetFullPath(path), JoinedPrefix + "*") : [];
        return recorded.Union(onDisk);
    }

    /// <summary>Returns the record of the active run that uses this log directory; null if none does.</summary>
    public static LaunchRecord? ActiveRun(string path) => LaunchRecord.Find(Find(path)) is { IsOver: false } run ? run : null;

    /// <summary>Returns the configuration of the run that uses this log directory; null if none does.</summary>
    public static string? ConfigInUse(string path) => ActiveRun(path) switch
    {
        { IsElsewhere: false, GeneratedConfig: { } generated } when File.Exists(generated) => generated,
        { Config: { } config } => Path.GetRelativePath(Environment.CurrentDirectory, Path.Combine(Find(path), config)),
        _ => null,
    };

    /// <summary>Like <see cref="ConfigInUse"/>, but prefers an intact copy in the log directory, whose path users recognize.</summary>
    public static string? ConfigToShow(string path)
    {
        if (ConfigInUse(path) is not { } config) return null;
        string copy = Path.Combine(Find(path), ConfigName);
        BestEffort.Run(() => config = File.ReadAllText(copy) == File.ReadAllText(config) ? copy : config);
        return config;
    }

    /// <summary>Returns the option that makes <c>dpwa stop</c> find a run with this log directory.</summary>
    public static string StopOption(string path) => path == Root ? "" : $" --logs {path}";

    /// <summary>Returns the path of the log of each worker, in the same order. No two workers share one.</summary>
    public IReadOnlyList<string> WorkerLogs(IReadOnlyList<string> workers)
    {
        // Some file systems ignore case.
        var taken = new HashSet<string>(StringComparer.OrdinalIgnoreCase)
        {
            Path.GetFileNameWithoutExtension(SupervisorLog),
            Path.GetFileNameWithoutExtension(LauncherLog),
        };
        return [.. workers.Select(Log)];

        string Log(string worker, int index)
        {
            string file = FileName(worker);
            while (!taken.Add(file)) file += $"-{index}";
            return Path.Combine(Location, $"{file}.log");
        }
    }

    /// <summary>Records the configuration of the run, so that other commands find its workers.</summary>
    public void UseConfig(string path)
    {
        bool isGenerated = _state is not null && path == TemporaryConfig;
        Record = Record with
        {
            Config = Path.GetRelativePath(Location, isGenerated ? ConfigCopy : path),
            GeneratedConfig = isGenerated ? path : null,
        };
        Record.Write(Location);
    }

    /// <summary>Writes <see cref="TemporaryConfig"/> and its copy, and returns its path.</summary>
    /// <exception cref="IOException">The file cannot be written.</exception>
    public string WriteConfig(DpwaOptions options)
    {
        string text = PublishedConfig.Format(options);
        (_state ?? _logs).Write(ConfigName, text);
        _logs.TryWrite(ConfigName, text);
        return TemporaryConfig;
    }

    /// <summary>Records that the workers were asked to exit, so that <c>dpwa stop</c> waits and sends no second signal.</summary>
    public void MarkStopping() => Task.Run(Record.MarkStopping).Wait(DiskTimeout);

    public void Dispose() => Task.Run(Release).Wait(DiskTimeout);

    /// <summary>Returns a name for this process's job, step and task in the scheduler; empty without a scheduler.</summary>
    internal static string SchedulerTask(Func<string, string?> variable)
    {
        // If mpirun runs in a Slurm job, Slurm's task id is that of mpirun itself.
        string[] ranks = ["OMPI_COMM_WORLD_RANK", "FLUX_TASK_RANK", "JSM_NAMESPACE_RANK", "PMI_RANK", "RANK", "SLURM_PROCID"];
        string? rank = ranks.Select(variable).FirstOrDefault(value => value is not null);
        string?[] parts = [variable("SLURM_JOB_ID") ?? variable("PMIX_NAMESPACE"), variable("SLURM_STEP_ID"), rank];
        return string.Join('-', parts.OfType<string>());
    }

    private static string FileName(string name) => string.Concat(name.Select(c => Path.GetInvalidFileNameChars().Contains(c) ? '_' : c));

    private static string MachineFolder(string path) => Path.Combine(path, Environment.MachineName);

    /// <summary>
    /// Deletes the state of earlier runs that has expired. This happens at the end of a launch, because at the start it
    /// could delete the state that this machine needs to rejoin a very long run.
    /// </summary>
    private static void DeleteOldState()
    {
        DateTime limit = TimeProvider.System.GetUtcNow().UtcDateTime - StateLifetime;
        foreach (StateStore state in StateStore.OfMachine?.Children ?? [])
        {
            if (Directory.GetLastWriteTimeUtc(state.Folder) > limit || LaunchRecord.In(state) is { IsOver: false }) continue;
            if (state.TryLock() is not { } held) continue;
            // Windows cannot delete a folder with an open file.
            held.Dispose();
            state.DeleteAll();
        }
    }

    /// <summary>Takes the locks, and writes the record. Returns false if another run uses the directory.</summary>
    private bool TryClaim()
    {
        if (!TryLockState()) return false;
        if (!TryLockLogs()) return false;

        // The record counts too, because the run may be on another machine, and some network file systems have no locks.
        if (LaunchRecord.Read(Location) is { IsOver: false }) return false;

        Record = Record with { State = _state?.Folder };
        Record.Write(Location);
        return true;
    }

    /// <summary>Falls back to a temporary folder, and then to none. Returns false only if another run holds the lock.</summary>
    private bool TryLockState()
    {
        BestEffort.Run(() => Lock(LaunchRecord.StateOf(Location)));
        if (_state is null) BestEffort.Run(() => Lock(new StateStore(Directory.CreateTempSubdirectory("dpwa-run-").FullName)));
        return _state is null || _stateLock is not null;

        void Lock(StateStore? state)
        {
            _stateLock = state?.TryLock();
            _state = state;
        }
    }

    /// <summary>Returns false only if another run holds the lock.</summary>
    private bool TryLockLogs()
    {
        try
        {
            // Unlike the state, the logs have the usual permissions.
            Directory.CreateDirectory(Location);
            _logsLock = _logs.TryLock();
            return _logsLock is not null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Note = $"Cannot write to {Location}: {LogFile.Reason(e.GetBaseException())}. Training continues without log files until it "
                + "is writable. Choose another directory with --logs.";
            return true;
        }
    }

    private void Release()
    {
        // This includes the reports that a killed launch has left.
        foreach (StateStore reports in _state?.Children ?? []) reports.DeleteAll();
        Record.Delete(Location);
        BestEffort.Run(() =>
        {
            // Runs that have joined this one restart their workers with its configuration.
            if (!Joined(Location).Any(joined => LaunchRecord.Read(joined) is { IsOver: false })) _state?.Delete(ConfigName);
        });
        Unlock();
        BestEffort.Run(DeleteOldState);
    }

    private void Unlock()
    {
        _logsLock?.Dispose();
        _stateLock?.Dispose();
        // This deletes only an empty folder, because the next run may already use it.
        if (_stateLock is not null) BestEffort.Run(() => Directory.Delete(_state!.Folder));
    }
}
