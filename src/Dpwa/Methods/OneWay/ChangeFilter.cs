using System.Numerics.Tensors;
using Dpwa.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Finds diverging workers among one-way messages, and in this worker's own updates. A change of a block is an outlier if it is many times
/// the largest one that its tensor usually sees, and large relative to the block's weights.
/// </summary>
/// <remarks>Time is counted in <i>cycles</i>, in which this worker or its peers visit every block. All stripes share it.</remarks>
internal sealed class ChangeFilter(bool isOn, int tensors, float largestWeight = 0)
{
    /// <summary>The source that stands for this worker. Other sources are the IDs of peers.</summary>
    public const ulong Self = 0;

    /// <summary>The ratio to the usual change above which a change is unusual.</summary>
    private const float ManyTimes = 15;

    /// <summary>
    /// The lower ratio for a worker that has just had an outlier or a jump. A diverging worker does harm before all of its blocks
    /// exceed <see cref="ManyTimes"/>.
    /// </summary>
    private const float SeveralTimes = 3;

    /// <summary>The number of cycles with changes that a tensor needs for a verdict. In a warm-up, the first ones grow quickly.</summary>
    private const int MinCycles = 3;

    /// <summary>The number of cycles with rejections, and no recovery in between, after which such a change is the new normal.</summary>
    private const int MaxRejectedCycles = 6;

    private readonly Lock _lock = new();
    private readonly History[] _tensors = new History[tensors];

    /// <summary>The cycle of the last outlier of each worker.</summary>
    private readonly Dictionary<ulong, long> _rejectedIn = [];

    private long _cycle;
    private float _largestWeight = largestWeight;

    /// <summary>Returns true if a worker has had an outlier in this cycle or the last one; otherwise, false.</summary>
    public bool IsSuspect(ulong source)
    {
        lock (_lock)
            return _rejectedIn.TryGetValue(source, out long cycle) && cycle >= _cycle - 1;
    }

    /// <summary>Applies the lower limit to a worker, as after an outlier.</summary>
    public void Suspect(ulong source)
    {
        lock (_lock)
            _rejectedIn[source] = _cycle;
    }

    /// <summary>Judges a worker's change of a block. Returns how many times larger than usual an outlier is, and otherwise 0.</summary>
    public double Judge(ulong source, int tensor, float change, WeightBlock block)
    {
        lock (_lock)
        {
            ref History history = ref _tensors[tensor];
            if (!IsUnusual(source, history, change) || !IsLarge(change, block.Anchor))
            {
                history.Accepted = Math.Max(history.Accepted, change);
                history.HasRecovered |= source == history.Outlier;
                return 0;
            }

            if (source != history.Outlier && !IsSuspect(history.Outlier))
                history.RejectedCycles = 0;
            history.Outlier = source;

            // This worker judges its own running statistics only while it is suspect. If they renewed the suspicion, it might not end.
            if (source != Self || block.Tensor.Role == TensorRole.Parameter)
                Suspect(source);
            if (!IsHuge(change))
                history.Rejected = Math.Max(history.Rejected, change);
            return change / history.Usual;
        }
    }

    /// <summary>
    /// Records the norms of a block that is visited, and returns true if the program has edited it, as by pruning, clipping or initializing
    /// it anew. Such a sudden change removes a part of the old weights, by four standard deviations more than a random direction would,
    /// whereas a diverging optimizer adds to them.
    /// </summary>
    public bool IsEdit(int tensor, WeightBlock block)
    {
        (Norms residual, Norms anchor) = block.Norms;
        lock (_lock)
        {
            _largestWeight = Math.Max(_largestWeight, anchor.Largest);

            // While no peer is connected, the anchor waits, and a peer that returns starts from it. So that peer's running statistics
            // are as far from this worker's as these have moved meanwhile.
            ref History history = ref _tensors[tensor];
            if (block.Tensor.Role == TensorRole.Statistic && block.Workers == 1)
                history.Largest = Math.Max(history.Largest, residual.Largest);

            if (block.Tensor.Role != TensorRole.Parameter || !IsSudden(history, residual.Largest))
                return false;
        }

        if (!IsLarge(residual.Largest, block.Anchor))
            return false;
        double overlap = -TensorPrimitives.Dot(block.Anchor, block.Residual);
        double deviationOfRandomOverlap = Math.Sqrt((double)residual.Squared * anchor.Squared / block.Length);
        return overlap > residual.Squared / 4 && overlap > 4 * deviationOfRandomOverlap;
    }

    /// <summary>Forgets what is usual, because the model has been replaced with one from a later stage of the training.</summary>
    public void Reset()
    {
        lock (_lock)
            Array.Clear(_tensors);
    }

    /// <summary>Updates what is usual.</summary>
    /// <param name="typical">The model's typical residual. It is usual even in an expert that only weight decay has moved so far.</param>
    public void EndCycle(float typical)
    {
        lock (_lock)
        {
            _cycle++;
            foreach (ref History history in _tensors.AsSpan())
                EndCycle(ref history, typical);
        }
    }

    private static void EndCycle(ref History history, float typical)
    {
        // A slower peer is not heard in every cycle, so only an accepted change of its own starts the count again.
        if (history.Rejected > 0)
            history.RejectedCycles++;
        else if (history.HasRecovered)
            history.RejectedCycles = 0;

        if (history.RejectedCycles >= MaxRejectedCycles)
        {
            history.Usual = history.Rejected;
            history.RejectedCycles = 0;
        }
        else if (history.Accepted > 0)
        {
            // After the first cycles, the usual change rises slowly, so that a gradually diverging worker does not take it along.
            history.Cycles++;
            history.Usual = history.Cycles <= MinCycles
                ? history.Accepted
                : Math.Clamp(history.Accepted, 0.7f * history.Usual, 2 * history.Usual);
        }

        history.Usual = Math.Max(history.Usual, typical);
        history.Largest = Math.Max(history.Largest, history.Accepted);
        history.Accepted = 0;
        history.Rejected = 0;
        history.HasRecovered = false;
    }

    /// <summary>Returns true if a change is large relative to the weights of its block; otherwise, false.</summary>
    private static bool IsLarge(float change, ReadOnlySpan<float> anchor) =>
        change > 0.5 * Math.Sqrt(TensorPrimitives.SumOfSquares(anchor) / anchor.Length);

    private bool IsSudden(in History history, float change)
    {
        if (!isOn || history.Cycles < MinCycles)
            return false;

        // A tensor that is rarely trained, such as an expert, changes in bursts. So a size that it has had before is not sudden.
        return change > SeveralTimes * history.Usual && change > 2 * history.Largest;
    }

    private bool IsUnusual(ulong source, in History history, float change)
    {
        if (!IsSudden(history, change))
            return false;
        return change > ManyTimes * history.Usual || IsSuspect(source) || IsHuge(change);
    }

    /// <summary>A change of several times the largest weight that the model has had never becomes normal by being repeated.</summary>
    private bool IsHuge(float change) => change > SeveralTimes * _largestWeight;

    /// <summary>The sizes of the changes of one tensor.</summary>
    private struct History
    {
        /// <summary>The largest change of a typical recent cycle.</summary>
        public float Usual;

        /// <summary>The largest change that was accepted in any earlier cycle, or that a statistic has had without peers.</summary>
        public float Largest;

        /// <summary>The largest change that was accepted in this cycle.</summary>
        public float Accepted;

        /// <summary>The largest change that was rejected in this cycle, apart from huge ones.</summary>
        public float Rejected;

        /// <summary>The number of cycles with an accepted change.</summary>
        public int Cycles;

        /// <summary>The number of cycles with a rejection since the last recovery.</summary>
        public int RejectedCycles;

        /// <summary>The worker that was rejected last.</summary>
        public ulong Outlier;

        /// <summary>Whether a change of that worker has been accepted in this cycle.</summary>
        public bool HasRecovered;
    }
}
