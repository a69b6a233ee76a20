using System.Text.Json;
using Dpwa.Cli.Output;
using Dpwa.Cli.Run;
using Dpwa.Security;

namespace Dpwa.Cli.Join;

/// <summary>The facts that a machine needs to get its place in a training back.</summary>
/// <param name="Cluster">The name of the training.</param>
/// <param name="Workers">The number of its workers.</param>
/// <param name="Machine">The name of this machine. Several may share a home folder.</param>
/// <param name="Logs">The full path of the run's log directory.</param>
/// <param name="HasInvited">Whether the training was begun here.</param>
internal sealed record PlaceRecord(string Cluster, int Workers, string Machine, string Logs, bool HasInvited)
{
    /// <summary>The names of this machine's workers.</summary>
    public string[] Names { get; init; } = [];

    /// <summary>The port of the first of them; 0 if it has none yet.</summary>
    public int Port { get; init; }

    /// <summary>The last known addresses of the workers, as they tell them to each other.</summary>
    public string Addresses { get; init; } = "";

    /// <summary>The program and its arguments with which this machine has entered the training.</summary>
    public string[] Command { get; init; } = [];

    /// <summary>The restart count for the next start of this machine's workers; 0 if they have never started.</summary>
    public int Starts { get; init; }

    /// <summary>Whether all workers of this machine have completed the training. The key is deleted then.</summary>
    public bool IsFinished { get; init; }
}

/// <summary>
/// A folder with a <see cref="PlaceRecord"/> and the cluster key, which one run at a time can use. It is in the user's own data, because
/// people commit their project folder, or copy it to the next machine.
/// </summary>
internal sealed class SavedPlace : IDisposable
{
    /// <summary>The time after which the place of a training that was never resumed is deleted.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(30);

    private readonly FileStream _lock;
    private readonly Lock _gate = new();

    private SavedPlace(string folder, FileStream held, PlaceRecord record) => (Folder, _lock, Record) = (folder, held, record);

    public string Folder { get; }

    public PlaceRecord Record { get; private set; }

    public string KeyFile => Path.Combine(Folder, "key");

    private static string Root => RunState.UserData
        ?? throw new LaunchException("This user has no folder for the key of a training. Set XDG_DATA_HOME to a private one.");

    /// <summary>Returns the stored places of this machine, the most recently used one first.</summary>
    public static IEnumerable<(string Folder, PlaceRecord Record)> All() =>
        from folder in Directory.Exists(Root) ? Directory.GetDirectories(Root) : []
        let record = Read(folder)
        where record?.Machine == Environment.MachineName
        orderby File.GetLastWriteTimeUtc(RecordFile(folder)) descending
        select (folder, record);

    /// <summary>Reserves an earlier place of this machine that no run uses: if possible, that of the same log directory.</summary>
    /// <returns>The place; null if none fits.</returns>
    public static SavedPlace? TryResume(string logs, Func<PlaceRecord, bool> fits) =>
        All().Where(place => fits(place.Record))
            .OrderByDescending(place => place.Record.Logs == logs)
            .Select(place => TryLock(place.Folder) is { } held ? new SavedPlace(place.Folder, held, place.Record) : null)
            .FirstOrDefault(place => place is not null);

    /// <summary>Stores a new place with its key.</summary>
    /// <exception cref="LaunchException">The files cannot be written.</exception>
    public static SavedPlace Create(PlaceRecord record, string key)
    {
        string folder = Path.Combine(Root, $"{record.Cluster}-{Guid.NewGuid().ToString("N")[..6]}");
        try
        {
            TextFile.CreateSecretFolder(folder);
            DeleteOld();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new LaunchException($"Cannot store the training's key in {Root}: {e.Message} Set XDG_DATA_HOME to another folder.", e);
        }

        var place = new SavedPlace(folder, TryLock(folder) ?? throw new LaunchException($"Cannot lock {folder}."), record);
        place.WriteKey(key);
        place.Save(same => same);
        return place;
    }

    /// <exception cref="DpwaConfigurationException">The file is missing, or others can read it.</exception>
    public string ReadKey() => SecretFile.ReadSecret(KeyFile, "the cluster key").Trim();

    /// <exception cref="LaunchException">The file cannot be written.</exception>
    public void WriteKey(string key) => TextFile.Write(KeyFile, $"{key}\n", TextFile.Secret);

    public void DeleteKey() => BestEffort.Run(() => File.Delete(KeyFile));

    /// <summary>Changes the record and stores it. This method is thread-safe.</summary>
    /// <exception cref="LaunchException">The file cannot be written.</exception>
    public void Save(Func<PlaceRecord, PlaceRecord> change)
    {
        lock (_gate)
        {
            PlaceRecord record = change(Record);
            TextFile.Write(RecordFile(Folder), JsonSerializer.Serialize(record, JsonTypes.Default.PlaceRecord));
            Record = record;
        }
    }

    /// <summary>Deletes the place and its key.</summary>
    public void Delete()
    {
        _lock.Dispose();
        TryDelete(Folder);
    }

    public void Dispose() => _lock.Dispose();

    private static string RecordFile(string folder) => Path.Combine(folder, "place.json");

    private static PlaceRecord? Read(string folder)
    {
        try
        {
            PlaceRecord? record = JsonSerializer.Deserialize(File.ReadAllText(RecordFile(folder)), JsonTypes.Default.PlaceRecord);
            bool isComplete = record is { Names: not null, Addresses: not null, Command: not null };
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
