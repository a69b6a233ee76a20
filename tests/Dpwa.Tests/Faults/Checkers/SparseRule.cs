using System.Runtime.InteropServices;
using Dpwa.Methods.Sparse;
using Dpwa.Tensors;

namespace Dpwa.Tests.Faults.Checkers;

/// <summary>The equations of <see cref="SparseGossip"/>.</summary>
internal sealed class SparseRule(Evidence evidence, ExpectedWeights expected) : IRule
{
    private readonly ModelValues _values = evidence.Values;
    private int[] _heard = [];

    public void Reset(int blocks) => _heard = new int[blocks];

    public void Visited(BlockCall call, double[] weights, double[] after)
    {
        if (call.Block.Tensor.Role == TensorRole.Statistic)
        {
            _values.Same(weights, after, .., "the anchor of a statistic is not its value");
            Assert.All(call.Sent, message => _values.Same(weights, Floats(message), .., "a statistic was not sent whole"));
            return;
        }

        int[] published = Apply(call, call.Sent.SingleOrDefault(), after);
        if (published.Length > 0)
            JudgeChoice(call, weights, after, published);
        double kept = Math.Exp(-3.0 * _heard[call.Block.Index] / weights.Length);
        for (int i = 0; i < weights.Length; i++)
            expected.Append(call.First + i, 1, (kept - 1) * (weights[i] - after[i]), ModelValues.Largest(weights[i], after[i]));
        _heard[call.Block.Index] = 0;
    }

    public void Received(BlockCall call, byte[] message, double[] after)
    {
        Assert.Empty(call.Sent);
        if (call.Block.Tensor.Role == TensorRole.Statistic)
        {
            ReceivedStatistic(call, Floats(message), after);
            return;
        }

        int[] published = Apply(call, message, after);
        foreach (int i in published)
            expected.Append(call.First + i, 0.5, after[i] - 0.5 * call.Before[i], ModelValues.Largest(after[i], call.Before[i]));
        _heard[call.Block.Index] += published.Length;
        evidence.Count(Occurrence.SparseMessage);
        evidence.Count(Occurrence.SparseMessageOf16Bits, call.Block.Tensor.Type.Size() == 2);
        evidence.Count(Occurrence.SparseMessageOfFloat64, call.Block.Tensor.Type == ElementType.Float64);
    }

    private static double[] Floats(byte[] message) => [.. MemoryMarshal.Cast<byte, float>(message)];

    /// <summary>A visit publishes the largest residuals, at most its part of 40 % of them, and rounds them to half their mean.</summary>
    private void JudgeChoice(BlockCall call, double[] weights, double[] after, int[] published)
    {
        double[] sizes = [.. weights.Select((x, i) => Math.Abs(x - call.Before[i]))];
        double magnitude = Math.Max(ModelValues.Largest(weights), ModelValues.Largest(call.Before));
        double rounding = _values.RoundingInFloat32(call.First, magnitude), error = published.Average(i => sizes[i]) / 4 + rounding;
        Assert.True(published.Length <= 0.4 * weights.Length / call.Block.Workers + 1, "a visit has published too much of its block");
        foreach (int i in published)
            _values.Near(call.First + i, weights[i], after[i], error, "a published value is not the weight");

        // The search for a threshold may end a sixteenth too early.
        double smallest = published.Min(i => sizes[i]);
        Assert.True(sizes.Count(size => size > smallest + rounding) <= published.Length * 17 / 16, "a larger residual was not published");
    }

    /// <summary>Checks that the anchor has got the values of a message, if any, and no other change. Returns their indices.</summary>
    private int[] Apply(BlockCall call, byte[]? message, double[] after)
    {
        (int[] indices, float[] published) = (new int[after.Length], new float[after.Length]);
        int count = message is null ? 0 : Assert.NotNull(SparseCodec.TryDecode(message, after.Length, indices, published, out _));
        double[] anchor = [.. call.Before];
        for (int i = 0; i < count; i++)
        {
            (int index, double rounding) = (indices[i], Math.Abs(published[i]) * call.Block.Tensor.Type.Epsilon());
            _values.Near(call.First + index, published[i], anchor[index] = after[index], rounding, "the anchor lacks a published value");
        }

        _values.Same(anchor, after, .., "the anchor has a value that nobody has published");
        return indices[..count];
    }

    private void ReceivedStatistic(BlockCall call, double[] theirs, double[] after)
    {
        double share = 1.0 / Math.Max(2, call.Block.Workers);
        for (int i = 0; i < after.Length; i++)
        {
            double magnitude = ModelValues.Largest(theirs[i], call.Before[i]), mean = call.Before[i] + share * (theirs[i] - call.Before[i]);
            _values.Near(call.First + i, mean, after[i], _values.RoundingInFloat32(call.First, magnitude), "a statistic was not averaged");
            expected.Append(call.First + i, 1 - share, share * theirs[i], magnitude);
        }
    }
}
