using System.Runtime.InteropServices;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>
/// The equations of GoSGD. Weight moves only with a message, so it is conserved as long as each message arrives once, which
/// <see cref="MessageChecker"/> checks.
/// </summary>
internal sealed class GoSgdRule(Evidence evidence, ExpectedWeights expected) : IRule
{
    private readonly ModelValues _values = evidence.Values;
    private float[] _weights = [];

    public void Reset(int blocks) => _weights = [.. Enumerable.Repeat(1f, blocks)];

    public void Visited(BlockCall call, double[] weights, double[] after)
    {
        _values.Same(weights, after, .., "the anchor is not the block that was visited");
        JudgePush(call, after);
    }

    public void Received(BlockCall call, byte[] message, double[] after)
    {
        (float weight, double[] theirs) = Decode(call, message);
        double share = weight / (_weights[call.Block.Index] += weight);
        for (int i = 0; i < after.Length; i++)
        {
            double change = share * (theirs[i] - call.Before[i]), magnitude = ModelValues.Largest(theirs[i], call.Before[i]);
            double rounding = _values.RoundingInFloat32(call.First, magnitude);
            _values.Near(call.First + i, call.Before[i] + change, after[i], rounding, "a push has not moved the anchor by its share");
            expected.Append(call.First + i, 1, change, magnitude);
        }

        JudgePush(call, after);
        evidence.Count(Occurrence.Push);
    }

    private static (float Weight, double[] Values) Decode(BlockCall call, byte[] message) =>
        (MemoryMarshal.Read<float>(message), ModelValues.Of(message.AsSpan(sizeof(float)), call.Block.Tensor.Type));

    private void JudgePush(BlockCall call, double[] anchor)
    {
        if (call.Sent.SingleOrDefault() is not { } message)
            return;
        (float weight, double[] values) = Decode(call, message);
        Assert.True(weight == Math.Max(1e-20f, _weights[call.Block.Index] / 2), "a push does not carry half of the weight");
        _weights[call.Block.Index] = weight;
        for (int i = 0; i < anchor.Length; i++)
            _values.Near(call.First + i, (float)anchor[i], values[i], tolerance: 0, "a push does not carry the anchor");
    }
}
