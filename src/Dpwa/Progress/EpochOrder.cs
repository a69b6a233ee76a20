using System.Numerics;

namespace Dpwa.Progress;

/// <summary>Maps positions in the plan, which run through all epochs, to indices in a data set.</summary>
internal static class EpochOrder
{
    /// <summary>Returns the indices of a batch in a data set of this size, which is shuffled in each epoch unless told otherwise.</summary>
    public static T[] IndicesOf<T>(DrawnBatch batch, long samples, bool shuffles = true)
        where T : IBinaryInteger<T>
    {
        var indices = new T[batch.Count];
        int filled = 0;
        foreach ((long first, int count) in batch.Samples)
        {
            for (long at = first; at < first + count; at++)
                indices[filled++] = T.CreateChecked(shuffles ? Permutation.IndexAt(at, samples, batch.Plan.Seed) : at % samples);
        }

        return indices;
    }
}
