using Dpwa.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>The consecutive blocks that are visited together. They may wrap around the end of the model.</summary>
/// <param name="First">The index of the first block.</param>
/// <param name="Count">The number of blocks.</param>
/// <param name="Values">The number of values in those that are no moving averages.</param>
internal readonly record struct VisitRound(int First, int Count, long Values)
{
    public bool Contains(int block, int blocks) => (block - First + blocks) % blocks < Count;
}

/// <summary>Decides which blocks are due: each one once in the method's interval, unless that takes too much time.</summary>
/// <param name="blocks">The blocks.</param>
/// <param name="interval">The number of steps in which each block should be visited.</param>
/// <param name="first">The block to start with. Workers that start at different blocks rarely publish the same weights.</param>
internal sealed class VisitSchedule(Piece[] blocks, int interval, int first)
{
    /// <summary>A round of up to this many values is always allowed. It takes a few milliseconds.</summary>
    private const long MinValues = 1 << 20;

    private readonly long _values = blocks.Sum(block => (long)block.Count);

    /// <summary>The step of each block's last visit.</summary>
    private readonly int[] _visitedAt = new int[blocks.Length];

    private int _next = first, _steps, _creditedSteps;

    /// <summary>The number of values that are due. It is negative after a round has ended with a block that was not wholly due.</summary>
    private double _credit;

    private double _secondsPerValue;

    /// <summary>The recent number of steps between two visits of a block.</summary>
    public double StepsPerVisit { get; private set; }

    /// <summary>Counts a step that is not local. This is the only call that needs no lock.</summary>
    public void Step() => Interlocked.Increment(ref _steps);

    /// <summary>Returns the blocks that are due.</summary>
    /// <param name="hasRoom">false to wait for more room on the links, unless the whole model is due.</param>
    /// <param name="time">The time that the visits may take.</param>
    /// <param name="tryClaim">Returns false for a block that cannot be read now, which ends the round; or null.</param>
    public VisitRound Next(bool hasRoom, TimeSpan time, Func<int, bool>? tryClaim)
    {
        int steps = Volatile.Read(ref _steps);
        _credit = Math.Min(_values, _credit + (double)(steps - _creditedSteps) * _values / interval);
        _creditedSteps = steps;
        if (!hasRoom && _credit < _values)
            return default;
        double limit = Math.Min(_credit, Math.Max(MinValues, _secondsPerValue > 0 ? time.TotalSeconds / _secondsPerValue : 0));
        int start = _next;
        int count = 0;
        long values = 0;
        long published = 0;
        for (; count < blocks.Length && values < limit && tryClaim?.Invoke(_next) != false; _next = (_next + 1) % blocks.Length)
        {
            ref readonly Piece block = ref blocks[_next];
            count++;
            values += block.Count;
            published += block.Tensor.Role == TensorRole.MovingAverage ? 0 : block.Count;
        }

        _credit -= values;
        return new(start, count, published);
    }

    /// <summary>Records the visit of a block. Returns the number of steps since its last one, at least 1.</summary>
    public int Visit(int block)
    {
        int now = Volatile.Read(ref _steps), steps = Math.Max(1, now - _visitedAt[block]);
        _visitedAt[block] = now;
        StepsPerVisit += (steps - StepsPerVisit) * Math.Min(1, 2.0 / blocks.Length);
        return steps;
    }

    /// <summary>Records the duration of a round. A slow one counts only a little, because it may be due to a busy machine.</summary>
    public void Measured(in VisitRound round, TimeSpan duration)
    {
        if (round.Values < MinValues / 2)
            return;
        double sample = duration.TotalSeconds / round.Values, known = _secondsPerValue;
        _secondsPerValue = known == 0 ? sample : known + 0.2 * (Math.Min(sample, 2 * known) - known);
    }
}
