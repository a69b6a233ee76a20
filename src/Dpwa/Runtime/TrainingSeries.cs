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
    /// <summary>For each worker that has trained, the lineage of its next connection. The default joins any training.</summary>
    private readonly ConcurrentDictionary<(string Cluster, string Worker), Lineage> _next = new();

    public static TrainingSeries OfThisProcess { get; } = new();

    /// <summary>Returns the lineage with which a new connection begins; null if it is the worker's first.</summary>
    public Lineage? Next(DpwaOptions options, DpwaNode self) => _next.TryGetValue(Key(options, self), out Lineage next) ? next : null;

    /// <summary>Notes that a worker's connection has been closed.</summary>
    public void Closed(DpwaOptions options, DpwaNode self, Lineage lineage, bool hasMerged)
    {
        // Without a fixed address or a common place, nobody can tell whether the next connection is the same worker.
        if (self.Port != 0 || options.Members is not null)
            _next[Key(options, self)] = hasMerged ? lineage.Following() : default;
    }

    private static (string, string) Key(DpwaOptions options, DpwaNode self) => (options.Cluster, $"{self} {options.Members}");
}
