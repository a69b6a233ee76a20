using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Run.Workers;

namespace Dpwa.Cli.Run;

/// <summary>The log directory of a run. One run at a time can use it.</summary>
internal sealed class RunDirectory : IDisposable
{
    private const string Root = "dpwa-logs";
    private const string JoinedPrefix = "joined-";

    // The errors of Linux, macOS and Windows for a file that another process has locked.
    private static readonly int[] Locked = [11, 35, unchecked((int)0x80070020)];

    // A disk that hangs must not delay the end of a run.
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    private FileStream? _lock;

    private RunDirectory(string path, TimeSpan grace)
    {
        Location = path;
        Record = new(Guid.NewGuid().ToString("N"), ProcessIdentity.Own(), grace.TotalSeconds, Environment.MachineName)
        {
            Logs = Path.GetFullPath(path),
        };
    }

    public static string DefaultPath => OfTask(Root);

    public string Location { get; }

    public RunRecord Record { get; private set; }

    /// <summary>A message for the user if another directory is used or this one is not writable; otherwise, null.</summary>
    public string? Note { get; private set; }

    /// <summary>The configuration of a running run whose workers these ones join; null if there is none.</summary>
    public string? JoinedConfig { get; private set; }

    public string SupervisorLog => Path.Combine(Location, "dpwa-run.log");

    /// <summary>The path of the configuration that this run writes if the user's has no list of workers.</summary>
    public string TemporaryConfig => Path.Combine(Location, "dpwa-run.yaml");

    /// <summary>
    /// Reserves the directory for this process. If a run on another machine uses it, returns a subdirectory. If the
    /// directory is not writable, for example because the disk is full, the run continues without a record.
    /// </summary>
    /// <param name="names">The workers that the user has named; empty for all. Named workers can join a run that uses the
    /// directory, for example because they have failed. They log to a subdirectory.</param>
    /// <exception cref="LaunchException">Another run on this machine uses the directory.</exception>
    public static RunDirectory Claim(string path, TimeSpan grace, params IReadOnlyList<string> names)
    {
        if (TryClaim(path, grace) is { } free) return free;
        // A run that has started at the same moment may not have written its record yet.
        RunRecord? other = null;
        SpinWait.SpinUntil(() => (other = RunRecord.Read(path)) is not null, TimeSpan.FromSeconds(2));
        if (other is { IsElsewhere: true })
        {
            RunDirectory own = Claim(OwnPart(path), grace);
            own.Note ??= $"A run on {other.Machine} logs to {path}; this one logs to {own.Location}.";
            return own;
        }

        if (names.Count > 0 && ConfigInUse(path) is { } config)
        {
            RunDirectory own = Claim(Path.Combine(path, JoinedPrefix + FileName(string.Join('-', names))), grace);
            own.Note ??= $"Joining the run that logs to {path}; the logs of this one are in {own.Location}.";
            own.JoinedConfig = config;
            return own;
        }

        string process = other is null ? "" : $" (process {other.Supervisor.Id})";
        throw new LaunchException($"Another run{process} is using {path}: stop it with 'dpwa stop{StopOption(path)}', "
            + "or give this one another directory with --logs.");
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
        string[] places = [OwnPart(OfTask(path)), OfTask(path), OwnPart(path), path];
        // A run whose supervisor was killed may have left a record in one of the other places.
        return places.FirstOrDefault(place => RunRecord.Read(place) is { IsElsewhere: false, IsOver: false })
            ?? places.FirstOrDefault(place => RunRecord.Read(place) is not null) ?? path;
    }

    /// <summary>Returns the directories of the runs that have joined the one in <paramref name="path"/>.</summary>
    public static IEnumerable<string> Joined(string path) =>
        Directory.Exists(path) ? Directory.EnumerateDirectories(path, JoinedPrefix + "*") : [];

    /// <summary>Returns the configuration of the run that uses this log directory; null if none does.</summary>
    public static string? ConfigInUse(string path)
    {
        path = Find(path);
        return RunRecord.Read(path) is { IsOver: false, Config: { } config }
            ? Path.GetRelativePath(Environment.CurrentDirectory, Path.Combine(path, config))
            : null;
    }

    /// <summary>Returns the option that makes <c>dpwa stop</c> find a run with this log directory.</summary>
    public static string StopOption(string path) => path == Root ? "" : $" --logs {path}";

    /// <summary>Returns the path of the log of each worker, in the same order. No two workers share one.</summary>
    public IReadOnlyList<string> WorkerLogs(IReadOnlyList<string> workers)
    {
        // Some file systems ignore case.
        var taken = new HashSet<string>(StringComparer.OrdinalIgnoreCase) { Path.GetFileNameWithoutExtension(SupervisorLog) };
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
        Record = Record with { Config = Path.GetRelativePath(Location, path) };
        try
        {
            Record.Write(Location);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The user has been told when this run claimed the directory.
        }
    }

    /// <summary>Notes the command that other machines should run. It is recorded with the configuration.</summary>
    public void UseCommand(IReadOnlyList<string> command) => Record = Record with { Command = command };

    public void Dispose() => Task.Run(Release).Wait(Timeout);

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

    private static string OwnPart(string path) => Path.Combine(path, Environment.MachineName);

    /// <summary>Returns null if another run uses the directory.</summary>
    private static RunDirectory? TryClaim(string path, TimeSpan grace)
    {
        var own = new RunDirectory(path, grace);
        try
        {
            Directory.CreateDirectory(path);
            // The system unlocks the file when this process ends, even if it is killed.
            string file = Path.Combine(path, "run.lock");
            own._lock = new(file, FileMode.OpenOrCreate, FileAccess.Write, FileShare.None, bufferSize: 1, FileOptions.DeleteOnClose);

            // The run may be on another machine, and some network file systems have no locks.
            if (RunRecord.Read(path) is { IsOver: false })
            {
                own._lock.Dispose();
                return null;
            }

            own.Record.Write(path);
        }
        catch (IOException e) when (Locked.Contains(e.HResult))
        {
            return null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            string unseen = ProcessTable.IsSupported ? "" : ", and 'dpwa stop' will not find them";
            own.Note = $"Cannot write to {path}: {LogFile.Reason(e)}. The workers train without logs until that works{unseen}. "
                + "Use --logs for another directory.";
        }

        return own;
    }

    private void Release()
    {
        try
        {
            Record.Delete(Location);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The next run notices that this one is over.
        }

        _lock?.Dispose();
    }
}

/// <summary>The record of a run in its log directory, which <c>dpwa stop</c> reads.</summary>
/// <param name="RunId">The id that marks the processes of the run.</param>
/// <param name="Machine">The name of the machine. Several machines may share the directory, and a process id is valid
/// on only one of them.</param>
internal sealed record RunRecord(string RunId, ProcessIdentity Supervisor, double GraceSeconds, string Machine)
{
    /// <summary>
    /// The environment variable with which the workers carry the record too: the disk may be full, or the directory deleted.
    /// </summary>
    public const string Variable = "DPWA_RUN";

    /// <summary>Gets the full path of the log directory on the run's machine.</summary>
    public string? Logs { get; init; }

    /// <summary>
    /// Gets the path of the configuration, relative to the log directory, because machines may see both in different places; null
    /// while the run is starting.
    /// </summary>
    public string? Config { get; init; }

    /// <summary>Gets the command for the line of <c>dpwa invite</c>; null unless machines join this run with a token.</summary>
    public IReadOnlyList<string>? Command { get; init; }

    /// <summary>Gets whether the run is on another machine. Then only that machine knows whether it still runs.</summary>
    [JsonIgnore]
    public bool IsElsewhere => Machine != Environment.MachineName;

    /// <summary>Gets whether the run was on this machine and its supervisor has ended.</summary>
    [JsonIgnore]
    public bool IsOver => !IsElsewhere && !Supervisor.IsAlive;

    public static string FileIn(string directory) => Path.Combine(directory, "run.json");

    /// <summary>Reads the record in a directory. Returns null if there is no valid one.</summary>
    public static RunRecord? Read(string directory) => Parse(() => File.ReadAllText(FileIn(directory)));

    /// <summary>Returns the record that the workers of a directory's run carry. Returns null if there are none.</summary>
    public static RunRecord? OfWorkers(string directory) =>
        ProcessTable.ValuesOf(Variable).Select(json => Parse(() => json)).OfType<RunRecord>()
            .Where(run => run.Logs == Path.GetFullPath(directory)).MinBy(run => run.IsOver);

    /// <summary>Deletes the record, unless it is that of another run.</summary>
    public void Delete(string directory)
    {
        if (Read(directory)?.RunId == RunId) File.Delete(FileIn(directory));
    }

    /// <summary>Writes the record. No process reads an incomplete one.</summary>
    public void Write(string directory)
    {
        string draft = Path.Combine(directory, "run.tmp");
        File.WriteAllText(draft, ToJson());
        File.Move(draft, FileIn(directory), overwrite: true);
    }

    public string ToJson() => JsonSerializer.Serialize(this, JsonTypes.Default.RunRecord);

    private static RunRecord? Parse(Func<string> json)
    {
        try
        {
            RunRecord? record = JsonSerializer.Deserialize(json(), JsonTypes.Default.RunRecord);
            return record is { Supervisor: not null, RunId: not null, Machine: not null } ? record : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or JsonException)
        {
            return null;
        }
    }
}
