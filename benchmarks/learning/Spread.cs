using System.Globalization;

namespace Dpwa.Benchmarks.Learning;

/// <summary>Formats the results of several seeds for a table.</summary>
internal static class Spread
{
    /// <summary>Returns the median of some values, with the lowest and the highest.</summary>
    public static string Of(IEnumerable<double> values, int digits)
    {
        double[] sorted = [.. values.Order()];
        string median = Text((sorted[(sorted.Length - 1) / 2] + sorted[sorted.Length / 2]) / 2);
        return sorted.Length == 1 ? median : $"{median} ({Text(sorted[0])}–{Text(sorted[^1])})";

        string Text(double value) => value.ToString($"F{digits}", CultureInfo.InvariantCulture);
    }
}
