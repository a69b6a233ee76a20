using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cluster.Membership;

namespace Dpwa.Cli.Run;

/// <summary>
/// The record by which <c>dpwa stop</c> and <c>dpwa status</c> find a run. It is in the run's <see cref="RunState"/>, with a
/// copy in the log directory for other machines and users.
/// </summary>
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
    /// Gets the path of the configuration, relative to the log directory, because machines may mount both at different paths; null
    /// while the run is starting.
    /// </summary>
    public string? Config { get; init; }

    /// <summary>Gets the full path of the run's <see cref="RunState"/> on its machine; null if it has none.</summary>
    public string? State { get; init; }

    /// <summary>Gets the full path of the generated configuration of which <see cref="Config"/> is a copy; otherwise, null.</summary>
    public string? GeneratedConfig { get; init; }

    /// <summary>Gets the training command for <c>dpwa invite</c>; null unless machines join this run with a token.</summary>
    public IReadOnlyList<string>? Command { get; init; }

    /// <summary>Gets the value of <c>--gpus-per-worker</c> for <c>dpwa invite</c>; null if it was not given.</summary>
    public int? GpusPerWorker { get; init; }

    /// <summary>The value of <c>--method</c>, which other machines need too.</summary>
    public string? Method { get; init; }

    /// <summary>Gets whether the run is on another machine. Then only that machine knows whether it still runs.</summary>
    [JsonIgnore]
    public bool IsElsewhere => Machine != Environment.MachineName;

    /// <summary>Gets whether the run was on this machine and its supervisor has ended.</summary>
    [JsonIgnore]
    public bool IsOver => !IsElsewhere && !Supervisor.IsAlive;

    /// <summary>Gets whether the run has already asked its workers to exit.</summary>
    [JsonIgnore]
    public bool IsStopping => File.Exists(StoppingFile);

    /// <summary>Gets the path of the file that exists while the run is stopping; null if the run has no state folder.</summary>
    [JsonIgnore]
    public string? StoppingFile => State is null ? null : Path.Combine(State, $"stopping-{RunId}");

    public static string FileIn(string directory) => Path.Combine(directory, "run.json");

    /// <summary>Returns the record of the run with this log directory, an active one if possible; null if there is none.</summary>
    public static RunRecord? Read(string directory)
    {
        RunRecord? own = RunState.FolderOf(directory) is { } state ? ReadFile(state) : null;
        return own is { IsOver: false } ? own : ReadFile(directory) ?? own;
    }

    /// <summary>Reads the record file in a folder. Returns null if there is no valid one.</summary>
    public static RunRecord? ReadFile(string folder) => Parse(() => File.ReadAllText(FileIn(folder)));

    /// <summary>Like <see cref="Read"/>, but also searches the environment of running workers if no file names an active run.</summary>
    public static RunRecord? Find(string directory)
    {
        RunRecord? stored = Read(directory);
        if (stored is { IsOver: false }) return stored;
        return ProcessTable.ValuesOf(Variable).Select(json => Parse(() => json)).OfType<RunRecord>()
            .Where(run => run.Logs == Path.GetFullPath(directory)).MinBy(run => run.IsOver) ?? stored;
    }

    /// <summary>Deletes the files of this record, but not those of another run.</summary>
    public void Delete(string directory)
    {
        foreach (string folder in new[] { State, directory }.OfType<string>().Where(folder => ReadFile(folder)?.RunId == RunId))
            BestEffort.Run(() => File.Delete(FileIn(folder)));
        if (StoppingFile is { } file) BestEffort.Run(() => File.Delete(file));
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
