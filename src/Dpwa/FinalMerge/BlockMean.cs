using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Replication;
using Dpwa.Tensors;

namespace Dpwa.FinalMerge;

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

        ILookup<bool, ReadOnlyMemory<byte>> byDensity =
            messages.ToLookup(message => BlockCodec.IsDense(block, message.IsResidual), message => message.Bytes);
        IEnumerable<ReadOnlyMemory<byte>> peerModels = byDensity[true];
        IEnumerable<ReadOnlyMemory<byte>> peerResiduals = byDensity[false];
        int localResiduals = Former is not null && block.Tensor.Role == TensorRole.Parameter ? 2 : 1;
        int residuals = localResiduals + peerResiduals.Count();
        int workers = residuals + peerModels.Count();

        // Each residual stands for this worker's model, plus the difference between that residual and this worker's.
        if (residuals > 1)
            SumResiduals(index, peerResiduals, residuals, sum);
        Add(block.In(own), type, times: residuals, sum);
        foreach (ReadOnlyMemory<byte> elements in peerModels)
            Add(elements.Span, type, times: 1, sum);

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
        Span<float> ownResidual = _floats.AsSpan(0, sum.Length);
        double sumOfSquares = Former is null ? 0 : AddResidual(Former, index, ownResidual, sum);
        sumOfSquares += AddResidual(residual!, index, ownResidual, sum);
        foreach (ReadOnlyMemory<byte> message in messages)
            sumOfSquares += _codec.AddResidual(message.Span, sum);

        double squaredSum = TensorPrimitives.SumOfSquares<double>(sum);
        double commonShare = double.MaxNumber(0, (1 - sumOfSquares / squaredSum) * count / (count - 1));
        double shrinkage = (count + unasked * commonShare) / (count + unasked);
        TensorPrimitives.Multiply(sum, shrinkage, sum);
        Add(MemoryMarshal.AsBytes(ownResidual), ElementType.Float32, -count, sum);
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
