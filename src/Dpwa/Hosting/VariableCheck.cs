using System.Collections.Concurrent;
using Dpwa.Configuration.Launchers;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Hosting;

/// <summary>Warns of the unknown <c>DPWA_</c> variables of this process.</summary>
internal static class VariableCheck
{
    private static readonly ConcurrentDictionary<string, bool> Logged = new(StringComparer.Ordinal);

    /// <summary>Logs each warning only once, also if the program trains several times.</summary>
    public static void WarnOnce(DpwaOptions options, ILogger log)
    {
        foreach (string warning in KnownVariables.Warnings(Environment.GetEnvironmentVariables(), options.ClusterKey))
        {
            if (Logged.TryAdd(warning, true))
                log.UnknownVariable(warning);
        }
    }
}
