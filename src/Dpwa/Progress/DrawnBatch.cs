using System.Numerics;

namespace Dpwa.Progress;

/// <summary>A range of positions, counted through all epochs, in the common data set or in this worker's own.</summary>
internal readonly record struct SampleRange(long First, int Count);

/// <summary>The samples of one batch.</summary>
/// <param name="Plan">The plan under which they were drawn.</param>
/// <param name="Samples">The samples to read.</param>
/// <param name="Claims">The entries for the ledger, once they have been trained on. Repeated samples have none.</param>
internal sealed record DrawnBatch(TrainingPlan Plan, List<SampleRange> Samples, List<StripeRange> Claims)
{
    /// <summary>The shard of a stream that the positions refer to.</summary>
    public int Shard { get; init; }

    /// <summary>The number of samples in a pass over that shard or the divided data, or <see cref="StreamLengths.Unknown"/>.</summary>
    public long ShardLength { get; init; } = Plan.Terms.Samples;

    /// <summary>The first position in the shard that a later batch can have, unless work is lost or samples are repeated.</summary>
    public long FirstUnread { get; init; }

    /// <summary>The size of the batch. For a stream, the caller repeats samples that it has at hand if there are fewer positions.</summary>
    public int Count { get; init; }

    /// <summary>The number of leading samples that the model has not trained on.</summary>
    public int Fresh => Claims.Count == 0 ? 0 : Samples.Take(Claims.Count).Sum(range => range.Count);

    /// <summary>What all workers must agree on to read the same samples: the seed, the first worker's batch size and the shards.</summary>
    public (long Seed, int FirstBatch, int Shards) Order => (Plan.Seed, Plan.Batch, Plan.Shards);

    /// <summary>Writes the positions of the samples, and returns their number.</summary>
    public int CopyPositionsTo(Span<long> positions)
    {
        int filled = 0;
        foreach ((long first, int count) in Samples)
        {
            for (long at = first; at < first + count; at++)
                positions[filled++] = at;
        }

        return filled;
    }

    /// <summary>Returns the samples' indices in a data set of this size, which is shuffled in each epoch unless told otherwise.</summary>
    public T[] IndicesIn<T>(long samples, bool shuffles = true)
        where T : IBinaryInteger<T>
    {
        var indices = new T[Count];
        int filled = 0;
        foreach ((long first, int count) in Samples)
        {
            for (long at = first; at < first + count; at++)
                indices[filled++] = T.CreateChecked(shuffles ? Permutation.IndexAt(at, samples, Plan.Seed) : at % samples);
        }

        return indices;
    }

    /// <summary>Adds the samples to a ledger, unless the ledger has switched to another plan.</summary>
    public void AddTo(Ledger ledger)
    {
        if (ledger.Plan == Plan)
            Claims.ForEach(claim => ledger.Add(claim));
    }
}
