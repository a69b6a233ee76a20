using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Progress;

namespace Dpwa.Benchmarks.Learning;

/// <summary>Fixed divisions of a data set, so that all methods see the same batches. Each returns a worker's samples of an epoch.</summary>
internal static class Partitions
{
    /// <summary>Shuffles the data set in each epoch, and splits it evenly (IID).</summary>
    public static Func<int, int[]> ByIndex(DataShard shard, int samples, long seed) => epoch =>
    {
        var order = new Permutation(samples, seed, 0, epoch);
        return [.. Enumerable.Range(0, samples).Where(i => i % shard.WorldSize == shard.Rank).Select(i => (int)order[i])];
    };

    /// <summary>Sorts the samples by label, and gives each worker one contiguous part (non-IID).</summary>
    public static Func<int, int[]> ByLabel(DataShard shard, int[] labels, long seed)
    {
        int[] sorted = [.. Enumerable.Range(0, labels.Length).OrderBy(i => labels[i])];
        int part = Shuffled(Enumerable.Range(0, shard.WorldSize), seed)[shard.Rank];
        int[] own = sorted[(part * sorted.Length / shard.WorldSize)..((part + 1) * sorted.Length / shard.WorldSize)];
        return epoch => Shuffled(own, seed, 0, shard.Rank, epoch);
    }

    private static int[] Shuffled(IEnumerable<int> values, params ReadOnlySpan<long> seeds)
    {
        int[] shuffled = [.. values];
        new Random((int)XxHash3.HashToUInt64(MemoryMarshal.AsBytes(seeds))).Shuffle(shuffled);
        return shuffled;
    }
}
