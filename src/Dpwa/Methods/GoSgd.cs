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

    /// <summary>The smallest weight. Without it, a worker whose messages are all lost would drive its weight to 0.</summary>
    private const float MinWeight = 1e-20f;

    /// <summary>The weight above which a message counts as malformed.</summary>
    private const float MaxValidWeight = 1e9f;

    private readonly float[] _change = new float[WeightBlock.MaxLength];
    private readonly byte[] _message = new byte[sizeof(float) + sizeof(double) * WeightBlock.MaxLength];
    private float[] _pushSumWeights = [];

    public override string Name => GossipMethods.GoSgd;

    public override int VisitInterval => 2;

    /// <summary>A push-sum can average different initial weights. A stale model is still replaced, as with AD-PSGD.</summary>
    public override bool RequiresCommonModel => false;

    public override void Reset(int blocks) => _pushSumWeights = [.. Enumerable.Repeat(1f, blocks)];

    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        block.SetAnchor(weights);
        if (block.Random.NextDouble() * MessageLength(block) < block.Budget)
            Push(block);
    }

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        if (message.Length != MessageLength(block))
            return false;
        float weight = MemoryMarshal.Read<float>(message);
        if (weight is not (> 0 and <= MaxValidWeight))
            return false;

        Span<float> change = _change.AsSpan(0, block.Length);
        ReadOnlySpan<float> theirs = NarrowTypes.AsFloats(message[sizeof(float)..], block.Tensor.Type, change);
        TensorPrimitives.Subtract(theirs, block.Anchor, change);
        if (!TensorPrimitives.IsFiniteAll<float>(change))
            return false;

        _pushSumWeights[block.Index] += weight;
        TensorPrimitives.Multiply(change, weight / _pushSumWeights[block.Index], change);
        block.Add(change);
        TensorPrimitives.Add(block.Anchor, change, change);
        block.SetAnchor(change);
        if (_pushSumWeights[block.Index] > MaxWeight)
            Push(block);
        return true;
    }

    private static int MessageLength(WeightBlock block) => sizeof(float) + block.Length * block.Tensor.Type.Size();

    private void Push(WeightBlock block)
    {
        float half = Math.Max(MinWeight, _pushSumWeights[block.Index] / 2);
        MemoryMarshal.Write(_message, half);
        NarrowTypes.FromFloats(block.Anchor, block.Tensor.Type, _message.AsSpan(sizeof(float)));
        if (block.SendToOne(_message.AsSpan(0, MessageLength(block))))
            _pushSumWeights[block.Index] = half;
    }
}
