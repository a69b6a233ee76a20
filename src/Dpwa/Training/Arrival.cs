using Dpwa.Membership;

namespace Dpwa.Training;

/// <summary>The start of a worker's process. All workers see the same values, so they agree on which of two came first.</summary>
/// <param name="Incarnation">The time of the start on the worker's own clock, in ticks.</param>
/// <param name="Rank">Its rank.</param>
/// <param name="Name">Its name, for workers that have found each other without ranks.</param>
internal readonly record struct Arrival(ulong Incarnation, int Rank, string Name)
{
    /// <summary>Workers that start within this time start together. That also covers the usual skew of their clocks.</summary>
    public static readonly TimeSpan SameStart = TimeSpan.FromSeconds(10);

    public static Arrival Of(WorkerEntry worker) => new(worker.Incarnation, worker.Rank, worker.Name);

    public bool IsTogetherWith(in Arrival other) => Math.Abs((double)Incarnation - other.Incarnation) <= SameStart.Ticks;

    /// <summary>Returns true if this worker has started earlier than another, or together with it and has the lower rank.</summary>
    public bool Precedes(in Arrival other)
    {
        if (!IsTogetherWith(other))
            return Incarnation < other.Incarnation;
        if (Rank != other.Rank)
            return Rank < other.Rank;
        return string.CompareOrdinal(Name, other.Name) < 0;
    }
}
