namespace Dpwa.Examples;

/// <summary>A baseline that sends no messages, so the workers average only in the final merge.</summary>
internal sealed class NoGossip : OneWayMethod
{
    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights) => block.SetAnchor(weights);

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message) => false;
}
