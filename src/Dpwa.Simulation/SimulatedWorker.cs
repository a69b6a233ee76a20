using Dpwa.Training;

namespace Dpwa.Simulation;

/// <summary>The place of a worker in a <see cref="MethodComparison"/>, from which its trainer chooses data and learning rates.</summary>
public sealed class SimulatedWorker
{
    private readonly Func<double> _progress;
    private readonly Func<TrainingSimulation?> _simulation;

    internal SimulatedWorker(DataShard shard, Func<double> progress, Func<TrainingSimulation?> simulation)
    {
        Shard = shard;
        _progress = progress;
        _simulation = simulation;
    }

    /// <summary>The worker's share of the data.</summary>
    internal DataShard Shard { get; }

    /// <summary>The rank of the worker, from 0 to <see cref="WorldSize"/> − 1.</summary>
    public int Rank => Shard.Rank;

    /// <summary>The number of workers, which is 1 for the method <c>alone</c>.</summary>
    public int WorldSize => Shard.WorldSize;

    /// <summary>The fraction of <see cref="MethodComparison.Duration"/> that has passed, from 0 to 1. Read it in each step.</summary>
    public double Progress => _progress();

    /// <summary>Does what <see cref="DpwaConnection.Scale"/> does in real training. It changes nothing in the two baselines.</summary>
    /// <param name="optimizer">The kind of your optimizer.</param>
    /// <param name="ddpRanks">The number of steps of any workers that make one step of the recipe.</param>
    /// <param name="ownDataSize">
    /// The size of this worker's own data set, or 0 if the workers share one. Its share of all data then replaces the formula.
    /// </param>
    /// <exception cref="ArgumentOutOfRangeException"><paramref name="ddpRanks"/> is less than 1, or the size is negative.</exception>
    public OptimizerScale Scale(OptimizerKind optimizer, int ddpRanks = 1, long ownDataSize = 0)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(ddpRanks, 1);
        ArgumentOutOfRangeException.ThrowIfNegative(ownDataSize);
        return Scale(optimizer, ddpRanks, ownDataSize, slope: null);
    }

    /// <summary>Returns the scale for an adapter that measures the slope.</summary>
    internal OptimizerScale Scale(OptimizerKind optimizer, int ddpRanks, long ownDataSize, Slope? slope) =>
        _simulation()?.Scale(Rank, optimizer, slope, Progress, ddpRanks, ownDataSize) ?? OptimizerScale.None;
}
