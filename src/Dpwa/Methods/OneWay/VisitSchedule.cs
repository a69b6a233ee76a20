using Dpwa.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>Decides which blocks are due, and how they share the links. One thread at a time plans and ends the rounds.</summary>
/// <remarks>
/// A <i>round</i> is the list of blocks that a step visits. Each block is due once in the method's interval, unless that takes too much
/// time. A block is <i>idle</i> if its last visit has found next to nothing to publish, and leaves its budget to the others.
/// </remarks>
internal sealed class VisitSchedule
{
    /// <summary>A round of up to this many values is always allowed. It takes a few milliseconds.</summary>
    private const long MinValues = 1 << 20;

    /// <summary>The number of ranges of consecutive blocks. A device copies each range at once.</summary>
    private const int Ranges = 256;

    /// <summary>The part of an equal share of the budget that an idle block keeps, so that small changes still spread.</summary>
    private const double IdleShare = 1.0 / 16;

    private const double GoldenRatio = 1.618033988749895;

    private readonly Piece[] _blocks;
    private readonly int _interval;
    private readonly long _values;

    /// <summary>The order of the visits. It scatters the ranges, so that every round has its share of the idle blocks.</summary>
    private readonly int[] _order;

    private readonly (int Step, bool IsIdle)[] _lastVisits;
    private int _next, _steps, _creditedSteps;

    /// <summary>The number of values that are due. It is negative after a round has ended with a block that was not wholly due.</summary>
    private double _credit;

    private double? _secondsPerValue;
    private (double Equal, double Active) _bytesPerValue;

    /// <param name="blocks">The blocks.</param>
    /// <param name="interval">The number of steps in which each block should be visited.</param>
    /// <param name="first">The position to start at. Workers that start at different blocks rarely publish the same weights.</param>
    public VisitSchedule(Piece[] blocks, int interval, int first)
    {
        int range = 1 + blocks.Length / Ranges;
        _blocks = blocks;
        _interval = interval;
        _next = first;
        _values = blocks.Sum(block => (long)block.Count);
        _order = [.. Enumerable.Range(0, blocks.Length).OrderBy(block => block / range * GoldenRatio % 1)];
        _lastVisits = new (int, bool)[blocks.Length];
    }

    /// <summary>The recent number of steps between two visits of a block.</summary>
    public double StepsPerVisit { get; private set; }

    /// <summary>Whether the visits are much rarer than even the buffers of a device, a sixteenth of the model, explain.</summary>
    public bool IsBehind => StepsPerVisit > _interval + 16;

    /// <summary>Counts a step that is not local. Any thread may call it.</summary>
    public void Step() => Interlocked.Increment(ref _steps);

    /// <summary>Fills an empty round with the blocks that are due.</summary>
    /// <param name="round">The round.</param>
    /// <param name="hasRoom">false to wait for more room on the links, unless the whole model is due.</param>
    /// <param name="time">The time that the visits may take.</param>
    /// <param name="tryClaim">Returns false for a block that cannot be read now, which ends the round.</param>
    public void Plan(List<int> round, bool hasRoom, TimeSpan time, Func<int, bool> tryClaim)
    {
        int steps = Volatile.Read(ref _steps);
        _credit = Math.Min(_values, _credit + (double)(steps - _creditedSteps) * _values / _interval);
        _creditedSteps = steps;
        if (!hasRoom && _credit < _values)
            return;

        // In virtual time, visits take none.
        double affordable = _secondsPerValue == 0 ? _values : time.TotalSeconds / _secondsPerValue ?? 0;
        double limit = Math.Min(_credit, Math.Max(MinValues, affordable));
        long values = 0;
        for (; round.Count < _order.Length && values < limit && tryClaim(_order[_next]); _next = (_next + 1) % _order.Length)
        {
            round.Add(_order[_next]);
            values += _blocks[_order[_next]].Count;
        }

        _credit -= values;
    }

    /// <summary>Divides the bytes for each peer among the blocks of a round. An idle block that wakes up gets an equal share.</summary>
    public void Begin(List<int> round, double budget) =>
        _bytesPerValue = (budget / Math.Max(1, ValuesOf(round, withIdle: true)), budget / Math.Max(1, ValuesOf(round, withIdle: false)));

    /// <summary>Returns the steps since the last visit of a block, at least 1.</summary>
    public int StepsSinceVisit(int block) => Math.Max(1, Volatile.Read(ref _steps) - _lastVisits[block].Step);

    /// <summary>Returns the bytes for a block of the current round. The lanes may call it at the same time.</summary>
    public double TakeBudget(int block, bool isIdle)
    {
        bool wasIdle = _lastVisits[block].IsIdle;
        _lastVisits[block].IsIdle = isIdle;
        return _blocks[block].Count * (isIdle ? IdleShare * _bytesPerValue.Equal : wasIdle ? _bytesPerValue.Equal : _bytesPerValue.Active);
    }

    /// <summary>Records the duration of a round. A slow one counts only a little, because it may be due to a busy machine.</summary>
    public void End(List<int> round, TimeSpan duration)
    {
        foreach (int block in round)
        {
            StepsPerVisit += (StepsSinceVisit(block) - StepsPerVisit) * Math.Min(1, 2.0 / _blocks.Length);
            _lastVisits[block].Step = Volatile.Read(ref _steps);
        }

        long values = ValuesOf(round, withIdle: true);
        double sample = duration.TotalSeconds / values;
        if (values >= MinValues / 2)
            _secondsPerValue = _secondsPerValue is > 0 and var known ? known + 0.2 * (Math.Min(sample, 2 * known) - known) : sample;
    }

    private long ValuesOf(List<int> round, bool withIdle)
    {
        long values = 0;
        foreach (int block in round)
            values += withIdle || !_lastVisits[block].IsIdle ? _blocks[block].Count : 0;
        return values;
    }
}
