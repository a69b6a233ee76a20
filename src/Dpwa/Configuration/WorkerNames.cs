using System.Globalization;

namespace Dpwa.Configuration;

/// <summary>
/// Maps between ranks and the names w1 to wN, for runs whose workers learn each other's addresses by gossip. Every worker
/// knows all names from the start, so a peer's list cannot add a worker.
/// </summary>
internal static class WorkerNames
{
    public const int MaxWorkers = 4096;

    /// <summary>Returns the name of a rank: w1 for rank 0.</summary>
    public static string NameOf(int index) => string.Create(CultureInfo.InvariantCulture, $"w{index + 1}");

    /// <summary>Returns the rank for a name, or null if the name is not one of w1 to wN.</summary>
    public static int? IndexOf(string name, int workers)
    {
        if (name is not ['w', not '0', ..])
            return null;
        if (!int.TryParse(name.AsSpan(1), NumberStyles.None, CultureInfo.InvariantCulture, out int number))
            return null;
        int rank = number - 1;
        return number <= workers && name == NameOf(rank) ? rank : null;
    }

    /// <summary>Returns all workers. With gossip discovery, workers that the options do not list have no address yet.</summary>
    public static IReadOnlyList<WorkerAddress> AllWorkers(DpwaOptions options)
    {
        if (options.Discovery?.Gossip is not { } workers)
            return options.Workers;
        var listed = options.Workers.ToDictionary(worker => worker.Name, StringComparer.Ordinal);
        return [.. Enumerable.Range(0, workers).Select(NameOf).Select(name => listed.GetValueOrDefault(name) ?? new(name, "", 0))];
    }
}
