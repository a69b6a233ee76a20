using Dpwa.Configuration;

namespace Dpwa.Monitoring;

/// <summary>The result of an evaluation by a worker's program, for the status.</summary>
/// <param name="Step">The program's step at which it has evaluated.</param>
/// <param name="Metrics">The values by name, in the program's order; null for a NaN or an infinity, which JSON cannot express.</param>
internal sealed record Evaluation(long Step, IReadOnlyDictionary<string, double?> Metrics)
{
    public const int MaxMetrics = 16;
    public const int MaxNameLength = 64;

    /// <summary>Returns an evaluation with the first metrics, whose names become short and printable. They may be untrusted.</summary>
    public static Evaluation Of(long step, IEnumerable<KeyValuePair<string, double?>> metrics)
    {
        Dictionary<string, double?> kept = [];
        foreach ((string name, double? value) in metrics.Take(MaxMetrics))
        {
            string shown = UntrustedText.Printable(name[..Math.Min(name.Length, MaxNameLength)]);
            kept[shown] = value is { } number && double.IsFinite(number) ? number : null;
        }

        return new Evaluation(step, kept);
    }
}
