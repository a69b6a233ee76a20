using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Codecs;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// Amplifies the progress that an exchange has averaged, as DiLoCo's outer optimizer does (arXiv 2311.08105), but without a barrier. For
/// each value it keeps an <i>anchor</i> φ, the value after its last exchange, and a <i>reserve</i> u. With the mean c of the two snapshots
/// that have crossed, the gain G, and h steps since the last exchange:
/// <code>
/// d = c − φ;   u ← u + (G − a)·d;   r = ρ·u;   u ← u − r;   φ ← φ + a·d + r;   s ← s + (φ − c)
/// ρ = min(1 − e^(−h/75), 0.6 / max(1, G − a))
/// </code>
/// </summary>
/// <remarks>
/// The step conserves <c>φ + u + G·(s − φ)</c> in each worker by itself, and the average before it conserves the sum of those. So the peer
/// need not know of it, and leaving it out only postpones it. Only the replica's writer calls the methods.
/// </remarks>
internal sealed class OuterOptimizer(ParameterLayout layout)
{
    /// <summary>The share a of the progress that is applied at once.</summary>
    private const double Direct = 0.7;

    /// <summary>
    /// The number of steps over which the reserve is released. A momentum that counts exchanges instead resonates with Adam's own if they
    /// are frequent.
    /// </summary>
    private const double Memory = 75;

    /// <summary>
    /// The largest share of an exchange's progress that it releases from the reserve. Part of that progress is only the disagreement of the
    /// two workers. With random partners, that grows without bound from a share of about 1.1.
    /// </summary>
    private const double MaxReleased = 0.6;

    /// <summary>The anchors and reserves; null while there are none. A group without an anchor begins with NaN.</summary>
    public OuterVectors? Vectors { get; private set; }

    /// <summary>
    /// For each block, the clock at its last step, and the number of the snapshot that the step has led to. It outlasts a reset, as an
    /// exchange may.
    /// </summary>
    private (double Clock, ulong Sequence)[] _last = [];

    /// <summary>Amplifies the parameters in a range of an average. Running statistics stay as they are.</summary>
    /// <param name="average">The next shared state, which is not published yet. It has its clock and its number.</param>
    /// <param name="newest">The shared state before the exchange was applied.</param>
    /// <param name="own">The snapshot that the peer has got.</param>
    /// <param name="range">The range of the exchange.</param>
    /// <param name="gain">The gain, above 1.</param>
    public void Step(Snapshot average, Snapshot newest, Snapshot own, ModelRange range, double gain)
    {
        if (Vectors is null && !TryAllocate())
            return;
        for (int block = range.FirstBlock; block < Math.Min(range.EndBlock, _last.Length); block++)
        {
            // The snapshot that has crossed lacks the step of a concurrent exchange, which would look like a setback.
            if (own.Sequence < _last[block].Sequence)
                continue;
            var step = new Inputs(average, newest, own, gain, ReleaseAfter(average.Version.Clock - _last[block].Clock, gain));
            _last[block] = (average.Version.Clock, average.Sequence);
            for (int index = layout.FirstPieceOf(block); index < layout.FirstPieceOf(block + 1); index++)
            {
                if (layout.Pieces[index].Tensor is { Role: TensorRole.Parameter, Type: ElementType.Float64 })
                    StepPiece<double>(index, step);
                else if (layout.Pieces[index].Tensor.Role == TensorRole.Parameter)
                    StepPiece<float>(index, step);
            }
        }
    }

    /// <summary>Frees the vectors. The model keeps what has been released, and each value begins again with a plain average.</summary>
    public void Reset()
    {
        Vectors?.Dispose();
        Vectors = null;
    }

    /// <summary>Returns the share of the reserve that is released after some steps.</summary>
    private static double ReleaseAfter(double steps, double gain) =>
        Math.Min(MaxReleased / Math.Max(1, gain - Direct), 1 - Math.Exp(-Math.Max(0, steps) / Memory));

    /// <summary>Returns false if the result does not fit the element type. The values are then the plain average again.</summary>
    [SkipLocalsInit]
    private static bool TryStepGroup<T>(in Piece group, in Inputs step, Span<T> anchor, Span<T> reserve)
        where T : unmanaged, IFloatingPointIeee754<T>
    {
        int count = anchor.Length;
        Span<T> plain = stackalloc T[count], mean = stackalloc T[count], progress = stackalloc T[count], values = stackalloc T[count];
        TensorPrimitives.Subtract(Read(group, step.Average, plain), Read(group, step.Newest, values), mean);
        TensorPrimitives.Add(mean, Read(group, step.Own, values), mean);
        if (T.IsNaN(anchor[0]))
        {
            mean.CopyTo(anchor);
            reserve.Clear();
            return true;
        }

        // s ← s + r − (1 − a)·d
        TensorPrimitives.Subtract(mean, anchor, progress);
        double ofProgress = step.Release * (step.Gain - Direct) - (1 - Direct);
        TensorPrimitives.MultiplyAdd(reserve, T.CreateTruncating(step.Release), plain, values);
        TensorPrimitives.MultiplyAdd(progress, T.CreateTruncating(ofProgress), values, values);
        Write<T>(values, group, step.Average);
        if (!FiniteCopy.IsFinite(group.In(step.Average), group.Tensor.Type))
        {
            Write<T>(plain, group, step.Average);
            return false;
        }

        // Only what has survived the rounding leaves the reserve, so a step below the last bit of a 16-bit value is not lost.
        TensorPrimitives.Subtract(Read(group, step.Average, values), plain, values);
        TensorPrimitives.Add(mean, values, anchor);
        TensorPrimitives.MultiplyAdd(progress, T.CreateTruncating(step.Gain - 1), reserve, reserve);
        TensorPrimitives.Subtract(reserve, values, reserve);
        return true;
    }

    private static ReadOnlySpan<T> Read<T>(in Piece group, Snapshot snapshot, Span<T> values)
        where T : unmanaged
    {
        if (group.Tensor.Type.Size() == 2)
            NarrowTypes.Widen(group.Tensor.Type, group.In(snapshot), MemoryMarshal.Cast<T, float>(values));
        else
            group.In(snapshot).CopyTo(MemoryMarshal.AsBytes(values));
        return values;
    }

    private static void Write<T>(ReadOnlySpan<T> values, in Piece group, Snapshot snapshot)
        where T : unmanaged
    {
        if (group.Tensor.Type.Size() == 2)
            NarrowTypes.Narrow(group.Tensor.Type, MemoryMarshal.Cast<T, float>(values), group.In(snapshot));
        else
            MemoryMarshal.AsBytes(values).CopyTo(group.In(snapshot));
    }

    /// <summary>The peer has committed its half of the exchange, so a lack of memory must leave the plain average.</summary>
    private bool TryAllocate()
    {
        try
        {
            Array.Resize(ref _last, layout.Grid.ModelCount);
            Vectors = new(layout);
            return true;
        }
        catch (OutOfMemoryException)
        {
            return false;
        }
    }

    private void StepPiece<T>(int index, in Inputs step)
        where T : unmanaged, IFloatingPointIeee754<T>
    {
        Piece piece = layout.Pieces[index];
        int size = piece.Tensor.Type.Size(), count = piece.Length / size;
        for (int first = 0; first < count; first += Quantizer.Group)
        {
            int length = Math.Min(Quantizer.Group, count - first);
            Piece group = piece with { Offset = piece.Offset + first * size, Length = length * size };

            // A difference that is too large for the quantizer counts as 0. The progress is then only this worker's own, with its noise.
            if (group.In(step.Average).SequenceEqual(group.In(step.Newest)))
                continue;

            // Only now, so that pieces which never change take no memory.
            Span<T> vectors = Vectors!.Of<T>(index);
            if (!TryStepGroup(group, step, vectors.Slice(first, length), vectors.Slice(count + first, length)))
                vectors[first] = T.NaN;
        }
    }

    private readonly record struct Inputs(Snapshot Average, Snapshot Newest, Snapshot Own, double Gain, double Release);
}
