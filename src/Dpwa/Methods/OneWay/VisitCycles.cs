using System.Numerics.Tensors;
using Dpwa.Policies;
using Dpwa.Replication;
using Dpwa.Tensors;

namespace Dpwa.Methods.OneWay;

/// <summary>
/// Counts the <i>cycles</i> in which every block is visited once. At the end of each, it tells the outlier filters how large the
/// residuals have been, from which they learn what is usual.
/// </summary>
internal sealed class VisitCycles(Replica replica, ChangeFilter filter)
{
    /// <summary>The peers' cycles of visits after which the filter moves on without one of this worker, which may have paused.</summary>
    private const int MaxPeerCycles = 3;

    /// <summary>The largest usual distance, relative to the norm, that messages can establish. A far model thus stays unusual.</summary>
    private const double MaxDistanceByPeers = OutlierFilter.FarInNorms / OutlierFilter.ManyTimesUsual;

    /// <summary>The share of a message's squared change that still counts after a cycle.</summary>
    private const float Decay = 0.9f;

    private readonly Piece[] _blocks = replica.Layout.Blocks;

    /// <summary>The squared norms of each block's residual and anchor at its last visit without an outlier.</summary>
    private readonly (float Residual, float Anchor)[] _squared = new (float, float)[replica.Layout.Blocks.Length];

    /// <summary>Without a shared anchor, the squared change of each block by its last message.</summary>
    private readonly float[] _squaredByPeers = new float[replica.Layout.Blocks.Length];

    private int _visitsInCycle;
    private int _messagesInCycle;

    /// <summary>The root mean square of the parameters' residuals in the last cycle of visits.</summary>
    public float TypicalResidual { get; private set; }

    /// <summary>Records the norms of a block that is being visited. The caller has locked its stripe.</summary>
    public void Record(WeightBlock block) => _squared[block.Index] = (block.Norms.Residual.Squared, block.Norms.Anchor.Squared);

    /// <summary>Records how far a message has moved an anchor that is not shared. The caller has locked the block's stripe.</summary>
    /// <remarks>A residual then has only this worker's last steps, which say little about its distance from the others.</remarks>
    public void RecordMessage(WeightBlock block, ReadOnlySpan<float> anchorBefore) =>
        _squaredByPeers[block.Index] = float.Pow(TensorPrimitives.Distance(anchorBefore, block.Anchor), 2);

    /// <summary>Counts the visits of a round of this worker.</summary>
    public void CountVisits(int count)
    {
        _visitsInCycle += count;
        if (_visitsInCycle >= _blocks.Length)
            EndCycle();
    }

    /// <summary>Counts the messages in a peer's packet. Any thread may call it.</summary>
    public void CountMessages(int count, int workers)
    {
        int limit = MaxPeerCycles * _blocks.Length * Math.Max(1, workers - 1);
        int total = Interlocked.Add(ref _messagesInCycle, count);
        if (total < limit)
            return;

        // Several threads may have reached the limit. Only the one that resets the count ends the cycle.
        int taken = Interlocked.Exchange(ref _messagesInCycle, 0);
        if (taken >= limit)
            filter.EndCycle(TypicalResidual);
    }

    private void EndCycle()
    {
        double residual = 0;
        double residualOfParameters = 0;
        double size = 0;
        for (int block = 0; block < _blocks.Length; block++)
        {
            residual += _squared[block].Residual;
            size += _squared[block].Anchor;
            if (_blocks[block].Tensor.Role == TensorRole.Parameter)
                residualOfParameters += _squared[block].Residual;
        }

        _messagesInCycle = 0;
        _visitsInCycle = 0;
        TypicalResidual = (float)Math.Sqrt(residualOfParameters / replica.Layout.Elements);
        filter.EndCycle(TypicalResidual);

        double byPeers = double.MinNumber(TensorPrimitives.Sum(_squaredByPeers), MaxDistanceByPeers * MaxDistanceByPeers * size);
        TensorPrimitives.Multiply(_squaredByPeers, Decay, _squaredByPeers);
        double distance = Math.Max(residual, byPeers);
        if (distance > 0)
            replica.RecordDistance(distance, size);
    }
}
