using Dpwa.Hosting;

namespace Dpwa.Cli.Estimate;

/// <summary>The prices that the user pays, in any currency. A price that was not given is null, and so is its cost.</summary>
/// <param name="PerHour">The price of one machine for an hour.</param>
/// <param name="PerGigabyte">The price of a gigabyte that a machine or the relay uploads.</param>
internal sealed record Prices(double? PerHour = null, double? PerGigabyte = null)
{
    public double? Of(int machines, double? seconds) => PerHour * machines * seconds / TimeSpan.SecondsPerHour;

    public double? Of(RunTraffic? traffic) => PerGigabyte * traffic?.Total / 1e9;
}
