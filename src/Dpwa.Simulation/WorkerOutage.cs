namespace Dpwa.Simulation;

/// <summary>
/// A period in which a worker's process does not run. It is killed at the start. At the end, a new process starts from the initial weights
/// and catches up with its peers. To simulate a late join, let the period start at zero.
/// </summary>
/// <param name="Rank">The rank of the worker.</param>
/// <param name="From">The start, in virtual time.</param>
/// <param name="To">The end, in virtual time; null if the worker never returns.</param>
public sealed record WorkerOutage(int Rank, TimeSpan From, TimeSpan? To = null)
{
    /// <summary>
    /// true to suspend the process instead, as when a laptop sleeps. It wakes up with its old model, which must be before the simulation
    /// ends. An all-reduce waits for it.
    /// </summary>
    public bool IsPause { get; init; }

    /// <summary>Returns the kills and the starts in their order. At the same time, kills come first.</summary>
    internal static IEnumerable<Change> ChangesOf(IReadOnlyList<WorkerOutage> outages) => outages
        .Select(outage => new Change(outage.From, outage, Starts: false))
        .Concat(outages.Where(outage => outage.To is not null).Select(outage => new Change(outage.To!.Value, outage, Starts: true)))
        .OrderBy(change => change.Time);

    internal static string? ProblemOf(IReadOnlyList<WorkerOutage> outages, int workers, TimeSpan duration)
    {
        if (outages.Any(outage => outage.Rank < 0 || outage.Rank >= workers || outage.From < TimeSpan.Zero || outage.To <= outage.From))
            return $"An outage needs a rank from 0 to {workers - 1}, a start of at least 0, and an end after its start.";
        if (outages.Any(outage => outage.IsPause && !(outage.To < duration)))
            return "A pause must end before the simulation does.";

        HashSet<int> down = [];
        foreach ((TimeSpan time, (int rank, _, _), bool starts) in ChangesOf(outages))
        {
            if (!(starts ? down.Remove(rank) : down.Add(rank)))
                return $"The outages of rank {rank} overlap.";
            if (down.Count == workers)
                return $"All workers are down after {time.TotalSeconds} s. At least one must run at any time.";
        }

        return null;
    }

    internal readonly record struct Change(TimeSpan Time, WorkerOutage Outage, bool Starts);
}
