using System.Runtime.InteropServices;

namespace Dpwa.Run.Progress;

/// <summary>The samples of a lane from one cursor up to another.</summary>
internal readonly record struct LaneRange(int Lane, long Start, long End)
{
    public long Length => End - Start;
}

/// <summary>A set of a plan's samples, as sorted ranges that do not touch. It allocates only when it outgrows its list.</summary>
/// <remarks>
/// A set has to fit into a message. Beyond <see cref="MaxRanges"/>, the two closest ranges of a lane are therefore joined, which adds the
/// samples between them.
/// </remarks>
internal sealed class RangeSet
{
    /// <summary>The limit of the ranges, unless each is in a lane of its own. Sparse gossip has up to 1,024 lanes.</summary>
    public const int MaxRanges = 1280;

    private readonly List<LaneRange> _ranges = [];

    public ReadOnlySpan<LaneRange> Ranges => CollectionsMarshal.AsSpan(_ranges);

    /// <summary>The number of samples.</summary>
    public long Length { get; private set; }

    public bool IsEmpty => Length == 0;

    /// <summary>Returns the ranges of a lane.</summary>
    public ReadOnlySpan<LaneRange> In(int lane) =>
        Ranges[FirstEndingAtOrAfter(lane, cursor: 0)..FirstEndingAtOrAfter(lane + 1, cursor: 0)];

    /// <summary>Returns the number of samples in a lane.</summary>
    public long LengthIn(int lane)
    {
        long length = 0;
        foreach (LaneRange range in In(lane))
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

    public void Add(LaneRange range)
    {
        if (range.Length <= 0)
            return;

        // The new range absorbs all that overlap it, or that merely touch one of its ends.
        int index = FirstEndingAtOrAfter(range.Lane, range.Start);
        while (StartsBefore(index, range.Lane, range.End + 1))
        {
            LaneRange touched = TakeAt(index);
            range = new LaneRange(range.Lane, Math.Min(range.Start, touched.Start), Math.Max(range.End, touched.End));
        }

        Insert(index, range);
        JoinClosestIfTooMany();
    }

    public void Remove(LaneRange range)
    {
        if (range.Length <= 0)
            return;

        // Each overlapping range is taken out, and its parts outside the removed range are put back.
        int index = FirstEndingAtOrAfter(range.Lane, range.Start + 1);
        while (StartsBefore(index, range.Lane, range.End))
        {
            LaneRange cut = TakeAt(index);
            if (cut.Start < range.Start)
                Insert(index++, cut with { End = range.Start });
            if (cut.End > range.End)
                Insert(index++, cut with { Start = range.End });
        }

        JoinClosestIfTooMany();
    }

    /// <summary>Removes the samples of a lane before a cursor, except those that are in another set.</summary>
    public void RemoveBefore(int lane, long cursor, RangeSet except)
    {
        long start = 0;
        foreach (LaneRange kept in except.In(lane))
        {
            Remove(new LaneRange(lane, start, Math.Min(kept.Start, cursor)));
            start = kept.End;
        }

        Remove(new LaneRange(lane, start, cursor));
    }

    public void UnionWith(RangeSet other)
    {
        foreach (LaneRange range in other.Ranges)
            Add(range);
    }

    public void ExceptWith(RangeSet other)
    {
        foreach (LaneRange range in other.Ranges)
            Remove(range);
    }

    public void IntersectWith(RangeSet other)
    {
        for (int index = 0; index < _ranges.Count;)
        {
            int lane = _ranges[index].Lane;
            RemoveBefore(lane, long.MaxValue, except: other);
            index = FirstEndingAtOrAfter(lane + 1, cursor: 0);
        }
    }

    /// <summary>Returns the index of the first range that ends at a cursor of a lane, or later.</summary>
    private int FirstEndingAtOrAfter(int lane, long cursor)
    {
        int low = 0;
        int high = _ranges.Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if ((_ranges[middle].Lane, _ranges[middle].End).CompareTo((lane, cursor)) < 0)
                low = middle + 1;
            else
                high = middle;
        }

        return low;
    }

    private bool StartsBefore(int index, int lane, long cursor) =>
        index < _ranges.Count && _ranges[index].Lane == lane && _ranges[index].Start < cursor;

    private void Insert(int index, LaneRange range)
    {
        _ranges.Insert(index, range);
        Length += range.Length;
    }

    private LaneRange TakeAt(int index)
    {
        LaneRange range = _ranges[index];
        _ranges.RemoveAt(index);
        Length -= range.Length;
        return range;
    }

    private void JoinClosestIfTooMany()
    {
        if (_ranges.Count <= MaxRanges)
            return;
        var shortest = new LaneRange(Lane: -1, Start: 0, End: long.MaxValue);
        for (int i = 1; i < _ranges.Count; i++)
        {
            var between = new LaneRange(_ranges[i].Lane, _ranges[i - 1].End, _ranges[i].Start);
            if (_ranges[i - 1].Lane == between.Lane && between.Length < shortest.Length)
                shortest = between;
        }

        if (shortest.Lane >= 0)
            Add(shortest);
    }
}
