namespace Dpwa.Benchmarks.Learning;

/// <summary>A figure that a <see cref="Table"/> compares.</summary>
/// <param name="Of">Returns the figure of a model.</param>
/// <param name="Digits">The number of digits after the decimal point.</param>
/// <param name="Comparison">The title of the last column, which compares the merged model to an all-reduce with the same seed.</param>
/// <param name="Compare">Compares the figure of an all-reduce to that of gossip averaging.</param>
/// <param name="ComparisonDigits">The number of digits of the comparison.</param>
internal sealed record Figure(
    Func<Learned, double> Of, int Digits, string Comparison, Func<double?, double?, double?> Compare, int ComparisonDigits)
{
    /// <summary>Virtual seconds to the target.</summary>
    public static Figure Seconds { get; } =
        new(learned => learned.Seconds, 0, "times as fast", (allReduce, gossip) => allReduce / gossip, 1);

    /// <summary>The accuracy at the end, in percent.</summary>
    public static Figure Accuracy { get; } =
        new(learned => 100 * learned.Accuracy, 1, "points", (allReduce, gossip) => gossip - allReduce, 1);
}
