namespace Dpwa.Cli;

/// <summary>Keeps the memory of a command that runs for days at what it needs.</summary>
internal static class Housekeeping
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Collects garbage regularly, until the result is disposed. By itself, the runtime waits until there is about as much as the CPU's
    /// cache holds, which takes hours here, and it does not count the native memory of closed TLS connections.
    /// </summary>
    public static IDisposable Start() => TimeProvider.System.CreateTimer(static _ => GC.Collect(), state: null, Interval, Interval);
}
