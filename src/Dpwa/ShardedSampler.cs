using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Run.Progress;

namespace Dpwa;

/// <summary>Restricts a worker to its part of a data set, like PyTorch's <c>DistributedSampler</c>.</summary>
/// <remarks>
/// Each worker computes its indices from a common seed, without communication. The parts of an epoch do not overlap, and
/// together they cover the data set. The split is fixed: if fast workers should read the samples of slow or failed ones,
/// use <see cref="DpwaConnection.Batches"/> instead.
/// </remarks>
internal sealed class ShardedSampler
{
    private readonly Func<int, int[]> _epoch;

    private ShardedSampler(int count, Func<int, int[]> epoch) => (Count, _epoch) = (count, epoch);

    /// <summary>The number of samples that this worker trains on in each epoch.</summary>
    public int Count { get; }

    /// <summary>
    /// Creates a sampler that shuffles the data set in each epoch and splits it evenly (IID). The workers' sample counts
    /// differ by at most 1.
    /// </summary>
    /// <param name="shard">The worker's rank and world size.</param>
    /// <param name="samples">The number of samples in the data set.</param>
    /// <param name="seed">The random seed. It must be the same on all workers.</param>
    /// <exception cref="ArgumentOutOfRangeException"><paramref name="samples"/> is negative.</exception>
    public static ShardedSampler ByIndex(DataShard shard, int samples, long seed = 0)
    {
        // The shard may be `default`.
        ArgumentOutOfRangeException.ThrowIfLessThan(shard.WorldSize, 1, nameof(shard));
        ArgumentOutOfRangeException.ThrowIfNegative(samples);
        int count = (int)(((long)samples - shard.Rank + shard.WorldSize - 1) / shard.WorldSize);
        return new(count, epoch =>
        {
            var order = new Permutation(samples, seed, 0, epoch);
            int[] own = new int[count];
            for (int i = 0; i < count; i++)
                own[i] = (int)order[shard.Rank + (long)i * shard.WorldSize];
            return own;
        });
    }

    /// <summary>
    /// Creates a sampler that gives each worker a fixed part of the data with only a few of the labels, for experiments
    /// with non-IID data.
    /// </summary>
    /// <remarks>
    /// The samples are sorted by label and cut into equal pieces, and each worker gets <paramref name="piecesPerWorker"/>
    /// random pieces. A worker's samples are shuffled in each epoch. The workers' sample counts differ by at most
    /// <paramref name="piecesPerWorker"/>.
    /// </remarks>
    /// <param name="shard">The worker's rank and world size.</param>
    /// <param name="labels">The label of each sample.</param>
    /// <param name="seed">The random seed. It must be the same on all workers.</param>
    /// <param name="piecesPerWorker">
    /// The number of pieces per worker. The default, 1, gives the most skewed split. With more pieces, each worker sees
    /// more labels.
    /// </param>
    /// <exception cref="ArgumentOutOfRangeException"><paramref name="piecesPerWorker"/> is below 1.</exception>
    public static ShardedSampler ByLabel(DataShard shard, ReadOnlySpan<int> labels, long seed = 0, int piecesPerWorker = 1)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(shard.WorldSize, 1, nameof(shard));
        ArgumentOutOfRangeException.ThrowIfLessThan(piecesPerWorker, 1);
        int[] keys = labels.ToArray();
        int[] sorted = [.. Enumerable.Range(0, keys.Length).OrderBy(i => keys[i])];
        int[] pieces = Shuffled(Enumerable.Range(0, checked(shard.WorldSize * piecesPerWorker)), seed);
        int[] own = [.. pieces.Skip(shard.Rank * piecesPerWorker).Take(piecesPerWorker)
            .SelectMany(piece => sorted[StartOf(piece)..StartOf(piece + 1)])];
        return new(own.Length, epoch => Shuffled(own, seed, 0, shard.Rank, epoch));

        int StartOf(int piece) => (int)((long)piece * sorted.Length / pieces.Length);
    }

    /// <summary>
    /// Returns the <see cref="Count"/> indices of this worker's samples in an epoch, in training order. Epochs count from
    /// 0.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException"><paramref name="epoch"/> is negative.</exception>
    public int[] Epoch(int epoch)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(epoch);
        return _epoch(epoch);
    }

    /// <summary>Shuffles in an order that depends only on these numbers, so that all workers get the same.</summary>
    private static int[] Shuffled(IEnumerable<int> values, params ReadOnlySpan<long> seeds)
    {
        int[] shuffled = [.. values];
        new Random((int)XxHash3.HashToUInt64(MemoryMarshal.AsBytes(seeds))).Shuffle(shuffled);
        return shuffled;
    }
}
