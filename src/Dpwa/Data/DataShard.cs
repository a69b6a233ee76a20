using Dpwa.Configuration;
using Dpwa.Protocol;

namespace Dpwa.Data;

/// <summary>A worker's share of the training data, given by its number among the workers.</summary>
public readonly record struct DataShard
{
    /// <summary>Creates the share of one worker.</summary>
    /// <param name="worker">The worker's number, from 0.</param>
    /// <param name="workers">The number of workers, at least 1.</param>
    /// <exception cref="ArgumentOutOfRangeException">A number is out of range.</exception>
    public DataShard(int worker, int workers)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(workers, 1);
        ArgumentOutOfRangeException.ThrowIfNegative(worker);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(worker, workers);
        Worker = worker;
        Workers = workers;
    }

    /// <summary>The worker's number, from 0.</summary>
    public int Worker { get; }

    /// <summary>The number of workers.</summary>
    public int Workers { get; }

    /// <summary>
    /// Determines the order of the data if each worker trains on all of them, because workers come and go; otherwise,
    /// 0.
    /// </summary>
    internal ulong Order { get; init; }

    /// <summary>
    /// Returns the share of a worker. Its number is its position in the configuration's list of workers, or with
    /// <see cref="MembersOptions.Gossip"/> the one in its name.
    /// </summary>
    /// <exception cref="DpwaConfigurationException">No worker has this name.</exception>
    public static DataShard Of(DpwaOptions options, string name)
    {
        ArgumentNullException.ThrowIfNull(options);
        int index = options.IndexOf(name);
        return options.Members?.Gossip is { } workers ? new(Places.IndexOf(name, workers) ?? 0, workers) : new(index, options.Nodes.Count);
    }

    /// <summary>Returns all of the data, in an order that depends on the worker's name.</summary>
    internal static DataShard OfAll(string name) => new(0, 1) { Order = MessageHeader.IdOf(name) };
}
