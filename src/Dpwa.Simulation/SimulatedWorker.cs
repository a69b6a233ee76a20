namespace Dpwa.Simulation;

/// <summary>The place of a worker in a <see cref="MethodComparison"/>, from which its trainer chooses data and learning rates.</summary>
public sealed class SimulatedWorker
{
    private readonly Func<double> _progress;

    internal SimulatedWorker(DataShard shard, Func<double> progress)
    {
        Shard = shard;
        _progress = progress;
    }

    /// <summary>The worker's share of the data.</summary>
    internal DataShard Shard { get; }

    /// <summary>The rank of the worker, from 0 to <see cref="WorldSize"/> − 1.</summary>
    public int Rank => Shard.Rank;

    /// <summary>The number of workers, which is 1 for the method <c>alone</c>.</summary>
    public int WorldSize => Shard.WorldSize;

    /// <summary>The fraction of <see cref="MethodComparison.Duration"/> that has passed, from 0 to 1. Read it in each step.</summary>
    public double Progress => _progress();
}
