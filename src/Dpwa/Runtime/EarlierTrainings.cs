using System.Collections.Concurrent;
using Dpwa.Algorithms;
using Dpwa.Model;

namespace Dpwa.Runtime;

/// <summary>
/// Remembers the trainings that this process has finished, so that a program can train one model after another, such as the
/// folds of a cross-validation. Its next connection begins a new training, although peers may still be in the last one.
/// </summary>
internal sealed class EarlierTrainings
{
    private readonly ConcurrentDictionary<(string Cluster, string Worker), Lineage> _last = new();

    public static EarlierTrainings OfThisProcess { get; } = new();

    /// <summary>Returns the training that a new connection of a worker begins.</summary>
    public Lineage After(DpwaOptions options, DpwaNode self) =>
        _last.TryGetValue(Key(options, self), out Lineage last) ? last.Following() : default;

    /// <summary>Notes that a worker's connection has been closed.</summary>
    public void Ended(DpwaOptions options, DpwaNode self, Lineage training)
    {
        // Without a fixed address or a common place, nobody can tell whether the next connection is the same worker.
        if (self.Port != 0 || options.Members is not null)
            _last[Key(options, self)] = training;
    }

    private static (string, string) Key(DpwaOptions options, DpwaNode self) => (options.Cluster, $"{self} {options.Members}");
}
