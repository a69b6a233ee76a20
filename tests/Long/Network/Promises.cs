using System.Globalization;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Checks what must hold for every step of every worker, whatever happens to the others. <c>Mixer</c> in
/// Dpwa.TestWorker explains the parameters.
/// </summary>
internal static class Promises
{
    // A busy machine may suspend a thread for this long. A step without a deadline would be blocked for minutes.
    private static readonly TimeSpan Slack = TimeSpan.FromSeconds(5);

    // Ten times the rounding error. The values of two workers, or of one worker in two steps, differ by far more.
    private const double Rounding = 1e-5;

    /// <summary>
    /// Checks that all parameters are whole and a convex combination of the workers' targets, and that no step was
    /// blocked beyond the deadline.
    /// </summary>
    /// <param name="cluster">The cluster whose output to check.</param>
    /// <param name="deadline">The deadline of an exchange.</param>
    /// <param name="frozen">The worker that was suspended, whose steps may take longer.</param>
    public static void AreKept(Cluster cluster, TimeSpan deadline, string? frozen = null)
    {
        foreach (string name in cluster.Names)
        {
            foreach (string? line in cluster.OutputOf(name).Where(line => line.StartsWith("step ", StringComparison.Ordinal)))
            {
                (double lowest, double highest) = (After(line, "from"), After(line, "to"));
                Assert.True(highest - lowest <= Rounding * highest, $"{name} has torn parameters: {line}");
                Assert.True(
                    lowest >= 1 - Rounding && highest <= cluster.Names.Count * (1 + Rounding),
                    $"{name} has left the values that can be mixed: {line}");
                Assert.True(
                    name == frozen || After(line, "held") <= (deadline + Slack).TotalMilliseconds, $"{name} was held for too long: {line}");
            }
        }
    }

    private static double After(string line, string word)
    {
        string[] words = line.Split(' ');
        return double.Parse(words[Array.IndexOf(words, word) + 1], CultureInfo.InvariantCulture);
    }
}
