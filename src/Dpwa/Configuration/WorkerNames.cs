using System.Globalization;

namespace Dpwa.Configuration;

/// <summary>
/// The places of a training whose workers learn each other's addresses by gossip. A place is a name, w1 to wN, and a share of the data. All
/// know these from the start, so no list from a peer can add a worker.
/// </summary>
internal static class WorkerNames
{
    public const int MaxWorkers = 4096;

    /// <summary>Returns the name of the worker with an index from 0.</summary>
    public static string NameOf(int index) => string.Create(CultureInfo.InvariantCulture, $"w{index + 1}");

    /// <summary>Returns the index of a worker from 0; null if no place has this name.</summary>
    public static int? IndexOf(string name, int workers) =>
        name is ['w', not '0', ..] && int.TryParse(name.AsSpan(1), NumberStyles.None, CultureInfo.InvariantCulture, out int number)
            && number <= workers && name == NameOf(number - 1)
            ? number - 1
            : null;

    /// <summary>Returns all workers of the options. With gossip, those that they do not list have no address.</summary>
    public static IReadOnlyList<WorkerAddress> AllWorkers(DpwaOptions options)
    {
        if (options.Discovery?.Gossip is not { } workers)
            return options.Workers;
        var listed = options.Workers.ToDictionary(worker => worker.Name, StringComparer.Ordinal);
        return [.. Enumerable.Range(0, workers).Select(NameOf).Select(name => listed.GetValueOrDefault(name) ?? new(name, "", 0))];
    }
}
