using Dpwa.Progress;

namespace Dpwa.Data;

/// <summary>
/// Maps positions in the plan, which run through all epochs, to indices in a data set that is shuffled in each epoch.
/// </summary>
internal sealed class EpochOrder(int samples)
{
    /// <summary>A worker reads its own chunks and those of a straggler, which may lie in different epochs.</summary>
    private const int MaxKept = 3;

    private readonly List<((long Seed, int Epoch) Key, int[] Deck)> _kept = [];

    public int[] IndicesOf(DrawnBatch batch)
    {
        int[] indices = new int[batch.Count];
        Span<int> left = indices;
        foreach ((long first, int count) in batch.Samples)
        {
            for (long at = first, end = first + count; at < end;)
            {
                ReadOnlySpan<int> rest = DeckOf((batch.Plan.Seed, (int)(at / samples))).AsSpan((int)(at % samples));
                int taken = (int)Math.Min(rest.Length, end - at);
                rest[..taken].CopyTo(left);
                left = left[taken..];
                at += taken;
            }
        }

        return indices;
    }

    private int[] DeckOf((long Seed, int Epoch) key)
    {
        if (_kept.Find(kept => kept.Key == key).Deck is { } known)
            return known;
        if (_kept.Count == MaxKept)
            _kept.RemoveAt(0);
        _kept.Add((key, ShardedSampler.Deck(default, samples, key.Seed, key.Epoch)));
        return _kept[^1].Deck;
    }
}
