using Dpwa.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>Decides which blocks are due, and how they share the links.</summary>
/// <remarks>
/// A <i>round</i> is the list of blocks that a step visits. Each block is due once in the method's interval, unless that takes too much
/// time. A block is <i>idle</i> if its last visit has found next to nothing to publish, and leaves its budget to the others.
/// The training thread plans a round, while another thread may still carry out an earlier one.
/// </remarks>
/// <param name="blocks">The blocks.</param>
/// <param name="first">The position to start at. Workers that start at different blocks rarely publish the same weights.</param>
internal sealed class VisitSchedule(Piece[] blocks, int first)
{
    /// <summary>A round of up to this many values is always allowed. It takes a few milliseconds.</summary>
    private const long MinValues = 1 << 20;

    /// <summary>The number of ranges of consecutive blocks. A device copies each range at once.</summary>
    private const int Ranges = 256;

    /// <summary>The part of an equal share of the budget that an idle block keeps, so that small changes still spread.</summary>
    private const double IdleShare = 1.0 / 16;

    /// <summary>The fractional parts of its multiples are spread evenly, so sorting by them scatters the ranges.</summary>
    private const double GoldenRatio = 1.618033988749895;

    private readonly long _values = blocks.Sum(block => (long)block.Count);

    /// <summary>The order of the visits. It scatters the ranges, so that every round has its share of the idle blocks.</summary>
    private readonly int[] _order = Scatter(blocks.Length, range: 1 + blocks.Length / Ranges);

    private readonly (int Step, bool IsIdle)[] _lastVisits = new (int, bool)[blocks.Length];

    /// <summary>The position in <see cref="_order"/> at which the next round starts.</summary>
    private int _next = first;
    private int _steps;
    private int _creditedSteps;

    /// <summary>The number of values that are due. It is negative after a round has ended with a block that was not wholly due.</summary>
    private double _credit;

    /// <summary>The recent duration of a visit; NaN until one has been measured.</summary>
    private double _secondsPerValue = double.NaN;

    // The budget of the current round in bytes per value: divided among all of its blocks, and only among those that are not idle.
    private double _equalShare;
    private double _activeShare;

    /// <summary>The recent number of steps between two visits of a block.</summary>
    public double StepsPerVisit { get; private set; }

    /// <summary>Returns true if the visits are much rarer than even the buffers of a device, a sixteenth of the model, explain.</summary>
    public bool IsBehind(int interval) => StepsPerVisit > interval + 16;

    /// <summary>Counts a step that is not local. Any thread may call it.</summary>
    public void Step() => Interlocked.Increment(ref _steps);

    /// <summary>Fills an empty round with the blocks that are due.</summary>
    /// <param name="round">The round.</param>
    /// <param name="interval">The number of steps in which each block should be visited.</param>
    /// <param name="hasRoom">false to wait for more room on the links, unless the whole model is due.</param>
    /// <param name="time">The time that the visits may take.</param>
    /// <param name="tryClaim">Returns false for a block that cannot be read now, which ends the round.</param>
    public void Plan(List<int> round, int interval, bool hasRoom, TimeSpan time, Func<int, bool> tryClaim)
    {
        int steps = Volatile.Read(ref _steps);
        _credit = Math.Min(_values, _credit + (double)(steps - _creditedSteps) * _values / interval);
        _creditedSteps = steps;
        if (!hasRoom && _credit < _values)
            return;

        double limit = Math.Min(_credit, Math.Max(MinValues, AffordableValues(time)));
        long values = 0;
        while (round.Count < _order.Length && values < limit)
        {
            int block = _order[_next];
            if (!tryClaim(block))
                break;
            round.Add(block);
            values += blocks[block].Count;
            _next = (_next + 1) % _order.Length;
        }

        _credit -= values;
    }

    /// <summary>Divides the bytes for each peer among the blocks of a round. An idle block that wakes up gets an equal share.</summary>
    public void Begin(List<int> round, double budget)
    {
        _equalShare = budget / Math.Max(1, ValuesOf(round, withIdle: true));
        _activeShare = budget / Math.Max(1, ValuesOf(round, withIdle: false));
    }

    /// <summary>Returns the steps since the last visit of a block, at least 1.</summary>
    public int StepsSinceVisit(int block) => Math.Max(1, Volatile.Read(ref _steps) - _lastVisits[block].Step);

    /// <summary>Returns the bytes for a block of the current round. The stripes may call it at the same time.</summary>
    public double TakeBudget(int block, bool isIdle)
    {
        bool wasIdle = _lastVisits[block].IsIdle;
        _lastVisits[block].IsIdle = isIdle;
        if (isIdle)
            return blocks[block].Count * (IdleShare * _equalShare);
        return blocks[block].Count * (wasIdle ? _equalShare : _activeShare);
    }

    /// <summary>Records the duration of a round. A slow one counts only a little, because it may be due to a busy machine.</summary>
    public void End(List<int> round, TimeSpan duration)
    {
        foreach (int block in round)
        {
            StepsPerVisit += (StepsSinceVisit(block) - StepsPerVisit) * Math.Min(1, 2.0 / blocks.Length);
            _lastVisits[block].Step = Volatile.Read(ref _steps);
        }

        long values = ValuesOf(round, withIdle: true);
        if (values < MinValues / 2)
            return;
        double sample = duration.TotalSeconds / values;
        double known = _secondsPerValue;
        if (known > 0)
            _secondsPerValue = known + 0.2 * (Math.Min(sample, 2 * known) - known);
        else
            _secondsPerValue = sample;
    }

    /// <summary>Returns the number of values that can be visited in a time; 0 until a round has been measured.</summary>
    private double AffordableValues(TimeSpan time) => _secondsPerValue switch
    {
        double.NaN => 0,

        // In a simulation, visits take no time.
        0 => _values,
        double seconds => time.TotalSeconds / seconds,
    };

    private long ValuesOf(List<int> round, bool withIdle)
    {
        long values = 0;
        foreach (int block in round)
        {
            if (withIdle || !_lastVisits[block].IsIdle)
                values += blocks[block].Count;
        }

        return values;
    }

    private static int[] Scatter(int count, int range) => [.. Enumerable.Range(0, count).OrderBy(block => block / range * GoldenRatio % 1)];
}
