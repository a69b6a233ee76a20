using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Codecs;
using Dpwa.Model;

namespace Dpwa.Averaging;

/// <summary>
/// Amplifies the averaged update after each exchange, like DiLoCo's outer optimizer (arXiv 2311.08105) but without a
/// barrier. For each value, it keeps an <i>anchor</i> φ (the value after the last exchange) and a <i>reserve</i> u (the
/// part of the amplified update that has not been applied yet). With the shared state s, the mean c of the two exchanged
/// snapshots, the gain G, and h steps since the last exchange:
/// <code>
/// d = c − φ;  u ← u + (G − a)·d;  r = ρ·u;  u ← u − r;  φ ← φ + a·d + r;  s ← s + (φ − c)
/// ρ = min(1 − e^(−h/75), 0.6 / max(1, G − a))
/// </code>
/// </summary>
/// <remarks>
/// The step conserves <c>φ + u + G·(s − φ)</c> on each worker, and averaging conserves the sum of this over all workers. So
/// the peer need not know about the step, and skipping it only postpones its effect. Call it under the replica's writer
/// lock.
/// </remarks>
internal sealed class OuterOptimizer(ParameterLayout layout)
{
    /// <summary>The share a of the progress that is applied at once.</summary>
    private const double Direct = 0.7;

    /// <summary>
    /// The time constant, in steps, of the reserve's release. A momentum counted in exchanges would resonate with Adam's
    /// momentum when exchanges are frequent.
    /// </summary>
    private const double Memory = 75;

    /// <summary>
    /// The largest fraction of an exchange's update that is released from the reserve at once. Part of that update is only
    /// disagreement between the two workers, which diverges with random peers if the fraction exceeds about 1.1.
    /// </summary>
    private const double MaxReleased = 0.6;

    /// <summary>The anchors and reserves; null while there are none. A group without an anchor begins with NaN.</summary>
    public OuterVectors? Vectors { get; private set; }

    /// <summary>
    /// For each block, the clock at its last outer step and the sequence number of the resulting snapshot. This survives
    /// <see cref="Reset"/>, because an exchange that is in progress may too.
    /// </summary>
    private (double Clock, ulong Sequence)[] _last = [];

    /// <summary>Amplifies the parameters in a range of an average. Running statistics stay as they are.</summary>
    /// <param name="average">The next shared state, which is stamped but not yet published.</param>
    /// <param name="newest">The shared state before the exchange was applied.</param>
    /// <param name="own">The snapshot that was sent to the peer.</param>
    /// <param name="range">The range of the exchange.</param>
    /// <param name="gain">The gain, above 1.</param>
    public void Step(Snapshot average, Snapshot newest, Snapshot own, ModelRange range, double gain)
    {
        if (Vectors is null && !TryAllocate())
            return;
        for (int block = range.FirstBlock; block < range.EndBlock; block++)
        {
            // The sent snapshot predates the outer step of a concurrent exchange, which would look like negative progress.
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

    /// <summary>
    /// Frees the anchors and reserves. Updates that were already applied remain, and the next exchange is a plain average.
    /// </summary>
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

        // Subtract from the reserve only what survived rounding, so that updates below one ulp of a 16-bit value are not
        // lost.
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

    /// <summary>
    /// Returns false instead of throwing if memory runs out, because the peer has committed and the plain average must
    /// still be applied.
    /// </summary>
    private bool TryAllocate()
    {
        try
        {
            Array.Resize(ref _last, layout.Grid.Count);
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

            // Skip groups that were not averaged because the quantizer dropped their difference: their update is only
            // local, and noisy.
            if (group.In(step.Average).SequenceEqual(group.In(step.Newest)))
                continue;

            // Access the vectors as late as possible, so that no pages are committed for pieces that never change.
            Span<T> vectors = Vectors!.Of<T>(index);
            if (!TryStepGroup(group, step, vectors.Slice(first, length), vectors.Slice(count + first, length)))
                vectors[first] = T.NaN;
        }
    }

    private readonly record struct Inputs(Snapshot Average, Snapshot Newest, Snapshot Own, double Gain, double Release);
}
