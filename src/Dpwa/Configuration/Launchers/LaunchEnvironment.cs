using System.Globalization;
using System.Net;
using System.Numerics;
using Dpwa.Transport.Sockets;

namespace Dpwa.Configuration.Launchers;

/// <summary>A rank (<paramref name="Index"/>) and the world size (<paramref name="Count"/>).</summary>
internal readonly record struct Rank(int Index, int Count);

/// <summary>The environment of this process: variables, directory, host name and address.</summary>
internal sealed record LaunchEnvironment
{
    /// <summary>The environment variable with the worker's rank.</summary>
    public const string RankVariable = "DPWA_RANK";

    /// <summary>The environment variable with the world size. With 1, the worker trains alone.</summary>
    public const string WorldSizeVariable = "DPWA_WORLD_SIZE";

    /// <summary>The end of messages about workers that cannot be found.</summary>
    public const string ToTrainAlone = $"set {WorldSizeVariable}=1 to train alone";

    public Func<string, string?> Variable { get; init; } = Environment.GetEnvironmentVariable;

    public string Directory { get; init; } = WorkingDirectory.OrEmpty;

    /// <summary>
    /// The folder in which the program was started, if it has moved to a folder below since then, as Hydra does;
    /// otherwise, the current one. Shells set <c>PWD</c>, and programs do not change it.
    /// </summary>
    public string StartFolder =>
        Text("PWD") is { Length: > 1 } start && Directory.StartsWith(start + Path.DirectorySeparatorChar, StringComparison.Ordinal)
            ? start
            : Directory;

    /// <summary>This user's folder for workers on this machine that find each other.</summary>
    public string TemporaryFolder { get => field ?? Path.Combine(Path.GetTempPath(), $"dpwa-{UserName()}"); init; }

    public string HostName { get; init; } = Environment.MachineName;

    /// <summary>
    /// An ID that is unique among the processes of this machine. Process IDs are not, because each container has its
    /// own.
    /// </summary>
    public string Id { get; init; } = Guid.NewGuid().ToString("N")[..6];

    /// <summary>Returns the fully qualified host name from <c>/etc/hosts</c> or DNS.</summary>
    public Func<string> FullHostName { get; init; } = () => Dns.GetHostEntry(Environment.MachineName).HostName;

    public Func<string> Address { get; init; } = OwnAddress.Find;

    /// <summary>Whether the user has set the world size to 1, which overrides any launcher.</summary>
    public bool IsAlone => Number(WorldSizeVariable) == 1;

    public string? Text(string variable) => Variable(variable) is { Length: > 0 } value ? value : null;

    /// <summary>Returns a whole number from 0, or null if the variable is not set.</summary>
    public int? Number(string variable) => Parse<int>(variable);

    /// <summary>
    /// Returns a job number, which may be too large for an <c>int</c>. It is required because
    /// <paramref name="because"/> is set.
    /// </summary>
    public ulong JobNumber(string variable, string because) => Parse<ulong>(variable) ?? throw Missing(variable, because);

    /// <summary>Returns a number that is required because <paramref name="because"/> is set.</summary>
    public int Number(string variable, string because) => Number(variable) ?? throw Missing(variable, because);

    /// <summary>Reads a rank and a world size from two variables. Returns null if the rank variable is not set.</summary>
    public Rank? Rank(string index, string count)
    {
        if (Number(index) is not { } worker)
            return null;
        int workers = Number(count, because: index);
        if (worker >= workers)
            throw Wrong($"{index} is {worker}, but must be less than {count}, which is {workers}");
        return new(worker, workers);
    }

    /// <summary>Returns this worker's address for a run with discovery. The worker listens on any free port.</summary>
    public WorkerAddress OwnWorker(string name) => new(name, Address(), 0) { Listen = OwnAddress.AllAddresses };

    private DpwaConfigurationException Missing(string variable, string because) =>
        Wrong($"{because} is set, but {variable} is not");

    private T? Parse<T>(string variable)
        where T : struct, INumber<T>
    {
        if (Text(variable) is not { } text)
            return null;
        if (!T.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out T number))
            throw Wrong($"{variable} must be a non-negative integer, but is {Words.Quote(text)}");
        return number;
    }

    public static DpwaConfigurationException Wrong(string message) => ErrorList.Fatal(default, message);

    private static string UserName()
    {
        try
        {
            return Environment.UserName;
        }
        catch (IOException)
        {
            // Small container images have no list of users.
            return "user";
        }
    }
}
