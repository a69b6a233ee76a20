using System.Text.Json;
using System.Text.Json.Serialization;
using Dpwa.Configuration.Launchers;
using Dpwa.Storage;

namespace Dpwa.Ranks.Client;

/// <summary>The state that a machine needs to rejoin a run with the same ranks.</summary>
/// <param name="Cluster">The name of the run.</param>
/// <param name="Workers">The number of its workers.</param>
/// <param name="Logs">The full path of the run's log directory, or of the working directory without a launcher.</param>
/// <param name="HasInvited">Whether the run was started here.</param>
internal sealed record JoinRecord(string Cluster, int Workers, string Logs, bool HasInvited)
{
    /// <summary>The leases of this machine's workers.</summary>
    public RankLease[] Leases { get; init; } = [];

    /// <summary>The port of the first of them; 0 if it has none yet.</summary>
    public int Port { get; init; }

    /// <summary>The last known addresses of the workers, as they tell them to each other, in base64.</summary>
    public string Addresses { get; init; } = "";

    /// <summary>The program and its arguments with which this machine joined the run.</summary>
    public string[] Command { get; init; } = [];

    /// <summary>The restart count for the next start of this machine's workers; 0 if they have never started.</summary>
    public int Starts { get; init; }

    /// <summary>The <see cref="RankAnswer.Generation"/> of each relay that keeps the run; null from an earlier version.</summary>
    public ulong[]? RunIds { get; init; }

    /// <summary>Whether all workers of this machine have completed the run.</summary>
    public bool IsFinished { get; init; }
}

/// <summary>
/// The <see cref="JoinRecord"/> and the key of a token, which one process at a time can use. They are not in the project's folder,
/// because that gets committed or copied to other machines.
/// </summary>
/// <remarks>
/// Each state is a folder in the user's data directory. <see cref="Open"/> locks one, so that two launchers on the same
/// machine do not use the same leases, and <see cref="Dispose"/> releases it. A machine that joins is given the token each time, so
/// only the machine that has invited keeps the key for a restart, until the run is complete.
/// </remarks>
internal sealed class JoinState(StateStore store, JoinRecord record) : IDisposable
{
    private const string RecordEntry = "join.json";
    private const string KeyEntry = "key";
    private const string ConfigEntry = "dpwa.yaml";

    /// <summary>Serializes the changes of the record within this process.</summary>
    private readonly Lock _gate = new();

    /// <summary>The lock that keeps other processes out of the folder; null if this state was only listed.</summary>
    private IDisposable? _lock;

    private TemporaryKey? _temporaryKey;

    public string Folder => store.Folder;

    public JoinRecord Record { get; private set; } = record;

    /// <summary>The path from which this machine's processes read the key, after <see cref="WriteKey"/>.</summary>
    public string KeyFile => _temporaryKey?.Path ?? store.PathOf(KeyEntry);

    public string ConfigFile => store.PathOf(ConfigEntry);

    private static StateStore Root => StateStore.OfMachine
        ?? throw new DpwaJoinException(
            "Cannot find a user data directory in which to store the run's encryption key. Set XDG_DATA_HOME to a private directory.");

    /// <summary>Returns the runs that this machine has joined, the most recently used one first.</summary>
    public static IEnumerable<JoinState> All() =>
        from child in Root.Children.Reverse()
        let saved = StoredJson.TryParse(child.Read(RecordEntry), JoinJson.Default.JoinRecord)
        where saved is { Leases: not null, Addresses: not null, Command: not null }
        select new JoinState(child, saved);

    /// <summary>Returns the names of the runs of a token's cluster that this machine's workers have completed.</summary>
    public static string[] FinishedRuns(string cluster) =>
    [
        .. from saved in All()
           let scope = saved.Record.Cluster
           where saved.Record.IsFinished && (scope == cluster || scope.StartsWith($"{cluster}-", StringComparison.Ordinal))
           select scope == cluster ? "" : scope[(cluster.Length + 1)..],
    ];

    /// <summary>
    /// Gives the request of <c>--invite</c> the key of an unfinished run with the same log directory, world size and command, if there is
    /// one. So a restart keeps its token, and two experiments never share one.
    /// </summary>
    public static JoinRequest Resume(JoinRequest request)
    {
        JoinToken token = request.Token;
        JoinState[] earlier = [.. All().Where(saved => saved.Record.HasInvited && saved.Record.Logs == request.Logs)];
        if (earlier.FirstOrDefault(saved => Difference(saved.Record) is null) is { } same
            && JoinToken.Of(same.ReadKey(), token.Workers, token.Addresses) is { } resumed)
        {
            return request with
            {
                Token = resumed,
                Note = "Rejoining the unfinished run that was started with the same command. Its token is still valid. The model must "
                    + $"come from a running peer or from a checkpoint. To start a new run instead, delete {same.Folder}.",
            };
        }

        return earlier is [] ? request : request with
        {
            Note = $"Starting a new run with a new token, because the previous one {Difference(earlier[0].Record) ?? "has lost its key"}. "
                + "The other machines must join with the new token.",
        };

        string? Difference(JoinRecord saved)
        {
            if (saved.IsFinished)
                return "has completed";
            if (saved.Workers != token.Workers)
                return $"had --workers {saved.Workers}";
            if (!saved.Command.SequenceEqual(request.Command))
                return $"used a different command ({string.Join(' ', saved.Command)})";
            return null;
        }
    }

    /// <summary>Reserves an unused state of this token, preferably that of the same log directory, or creates one.</summary>
    /// <exception cref="IOException">The state cannot be written.</exception>
    public static JoinState Open(JoinRequest request, string cluster)
    {
        string logs = request.Logs;
        var created = new JoinState(
            Root.Child($"join-{Guid.NewGuid():N}"),
            new(cluster, request.Token.Workers, logs, request.Invites) { Command = [.. request.Command] });

        // A rotated token may have another world size, to which the saved ranks do not apply.
        return All().Where(saved => saved.Record.Cluster == cluster && saved.Record.Workers == request.Token.Workers)
            .Where(saved => !saved.Record.HasInvited || saved.Record.Logs == logs)
            .OrderByDescending(saved => saved.Record.Logs == logs)
            .Append(created)
            .First(saved => saved.TryLock());
    }

    /// <summary>Returns the key; empty if it has been deleted.</summary>
    public string ReadKey() => store.Read(KeyEntry) ?? "";

    /// <exception cref="IOException">The key cannot be written.</exception>
    public void WriteKey(string key)
    {
        if (Record.HasInvited)
            store.Write(KeyEntry, key, isSecret: true);
        else
            _temporaryKey = new TemporaryKey(key, store);
    }

    public void WriteConfig(DpwaOptions options) => store.Write(ConfigEntry, PublishedConfig.Format(options));

    /// <summary>Changes the record and stores it. This method is thread-safe.</summary>
    /// <exception cref="IOException">The record cannot be written.</exception>
    public void Save(Func<JoinRecord, JoinRecord> change)
    {
        lock (_gate)
        {
            JoinRecord changed = change(Record);
            store.Write(RecordEntry, JsonSerializer.Serialize(changed, JoinJson.Default.JoinRecord));
            Record = changed;
        }
    }

    /// <summary>Releases the state, and deletes what this machine will not need to rejoin.</summary>
    public void Dispose()
    {
        _temporaryKey?.Dispose();
        if (Record.IsFinished || !Record.HasInvited)
            store.Delete(KeyEntry);
        _lock?.Dispose();
        if (Record.Leases is [])
            store.DeleteAll();
    }

    private bool TryLock()
    {
        _lock = store.TryLock();
        return _lock is not null;
    }
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, GenerationMode = JsonSourceGenerationMode.Metadata)]
[JsonSerializable(typeof(JoinRecord))]
internal sealed partial class JoinJson : JsonSerializerContext;
