using System.Numerics.Tensors;
using System.Runtime.InteropServices;

namespace Dpwa.Tests.Methods.OneWay;

/// <summary>Sends whole blocks to one peer, which moves halfway towards them.</summary>
internal class HalfwayAveraging : OneWayMethod
{
    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        block.SetAnchor(weights);
        if (block.Random.NextDouble() * sizeof(float) * block.Length < block.Budget)
            block.SendToOne(MemoryMarshal.AsBytes(weights));
    }

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        if (message.Length != sizeof(float) * block.Length)
            return false;
        Span<float> values = stackalloc float[block.Length];
        TensorPrimitives.Subtract(MemoryMarshal.Cast<byte, float>(message), block.Anchor, values);
        TensorPrimitives.Divide(values, 2, values);
        block.Add(values);
        TensorPrimitives.Add(block.Anchor, values, values);
        block.SetAnchor(values);
        return true;
    }
}
