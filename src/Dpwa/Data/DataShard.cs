using Dpwa.Configuration;
using Dpwa.Protocol;

namespace Dpwa.Data;

/// <summary>A worker's share of the training data, given by its rank and the world size.</summary>
public readonly record struct DataShard
{
    /// <summary>Creates the share of one worker.</summary>
    /// <param name="rank">The worker's rank, from 0.</param>
    /// <param name="worldSize">The number of workers, at least 1.</param>
    /// <exception cref="ArgumentOutOfRangeException">A number is out of range.</exception>
    public DataShard(int rank, int worldSize)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(worldSize, 1);
        ArgumentOutOfRangeException.ThrowIfNegative(rank);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(rank, worldSize);
        Rank = rank;
        WorldSize = worldSize;
    }

    /// <summary>The worker's rank, from 0.</summary>
    public int Rank { get; }

    /// <summary>The number of workers.</summary>
    public int WorldSize { get; }

    /// <summary>
    /// Determines the order of the data if each worker trains on all of them, because workers come and go; otherwise,
    /// 0.
    /// </summary>
    internal ulong Order { get; init; }

    /// <summary>
    /// Returns the share of a worker. Its rank is its position in the configuration's list of workers, or with
    /// <see cref="DiscoveryOptions.Gossip"/> the one in its name.
    /// </summary>
    /// <exception cref="DpwaConfigurationException">No worker has this name.</exception>
    public static DataShard Of(DpwaOptions options, string name)
    {
        ArgumentNullException.ThrowIfNull(options);
        int index = options.IndexOf(name);
        return options.Discovery?.Gossip is { } workers
            ? new(WorkerNames.IndexOf(name, workers) ?? 0, workers) : new(index, options.Workers.Count);
    }

    /// <summary>Returns all of the data, in an order that depends on the worker's name.</summary>
    internal static DataShard OfAll(string name) => new(0, 1) { Order = MessageHeader.IdOf(name) };
}
