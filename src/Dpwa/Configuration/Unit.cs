namespace Dpwa.Configuration;

/// <summary>The unit of a setting, and the other units in which a file may give its value.</summary>
/// <param name="Name">The unit of a number without one.</param>
/// <param name="Examples">Values with units, for error messages.</param>
/// <param name="SizeOf">Returns how many of this unit another one is; NaN if it is unknown.</param>
internal sealed record Unit(string Name, string Examples, Func<string, double> SizeOf)
{
    public static Unit Milliseconds { get; } = new("milliseconds", "'30 s' or '5 min'", unit => unit.ToLowerInvariant() switch
    {
        "ms" or "msec" or "millisecond" or "milliseconds" => 1,
        "s" or "sec" or "secs" or "second" or "seconds" => 1000,
        "m" or "min" or "mins" or "minute" or "minutes" => 60_000,
        "h" or "hour" or "hours" => 3_600_000,
        _ => double.NaN,
    });

    // Only the case tells bits from bytes in the short forms. People write "mb/s" for both, so it is unknown.
    public static Unit MegabitsPerSecond { get; } = new("Mbit/s", "'500 kbit/s' or '2.5 MB/s'", unit => unit switch
    {
        "kbps" or "Kbps" or "kb/s" or "Kb/s" => 0.001,
        "mbps" or "Mbps" or "Mb/s" => 1,
        "gbps" or "Gbps" or "Gb/s" => 1000,
        "kB/s" or "KB/s" => 0.008,
        "MB/s" => 8,
        "GB/s" => 8000,
        "KiB/s" => 0.008 * 1.024,
        "MiB/s" => 8 * 1.024 * 1.024,
        _ => unit.ToLowerInvariant() switch
        {
            "kbit" or "kbit/s" or "kbits/s" => 0.001,
            "mbit" or "mbit/s" or "mbits/s" => 1,
            "gbit" or "gbit/s" or "gbits/s" => 1000,
            _ => double.NaN,
        },
    });
}
