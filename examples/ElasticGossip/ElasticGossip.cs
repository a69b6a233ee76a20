using System.Numerics.Tensors;
using System.Runtime.InteropServices;

namespace Dpwa.Examples;

/// <summary>Elastic Gossip (arXiv 1812.02407): two workers pull each other closer by the same amount.</summary>
internal sealed class ElasticGossip : OneWayMethod
{
    private const float Alpha = 0.25f;
    private const byte Offer = 0, Reply = 1;

    // The visits for which each block still waits for a reply.
    private int[] _wait = [];

    public override void Reset(int blocks) => _wait = new int[blocks];

    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        block.SetAnchor(weights);
        if (--_wait[block.Index] < 0 && block.Random.NextDouble() < block.Budget / (sizeof(float) * block.Length))
        {
            block.SendToOne([Offer, .. MemoryMarshal.AsBytes(weights)]);
            _wait[block.Index] = 50;
        }
    }

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        if (message.Length != 1 + sizeof(float) * block.Length)
            return false;
        float[] change = MemoryMarshal.Cast<byte, float>(message[1..]).ToArray(), result = new float[block.Length];
        if (message[0] == Offer)
        {
            TensorPrimitives.Subtract(change, block.Anchor, change);
            TensorPrimitives.Multiply(change, Alpha, change);
            TensorPrimitives.Negate<float>(change, result);
            block.SendTo(peer, [Reply, .. MemoryMarshal.AsBytes<float>(result)]);
        }
        else
        {
            _wait[block.Index] = 0;
        }

        block.Add(change);
        TensorPrimitives.Add(block.Anchor, change, result);
        block.SetAnchor(result);
        return true;
    }
}
