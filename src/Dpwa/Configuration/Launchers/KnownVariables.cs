using System.Collections;
using System.Collections.Concurrent;
using System.Text.RegularExpressions;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Configuration.Launchers;

/// <summary>Lists all environment variables that start with <c>DPWA_</c>, so that a misspelled one does not go unnoticed.</summary>
/// <remarks>A test fails if a source file or a document uses a variable that is missing here.</remarks>
internal static partial class KnownVariables
{
    /// <summary>The variable in which <c>dpwa run</c> tells its workers which unknown variables it has warned of.</summary>
    public const string WarnedVariable = "DPWA_WARNED";

    private const string Prefix = "DPWA_";

    /// <summary>Tests may use any name that starts like this.</summary>
    private const string TestPrefix = "DPWA_TEST_";

    /// <summary>The variables that users set. Only these are suggested.</summary>
    private static readonly string[] OfUsers =
    [
        "DPWA_AUTO", "DPWA_CLUSTER_KEY", "DPWA_COMMON_SEED", "DPWA_CONFIG", "DPWA_DDP_RANKS", "DPWA_DIVIDE_ACCUMULATION",
        "DPWA_DIVIDE_DATA", "DPWA_EXCLUDE", "DPWA_INCLUDE", "DPWA_INCLUDE_FROZEN", "DPWA_LIBRARY", "DPWA_NAME", "DPWA_RANK",
        "DPWA_REQUIRE_JOIN", "DPWA_SCALE_LR", "DPWA_STAGGER", "DPWA_TOKEN", "DPWA_WORLD_SIZE",
    ];

    /// <summary>The variables that Dpwa's processes set for each other.</summary>
    private static readonly string[] OfLauncher =
    [
        "DPWA_FIRST_ON_MACHINE", "DPWA_HISTORY", "DPWA_HOLD", "DPWA_ISLAND", "DPWA_KEPT_RUN", "DPWA_LOGS", "DPWA_LOG_FORMAT", "DPWA_PYTHON",
        "DPWA_REPORTS", "DPWA_RESTART_COUNT", "DPWA_RUN", "DPWA_RUN_CONTINUE_ANYWAY", "DPWA_RUN_ID", "DPWA_RUN_LR_FACTOR",
        "DPWA_RUN_MAX_UPLOAD", "DPWA_RUN_METHOD", "DPWA_SEEDED_PROCESS", "DPWA_SEEDED_RANK", "DPWA_STARTED_AT", "DPWA_STARTS_RUN",
        "DPWA_STOP_EVENT", "DPWA_TRIAL", "DPWA_PULLED", "DPWA_RUN_ACCEPT_OTHER_DATA", ReservedGpus.Variable, WarnedVariable,
    ];

    /// <summary>The variables of the build and of the test scripts.</summary>
    private static readonly string[] OfDevelopers =
    [
        "DPWA_ADD_RELEASE", "DPWA_CPU", "DPWA_FAULT_FIRST", "DPWA_FAULT_METHOD", "DPWA_FAULT_SEEDS", "DPWA_KILL_CYCLES", "DPWA_PICTURES",
        "DPWA_RELAY_WORKERS", "DPWA_RUN_SEEDS", "DPWA_UPDATE_SNAPSHOTS", "DPWA_WHEEL", "DPWA_WRITE_VECTORS",
    ];

    private static readonly HashSet<string> All = [.. OfUsers, .. OfLauncher, .. OfDevelopers];
    private static readonly ConcurrentDictionary<string, bool> Logged = new(StringComparer.Ordinal);

    public static bool Contains(string name) => All.Contains(name) || name.StartsWith(TestPrefix, StringComparison.Ordinal);

    /// <summary>Returns the names of the variables that look like Dpwa's but have no effect, in alphabetical order.</summary>
    /// <param name="environment">The variables of a process.</param>
    public static IEnumerable<string> FindUnknown(IDictionary environment) =>
        from name in environment.Keys.Cast<string>().Order(StringComparer.Ordinal)
        where name.StartsWith(Prefix, StringComparison.OrdinalIgnoreCase)
        where !Contains(OperatingSystem.IsWindows() ? name.ToUpperInvariant() : name)
        where environment[name] is string { Length: > 0 } value && !IsServiceLink(name, value)
        select name;

    /// <summary>Returns a warning for each unknown variable of which no launcher has warned.</summary>
    /// <param name="environment">The variables of a process.</param>
    /// <param name="key">The configuration's <c>cluster_key</c>, which may name a variable of the user's choice.</param>
    public static IEnumerable<string> Warnings(IDictionary environment, ClusterKeySource? key)
    {
        string[] warned = (environment[WarnedVariable] as string)?.Split(',') ?? [];
        return FindUnknown(environment).Except(warned).Where(name => name != key?.Environment).Select(Describe);
    }

    /// <summary>Logs each warning of this process only once, also if the program trains several times.</summary>
    public static void WarnOnce(ClusterKeySource? key, ILogger log)
    {
        foreach (string warning in Warnings(Environment.GetEnvironmentVariables(), key))
        {
            if (Logged.TryAdd(warning, true))
                log.UnknownVariable(warning);
        }
    }

    /// <summary>The value is left out, because it may be a token or a key.</summary>
    private static string Describe(string name)
    {
        string advice = Nearest(name) is { } nearest ? $"Did you mean {nearest}?" : "See docs/reference/cli.md for the known ones.";
        return $"The environment variable {Words.Quote(name)} is unknown, and has no effect. {advice}";
    }

    private static string? Nearest(string name)
    {
        // The common prefix would make all names look alike. Of two equally near names, the first one wins.
        IEnumerable<string> endings = OfUsers
            .OrderBy(known => Math.Abs(known.Length - name.Length))
            .Select(known => known[Prefix.Length..]);
        return Words.Nearest(name[Prefix.Length..], endings) is { } ending ? Prefix + ending : null;
    }

    /// <summary>Kubernetes gives each pod variables for all services of its namespace, such as one named <c>dpwa-relay</c>.</summary>
    private static bool IsServiceLink(string name, string value) => ServiceLinkName().IsMatch(name) || ServiceLinkValue().IsMatch(value);

    [GeneratedRegex(@"_SERVICE_(HOST|PORT)|_PORT_\d+_(TCP|UDP|SCTP)", RegexOptions.ExplicitCapture)]
    private static partial Regex ServiceLinkName();

    [GeneratedRegex("^(tcp|udp|sctp)://", RegexOptions.ExplicitCapture)]
    private static partial Regex ServiceLinkValue();
}
