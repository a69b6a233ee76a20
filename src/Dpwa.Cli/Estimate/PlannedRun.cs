using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>The run to predict, as the command line describes it.</summary>
/// <param name="Workers">The number of machines; null for that of the configuration, or the default.</param>
/// <param name="Routes">The ways in which they may connect; null if the configuration decides.</param>
/// <param name="Prices">The prices of the machines and the traffic.</param>
internal sealed record PlannedRun(int? Workers, PlannedRoute[]? Routes, Prices Prices)
{
    // Only the user knows whether the machines will have open ports, so a run with a token is predicted both ways.
    public static PlannedRoute[] WithRelay => [PlannedRoute.ThroughRelay, PlannedRoute.DirectWithRelay];

    public static PlannedRoute[] WithInvitation => [PlannedRoute.ThroughFirstMachine, PlannedRoute.Direct];
}
