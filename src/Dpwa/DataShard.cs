using Dpwa.Configuration;

namespace Dpwa;

/// <summary>The rank of a worker and the world size, which together select the worker's part of the training data.</summary>
internal readonly record struct DataShard(int Rank, int WorldSize)
{
    /// <summary>
    /// Returns the shard of a named worker. The rank is the worker's position in <see cref="DpwaOptions.Workers"/>. With
    /// <see cref="DiscoveryOptions.Gossip"/>, it follows from the name instead: w1 has rank 0.
    /// </summary>
    /// <exception cref="DpwaConfigurationException">No worker has this name.</exception>
    public static DataShard Of(DpwaOptions options, string name)
    {
        int index = options.IndexOf(name);
        return options.Discovery?.Gossip is { } workers
            ? new(WorkerNames.IndexOf(name, workers) ?? 0, workers) : new(index, options.Workers.Count);
    }
}
