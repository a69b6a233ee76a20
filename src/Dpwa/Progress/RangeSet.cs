using System.Runtime.InteropServices;

namespace Dpwa.Progress;

/// <summary>The samples of a stripe from one cursor up to another.</summary>
internal readonly record struct StripeRange(int Stripe, long Start, long End)
{
    public long Length => End - Start;
}

/// <summary>A set of a plan's samples, as sorted ranges that do not touch. It allocates only when it outgrows its list.</summary>
/// <remarks>
/// A set has to fit into a message. Beyond <see cref="MaxRanges"/>, the two closest ranges of a stripe are therefore joined, which adds the
/// samples between them.
/// </remarks>
internal sealed class RangeSet
{
    /// <summary>The limit of the ranges, unless each is in a stripe of its own. Sparse gossip has up to 1,024 stripes.</summary>
    public const int MaxRanges = 1280;

    private readonly List<StripeRange> _ranges = [];

    public ReadOnlySpan<StripeRange> Ranges => CollectionsMarshal.AsSpan(_ranges);

    /// <summary>The number of samples.</summary>
    public long Length { get; private set; }

    public bool IsEmpty => Length == 0;

    /// <summary>Returns the number of ranges that a valid set can have.</summary>
    public static int MaxRangesIn(int stripes) => Math.Max(MaxRanges, stripes);

    /// <summary>Returns the ranges of a stripe.</summary>
    public ReadOnlySpan<StripeRange> In(int stripe) =>
        Ranges[FirstEndingAtOrAfter(stripe, cursor: 0)..FirstEndingAtOrAfter(stripe + 1, cursor: 0)];

    /// <summary>Returns the number of samples in a stripe.</summary>
    public long LengthIn(int stripe)
    {
        long length = 0;
        foreach (StripeRange range in In(stripe))
            length += range.Length;
        return length;
    }

    public void Clear()
    {
        _ranges.Clear();
        Length = 0;
    }

    public void CopyFrom(RangeSet other)
    {
        _ranges.Clear();
        _ranges.AddRange(other.Ranges);
        Length = other.Length;
    }

    public void Add(StripeRange range)
    {
        if (range.Length <= 0)
            return;

        // The new range absorbs all that overlap it, or that merely touch one of its ends.
        int index = FirstEndingAtOrAfter(range.Stripe, range.Start);
        while (StartsBefore(index, range.Stripe, range.End + 1))
        {
            StripeRange touched = TakeAt(index);
            range = new StripeRange(range.Stripe, Math.Min(range.Start, touched.Start), Math.Max(range.End, touched.End));
        }

        Insert(index, range);
        JoinClosestIfTooMany();
    }

    public void Remove(StripeRange range)
    {
        if (range.Length <= 0)
            return;

        // Each overlapping range is taken out, and its parts outside the removed range are put back.
        int index = FirstEndingAtOrAfter(range.Stripe, range.Start + 1);
        while (StartsBefore(index, range.Stripe, range.End))
        {
            StripeRange cut = TakeAt(index);
            if (cut.Start < range.Start)
                Insert(index++, cut with { End = range.Start });
            if (cut.End > range.End)
                Insert(index++, cut with { Start = range.End });
        }

        JoinClosestIfTooMany();
    }

    /// <summary>Removes the samples of a stripe before a cursor, except those that are in another set.</summary>
    public void RemoveBefore(int stripe, long cursor, RangeSet except)
    {
        long start = 0;
        foreach (StripeRange kept in except.In(stripe))
        {
            Remove(new StripeRange(stripe, start, Math.Min(kept.Start, cursor)));
            start = kept.End;
        }

        Remove(new StripeRange(stripe, start, cursor));
    }

    public void UnionWith(RangeSet other)
    {
        foreach (StripeRange range in other.Ranges)
            Add(range);
    }

    public void ExceptWith(RangeSet other)
    {
        foreach (StripeRange range in other.Ranges)
            Remove(range);
    }

    public void IntersectWith(RangeSet other)
    {
        for (int index = 0; index < _ranges.Count;)
        {
            int stripe = _ranges[index].Stripe;
            RemoveBefore(stripe, long.MaxValue, except: other);
            index = FirstEndingAtOrAfter(stripe + 1, cursor: 0);
        }
    }

    /// <summary>Returns the index of the first range that ends at a cursor of a stripe, or later.</summary>
    private int FirstEndingAtOrAfter(int stripe, long cursor)
    {
        int low = 0;
        int high = _ranges.Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if ((_ranges[middle].Stripe, _ranges[middle].End).CompareTo((stripe, cursor)) < 0)
                low = middle + 1;
            else
                high = middle;
        }

        return low;
    }

    private bool StartsBefore(int index, int stripe, long cursor) =>
        index < _ranges.Count && _ranges[index].Stripe == stripe && _ranges[index].Start < cursor;

    private void Insert(int index, StripeRange range)
    {
        _ranges.Insert(index, range);
        Length += range.Length;
    }

    private StripeRange TakeAt(int index)
    {
        StripeRange range = _ranges[index];
        _ranges.RemoveAt(index);
        Length -= range.Length;
        return range;
    }

    private void JoinClosestIfTooMany()
    {
        if (_ranges.Count <= MaxRanges)
            return;
        var shortest = new StripeRange(Stripe: -1, Start: 0, End: long.MaxValue);
        for (int i = 1; i < _ranges.Count; i++)
        {
            var between = new StripeRange(_ranges[i].Stripe, _ranges[i - 1].End, _ranges[i].Start);
            if (_ranges[i - 1].Stripe == between.Stripe && between.Length < shortest.Length)
                shortest = between;
        }

        if (shortest.Stripe >= 0)
            Add(shortest);
    }
}
