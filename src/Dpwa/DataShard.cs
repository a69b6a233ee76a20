using Dpwa.Configuration;
using Dpwa.Peers;
using Dpwa.Transport.Wire;

namespace Dpwa;

/// <summary>The rank of a worker and the world size, which together select the worker's part of the training data.</summary>
public readonly record struct DataShard
{
    /// <summary>Creates a shard from a rank and a world size.</summary>
    /// <param name="rank">The worker's rank, from 0 to <paramref name="worldSize"/> − 1.</param>
    /// <param name="worldSize">The number of workers, at least 1.</param>
    /// <exception cref="ArgumentOutOfRangeException">
    /// <paramref name="worldSize"/> is less than 1, or <paramref name="rank"/> is out of range.
    /// </exception>
    public DataShard(int rank, int worldSize)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(worldSize, 1);
        ArgumentOutOfRangeException.ThrowIfNegative(rank);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(rank, worldSize);
        Rank = rank;
        WorldSize = worldSize;
    }

    /// <summary>The worker's rank, from 0 to <see cref="WorldSize"/> − 1.</summary>
    public int Rank { get; }

    /// <summary>The number of workers.</summary>
    public int WorldSize { get; }

    /// <summary>The seed of the sample order for a worker without a rank, which trains on the whole data set; otherwise, 0.</summary>
    internal ulong Order { get; init; }

    /// <summary>
    /// Returns the shard of a named worker. The rank is the worker's position in <see cref="DpwaOptions.Workers"/>. With
    /// <see cref="DiscoveryOptions.Gossip"/>, it follows from the name instead: w1 has rank 0.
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
    internal static DataShard OfAll(string name) => new(0, 1) { Order = NameHash.Of(name) };
}
