using System.Numerics.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Finds diverging workers among one-way messages, and in this worker's own updates. A change of a block is an outlier if it is many times
/// the largest one that its tensor usually sees, and large relative to the block's weights.
/// </summary>
/// <remarks>Time is counted in <i>cycles</i>, in each of which this worker visits every block once.</remarks>
internal sealed class ChangeFilter(bool isOn, int tensors)
{
    /// <summary>
    /// The ratio to the usual change above which a change is unusual, and the lower one for a worker that has just had an outlier or a
    /// jump. A diverging worker does harm before all of its blocks exceed the first limit.
    /// </summary>
    private const float ManyTimes = 15, SeveralTimes = 3;

    /// <summary>The number of cycles with changes that a tensor needs for a verdict. In a warm-up, the first ones grow quickly.</summary>
    private const int MinCycles = 3;

    /// <summary>The number of cycles with rejections, and no recovery in between, after which such a change is the new normal.</summary>
    private const int MaxRejectedCycles = 6;

    private readonly History[] _tensors = new History[tensors];

    /// <summary>The cycle of the last outlier of each worker.</summary>
    private readonly Dictionary<ulong, long> _rejectedIn = [];

    private long _cycle;
    private float _largestWeight;

    /// <summary>Returns true if a change is large relative to the weights of its block; otherwise, false.</summary>
    public static bool IsLarge(float change, ReadOnlySpan<float> anchor) =>
        change > 0.5 * Math.Sqrt(TensorPrimitives.SumOfSquares(anchor) / anchor.Length);

    /// <summary>Returns true if a worker has had an outlier in this cycle or the last one; otherwise, false.</summary>
    public bool IsSuspect(ulong source) => _rejectedIn.TryGetValue(source, out long cycle) && cycle >= _cycle - 1;

    /// <summary>Applies the lower limit to a worker, as after an outlier.</summary>
    public void Suspect(ulong source) => _rejectedIn[source] = _cycle;

    /// <summary>Returns true if a change is much larger than usual; otherwise, false.</summary>
    public bool IsUnusual(ulong source, int tensor, float change)
    {
        ref readonly History history = ref _tensors[tensor];
        return isOn && history.Cycles >= MinCycles && change > SeveralTimes * history.Usual
            && (change > ManyTimes * history.Usual || IsSuspect(source) || IsHuge(change));
    }

    /// <summary>
    /// Returns true if the program has edited a block, as by pruning, clipping or initializing it anew. Such a sudden change removes a part
    /// of the old weights, by four standard deviations more than a random direction would, whereas a diverging optimizer adds to them.
    /// </summary>
    public bool IsEdit(int tensor, ReadOnlySpan<float> anchor, ReadOnlySpan<float> residual)
    {
        float change = Math.Abs(TensorPrimitives.MaxMagnitude(residual));
        return isOn && _tensors[tensor].Cycles >= MinCycles && change > SeveralTimes * _tensors[tensor].Usual && IsLarge(change, anchor)
            && TensorPrimitives.Dot(anchor, residual) < -TensorPrimitives.SumOfSquares(residual) / 4
            && TensorPrimitives.CosineSimilarity(anchor, residual) < -4 / Math.Sqrt(anchor.Length);
    }

    /// <summary>Records a verdict. Returns how many times larger than usual an outlier is, and 0 for an accepted change.</summary>
    public double Record(ulong source, int tensor, float change, bool isOutlier)
    {
        ref History history = ref _tensors[tensor];
        if (!isOutlier)
        {
            history.Accepted = Math.Max(history.Accepted, change);
            history.HasRecovered |= source == history.Outlier;
            return 0;
        }

        if (source != history.Outlier && !IsSuspect(history.Outlier))
            history.RejectedCycles = 0;
        history.Outlier = source;
        Suspect(source);
        history.Rejected = IsHuge(change) ? history.Rejected : Math.Max(history.Rejected, change);
        return change / history.Usual;
    }

    /// <summary>Records the largest magnitude in a block of the anchor.</summary>
    public void Saw(float weight) => _largestWeight = Math.Max(_largestWeight, weight);

    /// <summary>Forgets what is usual, because the model has been replaced with one from a later stage of the training.</summary>
    public void Reset() => Array.Clear(_tensors);

    /// <summary>Updates what is usual.</summary>
    public void EndCycle()
    {
        _cycle++;
        foreach (ref History history in _tensors.AsSpan())
        {
            // A slower peer is not heard in every cycle, so only an accepted change of its own starts the count again.
            history.RejectedCycles = history.Rejected > 0 ? history.RejectedCycles + 1 : history.HasRecovered ? 0 : history.RejectedCycles;

            // The usual change rises slowly, so that a worker that diverges over several cycles does not take it along.
            if (history.RejectedCycles >= MaxRejectedCycles)
            {
                history.Usual = history.Rejected;
                history.RejectedCycles = 0;
            }
            else if (history.Accepted > 0 && ++history.Cycles <= MinCycles)
                history.Usual = history.Accepted;
            else if (history.Accepted > 0)
                history.Usual = Math.Clamp(history.Accepted, 0.7f * history.Usual, 2 * history.Usual);
            history.Accepted = 0;
            history.Rejected = 0;
            history.HasRecovered = false;
        }
    }

    /// <summary>A change of several times the largest weight that the model has had never becomes normal by being repeated.</summary>
    private bool IsHuge(float change) => change > SeveralTimes * _largestWeight;

    /// <summary>The usual change of a tensor, and the largest accepted and rejected ones in this cycle.</summary>
    private struct History
    {
        public float Usual, Accepted, Rejected;
        public int Cycles, RejectedCycles;

        /// <summary>The worker that was rejected last, and whether a change of that worker has been accepted in this cycle.</summary>
        public ulong Outlier;
        public bool HasRecovered;
    }
}
