using System.Text.Json;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Transport.Security;

namespace Dpwa.Cli.Join;

/// <summary>The state that a machine needs to rejoin a run with the same ranks.</summary>
/// <param name="Cluster">The name of the run.</param>
/// <param name="Workers">The number of its workers.</param>
/// <param name="Machine">The name of this machine. Several may share a home folder.</param>
/// <param name="Logs">The full path of the run's log directory.</param>
/// <param name="HasInvited">Whether the run was started here.</param>
internal sealed record SavedRunRecord(string Cluster, int Workers, string Machine, string Logs, bool HasInvited)
{
    /// <summary>The names of this machine's workers.</summary>
    public string[] Names { get; init; } = [];

    /// <summary>The leases of their ranks, in the same order.</summary>
    public ulong[] Leases { get; init; } = [];

    /// <summary>The port of the first of them; 0 if it has none yet.</summary>
    public int Port { get; init; }

    /// <summary>The last known addresses of the workers, as they tell them to each other.</summary>
    public string Addresses { get; init; } = "";

    /// <summary>The program and its arguments with which this machine joined the run.</summary>
    public string[] Command { get; init; } = [];

    /// <summary>The restart count for the next start of this machine's workers; 0 if they have never started.</summary>
    public int Starts { get; init; }

    /// <summary>Whether all workers of this machine have completed the run. The key is deleted then.</summary>
    public bool IsFinished { get; init; }
}

/// <summary>
/// A folder with a <see cref="SavedRunRecord"/> and the cluster key, which one process at a time can use. It is in the user's data
/// directory, because project folders get committed or copied to other machines.
/// </summary>
internal sealed class SavedRun : IDisposable
{
    /// <summary>The time after which a saved run that was never resumed is deleted.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(30);

    private readonly FileStream _lock;
    private readonly Lock _gate = new();

    private SavedRun(string folder, FileStream held, SavedRunRecord record) => (Folder, _lock, Record) = (folder, held, record);

    public string Folder { get; }

    public SavedRunRecord Record { get; private set; }

    public string KeyFile => Path.Combine(Folder, "key");

    private static string Root => RunState.UserData
        ?? throw new LaunchException(
            "Cannot find a user data directory in which to store the run's encryption key. Set XDG_DATA_HOME to a private directory.");

    /// <summary>Returns the saved runs of this machine, the most recently used one first.</summary>
    public static IEnumerable<(string Folder, SavedRunRecord Record)> All() =>
        from folder in Directory.Exists(Root) ? Directory.GetDirectories(Root) : []
        let record = Read(folder)
        where record?.Machine == Environment.MachineName
        orderby File.GetLastWriteTimeUtc(RecordFile(folder)) descending
        select (folder, record);

    /// <summary>Reserves a saved run that no process is using, preferably one with the same log directory.</summary>
    /// <returns>The saved run; null if none fits.</returns>
    public static SavedRun? TryResume(string logs, Func<SavedRunRecord, bool> fits) =>
        All().Where(saved => fits(saved.Record))
            .OrderByDescending(saved => saved.Record.Logs == logs)
            .Select(saved => TryLock(saved.Folder) is { } held ? new SavedRun(saved.Folder, held, saved.Record) : null)
            .FirstOrDefault(saved => saved is not null);

    /// <summary>Stores a new run with its key.</summary>
    /// <exception cref="LaunchException">The files cannot be written.</exception>
    public static SavedRun Create(SavedRunRecord record, string key)
    {
        string folder = Path.Combine(Root, $"{record.Cluster}-{Guid.NewGuid().ToString("N")[..6]}");
        try
        {
            TextFile.CreateSecretFolder(folder);
            DeleteOld();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot store the run's key in {Root}: {e.Message} Set XDG_DATA_HOME to another directory.", e);
        }

        var saved = new SavedRun(folder, TryLock(folder) ?? throw new LaunchException($"Cannot lock {folder}."), record);
        saved.WriteKey(key);
        saved.Save(same => same);
        return saved;
    }

    /// <exception cref="DpwaConfigurationException">The file is missing, or others can read it.</exception>
    public string ReadKey() => SecretFile.ReadSecret(KeyFile, "the cluster key").Trim();

    /// <exception cref="LaunchException">The file cannot be written.</exception>
    public void WriteKey(string key) => TextFile.Write(KeyFile, $"{key}\n", TextFile.Secret);

    public void DeleteKey() => BestEffort.Run(() => File.Delete(KeyFile));

    /// <summary>Changes the record and stores it. This method is thread-safe.</summary>
    /// <exception cref="LaunchException">The file cannot be written.</exception>
    public void Save(Func<SavedRunRecord, SavedRunRecord> change)
    {
        lock (_gate)
        {
            SavedRunRecord record = change(Record);
            TextFile.Write(RecordFile(Folder), JsonSerializer.Serialize(record, JsonTypes.Default.SavedRunRecord));
            Record = record;
        }
    }

    /// <summary>Deletes the saved run and its key.</summary>
    public void Delete()
    {
        _lock.Dispose();
        TryDelete(Folder);
    }

    public void Dispose() => _lock.Dispose();

    private static string RecordFile(string folder) => Path.Combine(folder, "joined.json");

    private static SavedRunRecord? Read(string folder)
    {
        try
        {
            SavedRunRecord? record = JsonSerializer.Deserialize(File.ReadAllText(RecordFile(folder)), JsonTypes.Default.SavedRunRecord);
            bool isComplete = record is { Names: { } names, Leases: { } leases, Addresses: not null, Command: not null }
                && names.Length == leases.Length;
            return isComplete && (record!.IsFinished || File.Exists(Path.Combine(folder, "key"))) ? record : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or JsonException)
        {
            return null;
        }
    }

    /// <summary>The system unlocks the file when this process ends, even if it is killed.</summary>
    private static FileStream? TryLock(string folder)
    {
        try
        {
            return new(Path.Combine(folder, "lock"), FileMode.OpenOrCreate, FileAccess.Write, FileShare.None);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static void DeleteOld()
    {
        DateTime limit = TimeProvider.System.GetUtcNow().UtcDateTime - Lifetime;
        foreach (string folder in Directory.GetDirectories(Root).Where(folder => Directory.GetLastWriteTimeUtc(folder) < limit))
        {
            if (Read(folder)?.Machine != Environment.MachineName || TryLock(folder) is not { } held) continue;
            held.Dispose();
            TryDelete(folder);
        }
    }

    private static void TryDelete(string folder)
    {
        try
        {
            Directory.Delete(folder, recursive: true);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A later run deletes it when it is old.
        }
    }
}
