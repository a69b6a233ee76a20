using Dpwa.Transport.Wire;

namespace Dpwa.StateTransfer;

/// <summary>The parts of a model that a download has yet to request. Each of its sources takes the next fragment when it is free.</summary>
internal sealed class MissingRanges
{
    private readonly Lock _lock = new();
    private readonly List<ByteRange> _ranges = [];

    public long Bytes
    {
        get
        {
            lock (_lock)
                return _ranges.Sum(range => range.Length);
        }
    }

    /// <summary>Adds a range, or returns a fragment that has failed.</summary>
    public void Add(ByteRange range)
    {
        lock (_lock)
        {
            if (_ranges is [.., var last] && last.End == range.Start)
                _ranges[^1] = last with { End = range.End };
            else if (_ranges is [var first, ..] && first.Start == range.End)
                _ranges[0] = first with { Start = range.Start };
            else
                _ranges.Add(range);
        }
    }

    /// <summary>Removes a fragment of up to about a number of bytes. Returns null if none is left.</summary>
    public ByteRange? Take(long bytes)
    {
        lock (_lock)
        {
            if (_ranges is not [var first, ..])
                return null;
            long end = Math.Min(first.End, first.Start + ParameterLayout.Aligned(bytes));
            _ranges[0] = first with { Start = end };
            if (end == first.End)
                _ranges.RemoveAt(0);
            return first with { End = end };
        }
    }
}
