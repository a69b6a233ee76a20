using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Tensors;

namespace Dpwa.Methods.Sparse;

/// <summary>Sparse gossip: each worker publishes the few weights that it has moved most, as absolute values.</summary>
/// <remarks>
/// <para>
/// The anchor φ is the value of each weight that any worker has published last, so the <i>residual</i> x − φ is this worker's unpublished
/// progress. Workers rarely choose the same weight, so their progress adds up. A lost message leaves an error only until that weight is
/// published again.
/// </para>
/// <code>
/// visit:          where |x − φ| is largest: φ ← x, quantized, and send (indices, φ) to all
///                 x ← φ + exp(−3·p)·(x − φ), where p is the share of the block that peers have published since the last visit
/// receive (i, v): x[i] ← v + ½·(x[i] − φ[i]), and φ[i] ← v
/// </code>
/// <para>The method combines ideas of SparseLoCo (arXiv 2508.15706) and CocktailSGD (Wang et al., ICML 2023).</para>
/// </remarks>
internal sealed class SparseGossip : OneWayMethod
{
    /// <summary>The share of the weights that all workers together publish in a step, if the links allow it. More does not help.</summary>
    private const double Rate = 0.02;

    /// <summary>The largest share of a block that a visit publishes.</summary>
    private const double MaxDensity = 0.25;

    /// <summary>The strength of the pull towards the anchor.</summary>
    private const float Pull = 3;

    /// <summary>
    /// The share of its residual that a weight keeps if a peer publishes it. If all workers have made the same correction, as SGD does in
    /// sharp directions, they add up to less than 1 + ½ + ¼ + … = 2 times as much, so that the error still shrinks.
    /// </summary>
    private const float Retained = 0.5f;

    /// <summary>The size to aim for on a very slow link. A message with only a few values would consist mostly of its header.</summary>
    private const int MinValues = 16;

    /// <summary>The bytes that the engine adds to a message.</summary>
    private const int Overhead = 2;

    /// <summary>Running statistics are few and must be sent whole, so they may take this multiple of their share of the budget.</summary>
    private const int StatisticShares = 16;

    private readonly float[] _residual = new float[WeightBlock.MaxLength], _values = new float[WeightBlock.MaxLength];
    private readonly int[] _indices = new int[WeightBlock.MaxLength], _levels = new int[WeightBlock.MaxLength];
    private readonly int[] _all = [.. Enumerable.Range(0, WeightBlock.MaxLength)];
    private readonly SparseCodec _codec = new();

    /// <summary>For each block, the number of values that peers have published since its last visit.</summary>
    private int[] _heard = [];

    /// <summary>The size of the recent messages, and the number of values in them.</summary>
    private (double Bytes, double Values) _sent = (2, 1);

    public override string Name => GossipMethods.Sparse;

    public override int VisitInterval => 8;

    public override void Reset(int blocks) => _heard = new int[blocks];

    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        if (block.Tensor.Role == TensorRole.Statistic)
        {
            block.SetAnchor(weights);
            if (block.Random.NextDouble() * sizeof(float) * block.Length < StatisticShares * block.Budget)
                block.SendToAll(MemoryMarshal.AsBytes(weights));
            return;
        }

        Span<float> residual = _residual.AsSpan(0, block.Length);
        TensorPrimitives.Subtract(weights, block.Anchor, residual);
        double wanted = block.Length * Math.Min(MaxDensity, block.Steps * Rate / block.Workers);
        double allowed = Math.Min(wanted, block.Budget * _sent.Values / _sent.Bytes), unit = Math.Clamp(wanted, 1, MinValues);
        double count = (allowed >= unit ? allowed : block.Random.NextDouble() * unit < allowed ? unit : 0) + block.Random.NextDouble();
        if (TopK.Select(residual, (int)count, _values, _indices) is var chosen and > 0)
            Publish(block, weights, residual, _indices.AsSpan(0, chosen));

        if (_heard[block.Index] == 0)
            return;
        TensorPrimitives.Multiply(residual, MathF.Exp(-Pull * _heard[block.Index] / block.Length) - 1, residual);
        block.Add(residual);
        _heard[block.Index] = 0;
    }

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        if (block.Tensor.Role == TensorRole.Statistic)
            return ReceiveStatistic(block, message);
        if (_codec.TryDecode(message, block.Length, _indices, _values) is not { } count)
            return false;
        ReadOnlySpan<int> indices = _indices.AsSpan(0, count);
        Span<float> values = _values.AsSpan(0, count), old = _residual.AsSpan(0, count);
        block.GetAnchor(indices, old);
        float change = 0;
        for (int i = 0; i < count; i++)
            change = Math.Max(change, Math.Abs(values[i] - old[i]));
        if (!float.IsFinite(change))
            return false;
        if (block.IsOutlier(change))
            return true;

        block.SetAnchor(indices, values);
        TensorPrimitives.MultiplyAdd(old, -Retained, values, values);
        block.Update(indices, Retained, values);
        _heard[block.Index] = Math.Min(_heard[block.Index] + count, 16 * WeightBlock.MaxLength);
        return true;
    }

    /// <summary>Publishes the chosen weights as multiples of half their mean residual. The rounding error stays in the residual.</summary>
    private void Publish(WeightBlock block, ReadOnlySpan<float> weights, Span<float> residual, ReadOnlySpan<int> indices)
    {
        float sum = 0;
        float largest = 0;
        foreach (int index in indices)
        {
            sum += Math.Abs(residual[index]);
            largest = Math.Max(largest, Math.Abs(weights[index]));
        }

        float step = SparseCodec.StepFor(sum / indices.Length / 2, largest);
        Span<float> values = _values.AsSpan(0, indices.Length);
        for (int i = 0; i < indices.Length; i++)
            values[i] = step * (_levels[i] = (int)MathF.Round(weights[indices[i]] / step));
        block.SetAnchor(indices, values);
        for (int i = 0; i < indices.Length; i++)
            residual[indices[i]] = weights[indices[i]] - values[i];

        ReadOnlySpan<byte> message = _codec.Encode(block.Length, indices, _levels, step);
        block.SendToAll(message);
        _sent = (0.99 * _sent.Bytes + message.Length + Overhead, 0.99 * _sent.Values + indices.Length);
    }

    /// <summary>Moves a running statistic towards a peer's by 1 / N. This convex form keeps a variance positive.</summary>
    private bool ReceiveStatistic(WeightBlock block, ReadOnlySpan<byte> message)
    {
        ReadOnlySpan<float> theirs = MemoryMarshal.Cast<byte, float>(message);
        if (message.Length != sizeof(float) * block.Length || !TensorPrimitives.IsFiniteAll(theirs))
            return false;
        float share = 1f / Math.Max(2, block.Workers);
        Span<float> offsets = _values.AsSpan(0, block.Length), anchor = _residual.AsSpan(0, block.Length);
        TensorPrimitives.Multiply(theirs, share, offsets);
        TensorPrimitives.MultiplyAdd(block.Anchor, 1 - share, offsets, anchor);
        block.SetAnchor(anchor);
        block.Update(_all.AsSpan(0, block.Length), 1 - share, offsets);
        return true;
    }
}
