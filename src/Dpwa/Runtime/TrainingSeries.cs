using System.Collections.Concurrent;
using Dpwa.Algorithms;
using Dpwa.Model;

namespace Dpwa.Runtime;

/// <summary>
/// Remembers how the trainings of a process have ended. After a final merge, the next connection begins a new training, such as the next
/// fold of a cross-validation, although peers may still be in the last one. Without one, as after an exception, it rejoins its peers.
/// </summary>
internal sealed class TrainingSeries
{
    /// <summary>For each worker that has trained, the lineage of its next connection, and whether that rejoins a training.</summary>
    private readonly ConcurrentDictionary<(string Cluster, string Worker), (Lineage, bool)> _next = new();

    public static TrainingSeries OfThisProcess { get; } = new();

    /// <summary>Returns how a new connection begins. The first one of a process joins any training.</summary>
    public (Lineage Lineage, bool IsRejoining) Next(DpwaOptions options, DpwaNode self) => _next.GetValueOrDefault(Key(options, self));

    /// <summary>Notes that a worker's connection has been closed.</summary>
    public void Closed(DpwaOptions options, DpwaNode self, Lineage lineage, bool hasMerged)
    {
        // Without a fixed address or a common place, nobody can tell whether the next connection is the same worker.
        if (self.Port != 0 || options.Members is not null)
            _next[Key(options, self)] = hasMerged ? (lineage.Following(), false) : (lineage with { Origin = 0 }, true);
    }

    private static (string, string) Key(DpwaOptions options, DpwaNode self) => (options.Cluster, $"{self} {options.Members}");
}
