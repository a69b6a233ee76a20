using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run.Processes;
using Dpwa.Storage;

namespace Dpwa.Cli.Run;

/// <summary>
/// The record by which <c>dpwa stop</c> and <c>dpwa status</c> find a run. It is in the state of the launch, with a
/// copy in the log directory for other machines and users.
/// </summary>
/// <remarks>
/// A launch is one invocation of <c>dpwa run</c>, and its supervisor is that process. Its state is a folder outside the log
/// directory (see <see cref="StateOf"/>). A supervisor that is killed leaves its record behind, so readers check
/// <see cref="IsOver"/>.
/// </remarks>
/// <param name="RunId">The id that marks the processes of the run.</param>
/// <param name="Machine">The name of the machine. Several machines may share the directory, and a process id is valid
/// on only one of them.</param>
internal sealed record LaunchRecord(string RunId, ProcessIdentity Supervisor, double GraceSeconds, string Machine)
{
    /// <summary>
    /// The environment variable with which the workers carry the record too: the disk may be full, or the directory deleted.
    /// </summary>
    public const string Variable = "DPWA_RUN";

    private const string Entry = "run.json";
    private const string StoppingEntry = "stopping";

    /// <summary>Gets the full path of the log directory on the run's machine.</summary>
    public string? Logs { get; init; }

    /// <summary>
    /// Gets the path of the configuration, relative to the log directory, because machines may mount both at different paths; null
    /// while the run is starting.
    /// </summary>
    public string? Config { get; init; }

    /// <summary>Gets the full path of the launch's state on its machine; null if it has none.</summary>
    public string? State { get; init; }

    /// <summary>Gets the full path of the generated configuration of which <see cref="Config"/> is a copy; otherwise, null.</summary>
    public string? GeneratedConfig { get; init; }

    /// <summary>Gets whether the run is on another machine. Then only that machine knows whether it still runs.</summary>
    [JsonIgnore]
    public bool IsElsewhere => Machine != Environment.MachineName;

    /// <summary>Gets whether the run was on this machine and its supervisor has ended.</summary>
    [JsonIgnore]
    public bool IsOver => !IsElsewhere && !Supervisor.IsAlive;

    /// <summary>Gets whether the run has already asked its workers to exit.</summary>
    [JsonIgnore]
    public bool IsStopping => Reports?.Has(StoppingEntry) ?? false;

    /// <summary>Gets the folder that this launch shares with its workers, but not with those of a killed launch; null if none.</summary>
    [JsonIgnore]
    public StateStore? Reports => State is null ? null : new StateStore(State).Child(RunId);

    /// <summary>Returns the state of the launches with this log directory; null if the user has no home folder.</summary>
    public static StateStore? StateOf(string logs) =>
        StateStore.OfMachine?.Child($"launch-{StateStore.Hash(Path.TrimEndingDirectorySeparator(Path.GetFullPath(logs)))}");

    /// <summary>Returns the record of the run with this log directory, an active one if possible; null if there is none.</summary>
    public static LaunchRecord? Read(string logs)
    {
        LaunchRecord? own = In(StateOf(logs));
        if (own is { IsOver: false }) return own;
        return In(new StateStore(logs)) ?? own;
    }

    /// <summary>Returns the record in a folder; null if there is no valid one.</summary>
    public static LaunchRecord? In(StateStore? store) => Parse(store?.Read(Entry));

    /// <summary>Like <see cref="Read"/>, but also searches the environment of running workers if no file names an active run.</summary>
    public static LaunchRecord? Find(string directory)
    {
        LaunchRecord? stored = Read(directory);
        if (stored is { IsOver: false }) return stored;
        IEnumerable<LaunchRecord> carriedByWorkers = ProcessTable.ValuesOf(Variable)
            .Select(Parse)
            .OfType<LaunchRecord>()
            .Where(run => run.Logs == Path.GetFullPath(directory));

        // false sorts first, so an active run is preferred.
        return carriedByWorkers.MinBy(run => run.IsOver) ?? stored;
    }

    /// <summary>Deletes the files of this record, but not those of another run.</summary>
    public void Delete(string logs)
    {
        foreach (StateStore store in Copies(logs).Where(store => In(store)?.RunId == RunId)) store.Delete(Entry);
    }

    /// <summary>Writes the record to the state and to the log directory, as far as they can be written.</summary>
    public void Write(string logs)
    {
        foreach (StateStore store in Copies(logs)) store.TryWrite(Entry, ToJson());
    }

    /// <summary>Sets <see cref="IsStopping"/>. The entry is empty, so that it needs no space on a disk that may be full.</summary>
    public void MarkStopping() => Reports?.TryWrite(StoppingEntry, "");

    public string ToJson() => JsonSerializer.Serialize(this, JsonTypes.Default.LaunchRecord);

    private static LaunchRecord? Parse(string? json) =>
        StoredJson.TryParse(json, JsonTypes.Default.LaunchRecord) is { Supervisor: not null, RunId: not null, Machine: not null } record
            ? record
            : null;

    private StateStore[] Copies(string logs) => State is null ? [new(logs)] : [new(State), new(logs)];
}
