using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Tensors;

namespace Dpwa.Methods;

/// <summary>
/// GoSGD (arXiv 1611.09726), block by block. A worker pushes a block to one peer, with half of the block's push-sum weight w. The peer
/// averages in proportion to the weights: <c>φ ← φ + (φ̂ − φ)·ŵ/(w + ŵ)</c> and <c>w ← w + ŵ</c>. Unless a message is lost, the sum of all
/// weights stays the same, and that of all weighted models.
/// </summary>
/// <remarks>The anchor is the block at its last visit, plus what peers have changed since. The live model gets the same changes.</remarks>
internal sealed class GoSgd : OneWayMethod
{
    /// <summary>
    /// The weight beyond which a worker passes half of it on at once; the mean is 1. A straggler would otherwise collect most of the
    /// weight, and with it hold the others back.
    /// </summary>
    private const float MaxWeight = 2;

    /// <summary>A worker whose messages are all lost would otherwise drive its weight to 0.</summary>
    private const float MinWeight = 1e-20f;

    private readonly float[] _change = new float[WeightBlock.MaxLength];
    private readonly byte[] _message = new byte[sizeof(float) + sizeof(double) * WeightBlock.MaxLength];
    private float[] _weights = [];

    public override string Name => GossipMethods.GoSgd;

    public override int VisitInterval => 2;

    /// <summary>A push-sum gives an old model less weight by itself, and averages any two models.</summary>
    public override bool RequiresCommonModel => false;

    public override void Reset(int blocks) => _weights = [.. Enumerable.Repeat(1f, blocks)];

    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        block.SetAnchor(weights);
        if (block.Random.NextDouble() * LengthOf(block) < block.Budget)
            Push(block);
    }

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        if (message.Length != LengthOf(block) || MemoryMarshal.Read<float>(message) is not (> 0 and <= 1e9f and var weight))
            return false;
        Span<float> change = _change.AsSpan(0, block.Length);
        TensorPrimitives.Subtract(NarrowTypes.AsFloats(message[sizeof(float)..], block.Tensor.Type, change), block.Anchor, change);
        if (!TensorPrimitives.IsFiniteAll<float>(change))
            return false;

        _weights[block.Index] += weight;
        TensorPrimitives.Multiply(change, weight / _weights[block.Index], change);
        block.Add(change);
        TensorPrimitives.Add(block.Anchor, change, change);
        block.SetAnchor(change);
        if (_weights[block.Index] > MaxWeight)
            Push(block);
        return true;
    }

    private static int LengthOf(WeightBlock block) => sizeof(float) + block.Length * block.Tensor.Type.Size();

    private void Push(WeightBlock block)
    {
        float half = Math.Max(MinWeight, _weights[block.Index] / 2);
        MemoryMarshal.Write(_message, half);
        NarrowTypes.FromFloats(block.Anchor, block.Tensor.Type, _message.AsSpan(sizeof(float)));
        if (block.SendToOne(_message.AsSpan(0, LengthOf(block))))
            _weights[block.Index] = half;
    }
}
