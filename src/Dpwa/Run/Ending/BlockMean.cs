using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Run.Replicas;
using Dpwa.Tensors;

namespace Dpwa.Run.Ending;

/// <summary>Averages this worker's last model with the contributions of peers, block by block, and rounds each value once.</summary>
/// <remarks>
/// A peer that sends a residual r counts as <c>φ + r</c>, where φ is this worker's anchor. The sums are in float64, so that one code serves
/// all element types.
/// </remarks>
/// <param name="own">This worker's last model.</param>
/// <param name="residual">Its residual, if any peer sends one.</param>
/// <param name="result">The memory of the mean, which may be <paramref name="own"/>.</param>
/// <param name="unasked">The number of peers that were not asked for their residuals.</param>
internal sealed class BlockMean(Snapshot own, Residual? residual, Snapshot result, int unasked = 0)
{
    private readonly BlockCodec _codec = new(own.Layout);
    private readonly double[] _sum = new double[WeightBlock.MaxLength];
    private readonly double[] _widened = new double[WeightBlock.MaxLength];
    private readonly float[] _floats = new float[WeightBlock.MaxLength];

    /// <summary>This worker's own residual if its model and the other residual are a copy of a peer's; otherwise, null.</summary>
    public Residual? Former { get; init; }

    /// <summary>Writes the mean of a block.</summary>
    /// <param name="index">The index of the block.</param>
    /// <param name="messages">The valid messages about it that have arrived.</param>
    public void Write(int index, IEnumerable<(ReadOnlyMemory<byte> Bytes, bool IsResidual)> messages)
    {
        Piece block = own.Layout.Blocks[index];
        ElementType type = block.Tensor.Type;
        Span<double> sum = _sum.AsSpan(0, block.Count);
        sum.Clear();
        ILookup<bool, ReadOnlyMemory<byte>> isDense = messages.ToLookup(one => BlockCodec.IsDense(block, one.IsResidual), one => one.Bytes);
        int local = Former is not null && block.Tensor.Role == TensorRole.Parameter ? 2 : 1;
        int residuals = local + isDense[false].Count();
        int workers = residuals + isDense[true].Count();
        if (residuals > 1)
            SumResiduals(index, isDense[false], residuals, sum);
        Add(block.In(own), type, residuals, sum);
        foreach (ReadOnlyMemory<byte> elements in isDense[true])
            Add(elements.Span, type, 1, sum);

        double largest = type == ElementType.Float64 ? double.MaxValue : type.MaxValue();
        TensorPrimitives.Divide(sum, workers, sum);
        TensorPrimitives.Clamp(sum, -largest, largest, sum);
        NarrowTypes.FromDoubles(sum, type, block.In(result));
    }

    /// <summary>Sums the differences of some residuals, this worker's among them, from this worker's.</summary>
    /// <remarks>
    /// They stand for those of the unasked peers only in the part that they have in common. The rest is noise that the mean of all workers
    /// would cancel, so the sum shrinks to the best linear predictor of that mean (Scott and Smith, JASA 1969).
    /// </remarks>
    private void SumResiduals(int index, IEnumerable<ReadOnlyMemory<byte>> messages, int count, Span<double> sum)
    {
        Span<float> mine = _floats.AsSpan(0, sum.Length);
        double squares = Former is null ? 0 : AddResidual(Former, index, mine, sum);
        squares += AddResidual(residual!, index, mine, sum);
        foreach (ReadOnlyMemory<byte> message in messages)
            squares += _codec.AddResidual(message.Span, sum);

        double common = double.MaxNumber(0, (1 - squares / TensorPrimitives.SumOfSquares<double>(sum)) * count / (count - 1));
        TensorPrimitives.Multiply(sum, (count + unasked * common) / (count + unasked), sum);
        Add(MemoryMarshal.AsBytes(mine), ElementType.Float32, -count, sum);
    }

    /// <summary>Adds a block of a residual to a sum, and returns its squared norm. Its values stay in the buffer.</summary>
    private double AddResidual(Residual source, int index, Span<float> buffer, Span<double> sum)
    {
        source.CopyTo(index, buffer);
        Span<double> values = _widened.AsSpan(0, sum.Length);
        TensorPrimitives.ConvertTruncating<float, double>(buffer, values);
        TensorPrimitives.Add(sum, values, sum);
        return TensorPrimitives.SumOfSquares<double>(values);
    }

    private void Add(ReadOnlySpan<byte> elements, ElementType type, double times, Span<double> sum) =>
        TensorPrimitives.MultiplyAdd(NarrowTypes.ToDoubles(elements, type, _widened.AsSpan(0, sum.Length)), times, sum, sum);
}
