using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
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
///                 x ← φ + exp(−c·p)·(x − φ), where p is the share of the block that peers have published since the last visit
/// receive (i, v): x[i] ← v + r·(x[i] − φ[i]), and φ[i] ← v
/// </code>
/// <para>Here c = 3 and r = ½. In a run that lowers Adam's β1, c = 4, and r rises to 1.</para>
/// <para>The method combines ideas of SparseLoCo (arXiv 2508.15706) and CocktailSGD (Wang et al., ICML 2023).</para>
/// </remarks>
/// <param name="modelSize">The number of weights, which determines how often they are visited.</param>
/// <param name="beta1Phase">Returns how far Adam's β1 has been lowered, without which the settings for many workers overshoot.</param>
[SkipLocalsInit]
internal sealed class SparseGossip(long modelSize, Func<double>? beta1Phase = null) : OneWayMethod
{
    /// <summary>The size of a value in a message, with its index.</summary>
    public const float UsualBytesPerValue = 2;

    /// <summary>Above this number of weights, visits and their queued updates take much of a machine, so they are rarer.</summary>
    private const long LargeModel = 250_000_000;

    /// <summary>The largest share of a block that all workers together publish in one visit each, however rare that is.</summary>
    private const double MaxDensity = 0.4;

    /// <summary>The strength of the pull towards the anchor.</summary>
    private const float Pull = 3;

    /// <summary>
    /// Adam keeps more of its residual, so it needs a stronger pull. A weaker one learns more at a cautious rate, but lets the replicas
    /// drift so far apart that a run can collapse at the rate that is best for one process.
    /// </summary>
    private const float PullOfAdam = 4;

    /// <summary>With many workers, the usual pull would discard most of their progress, so they use this weaker one.</summary>
    private const float PullOfMany = 1.5f;

    /// <summary>The multiple of its residual that each of many workers publishes.</summary>
    private const float GainOfMany = 1.5f;

    /// <summary>The number of workers above which the settings for many workers begin to blend in.</summary>
    private const float FewWorkers = 4;

    /// <summary>The number of workers from which those settings apply in full.</summary>
    private const float ManyWorkers = 16;

    /// <summary>
    /// The share of its residual that a weight keeps if a peer publishes it. If all workers have made the same correction, as SGD does in
    /// sharp directions, they add up to less than 1 + ½ + ¼ + … = 2 times as much, so that the error still shrinks.
    /// Adam with a lowered β1 does not overshoot in that way, so it keeps all of its residual.
    /// </summary>
    private const float Retained = 0.5f;

    /// <summary>The size to aim for on a very slow link. A message with only a few values would consist mostly of its header.</summary>
    private const int MinValues = 16;

    /// <summary>The bytes that the engine adds to a message.</summary>
    private const int Overhead = 2;

    /// <summary>Running statistics are few and must be sent whole, so they may take this multiple of their share of the budget.</summary>
    private const int StatisticShares = 16;

    private static readonly int[] AllIndices = [.. Enumerable.Range(0, WeightBlock.MaxLength)];

    private BlockState[] _blocks = [];

    public override string Name => GossipMethods.Sparse;

    public override int VisitInterval => Math.Max(modelSize > LargeModel ? 8 : 4, IntervalOfLink?.Invoke() ?? 0);

    /// <summary>Returns the longer interval that a slow link calls for.</summary>
    public Func<int>? IntervalOfLink { get; init; }

    /// <summary>Returns the multiple of its residual by which a weight moves on before it is published on a slow link.</summary>
    public Func<double>? LeadOfLink { get; init; }

    public override bool IsThreadSafe => true;

    /// <summary>The share of the weights that all workers together publish in a step, if the links allow it.</summary>
    private double Rate => modelSize > LargeModel ? 0.02 : 0.048;

    private float Beta1Phase => (float)(beta1Phase?.Invoke() ?? 0);

    public override void Reset(int blocks) =>
        _blocks = [.. Enumerable.Repeat(new BlockState { BytesPerValue = UsualBytesPerValue }, blocks)];

    public override void Visit(WeightBlock block, ReadOnlySpan<float> weights)
    {
        if (block.Tensor.Role == TensorRole.Statistic)
        {
            block.SetAnchor(weights);
            if (block.Random.NextDouble() * sizeof(float) * block.Length < StatisticShares * block.Budget)
                block.SendToAll(MemoryMarshal.AsBytes(weights));
            return;
        }

        ref BlockState state = ref _blocks[block.Index];
        int count = DrawValueCount(block, state.BytesPerValue);

        float many = Math.Clamp((block.Workers - FewWorkers) / (ManyWorkers - FewWorkers), 0, 1) * Beta1Phase;
        float pull = float.Lerp(Beta1Phase > 0 ? PullOfAdam : Pull, PullOfMany, many);
        float kept = MathF.Exp(-pull * state.ValuesHeard / block.Length);

        // A lead makes up for the pull. A worker that publishes only to a relay has none, and must train as one process does.
        float lead = block.Workers == 1 ? 0 : Math.Max(many * (GainOfMany - 1), (float)(LeadOfLink?.Invoke() ?? 0));

        Span<int> indices = stackalloc int[WeightBlock.MaxLength];
        int chosen = TopK.Select(block.Residual, count, ref state.Threshold, indices);
        if (chosen > 0)
        {
            int messageBytes = Publish(block, weights, indices[..chosen], lead, kept);
            state.BytesPerValue = (float)(messageBytes + Overhead) / chosen;
        }

        block.Pull(1 - kept);
        state.ValuesHeard = 0;
    }

    public override bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message)
    {
        Span<int> indices = stackalloc int[WeightBlock.MaxLength];
        Span<float> values = stackalloc float[WeightBlock.MaxLength];
        if (block.Tensor.Role == TensorRole.Statistic)
            return ReceiveStatistic(block, message, values[..block.Length]);
        if (SparseCodec.TryDecode(message, block.Length, indices, values, out _) is not { } count)
            return false;
        indices = indices[..count];
        values = values[..count];
        Span<float> old = stackalloc float[count];
        block.GetAnchor(indices, old);
        float change = LargestDifference(values, old);
        if (!float.IsFinite(change))
            return false;
        if (block.IsOutlier(change))
            return true;

        block.SetAnchor(indices, values);
        float retained = float.Lerp(Retained, 1, Beta1Phase);
        TensorPrimitives.MultiplyAdd(old, -retained, values, values);
        block.Update(indices, retained, values);
        _blocks[block.Index].ValuesHeard = Math.Min(_blocks[block.Index].ValuesHeard + count, 16 * WeightBlock.MaxLength);
        return true;
    }

    /// <summary>Returns the usual size of a step's messages about a tensor, if neither a link nor the CPU limits them.</summary>
    public double EstimateBytesPerStep(TensorInfo tensor, int workers)
    {
        double blocks = Math.Ceiling((double)tensor.Elements / WeightBlock.MaxLength);
        int length = (int)(tensor.Elements / blocks);
        double bytesPerVisit = tensor.Role switch
        {
            TensorRole.Parameter => Overhead + SparseCodec.UsualBytes(length, WantedValues(length, VisitInterval, workers)),
            TensorRole.Statistic => Overhead + sizeof(float) * length,
            _ => 0,
        };
        return blocks * bytesPerVisit / VisitInterval;
    }

    /// <summary>
    /// Publishes the chosen weights as multiples of half their mean residual, and returns the size of the message. The rounding error stays
    /// in the residual. The weights first move on by <paramref name="lead"/> times their residual.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static int Publish(WeightBlock block, ReadOnlySpan<float> weights, ReadOnlySpan<int> indices, float lead, float kept)
    {
        ReadOnlySpan<float> residual = block.Residual;
        Span<float> values = stackalloc float[indices.Length];
        Span<int> levels = stackalloc int[indices.Length];
        float sum = 0;
        for (int i = 0; i < indices.Length; i++)
        {
            sum += Math.Abs(residual[indices[i]]);
            values[i] = weights[indices[i]] + lead * residual[indices[i]];
        }

        float step = SparseCodec.StepFor(sum / indices.Length / 2, Math.Abs(TensorPrimitives.MaxMagnitude<float>(values)));
        TensorPrimitives.Divide(values, step, values);
        TensorPrimitives.Round<float>(values, values);
        TensorPrimitives.ConvertToIntegerNative<float, int>(values, levels);
        TensorPrimitives.Multiply(values, step, values);
        block.SetAnchor(indices, values);
        if (lead > 0)
        {
            // The pull that follows covers the rest of the way.
            for (int i = 0; i < indices.Length; i++)
                values[i] = kept * lead * residual[indices[i]];
            block.Update(indices, scale: 1, values);
        }

        Span<byte> message = SparseCodec.Encode(block.Length, indices, levels, step, stackalloc byte[SparseCodec.BufferBytes]);
        block.SendToAll(message);
        return message.Length;
    }

    /// <summary>Returns how many values a visit publishes if the links allow it.</summary>
    private double WantedValues(int length, int steps, int workers) => length * Math.Min(MaxDensity, steps * Rate) / workers;

    /// <summary>Returns how many values a visit publishes. It rounds at random, so that the budget is met on average.</summary>
    private int DrawValueCount(WeightBlock block, float bytesPerValue)
    {
        double wanted = WantedValues(block.Length, block.Steps, block.Workers);
        double allowed = Math.Min(wanted, block.Budget / bytesPerValue);
        double smallestMessage = Math.Clamp(wanted, 1, MinValues);

        // If the budget is too small for a worthwhile message, only some of the visits send one.
        double count = 0;
        if (allowed >= smallestMessage)
            count = allowed;
        else if (block.Random.NextDouble() * smallestMessage < allowed)
            count = smallestMessage;
        return (int)(count + block.Random.NextDouble());
    }

    /// <summary>Moves a running statistic towards a peer's by 1 / N. This convex form keeps a variance positive.</summary>
    private static bool ReceiveStatistic(WeightBlock block, ReadOnlySpan<byte> message, Span<float> offsets)
    {
        ReadOnlySpan<float> theirs = MemoryMarshal.Cast<byte, float>(message);
        if (message.Length != sizeof(float) * block.Length)
            return false;
        float change = LargestDifference(theirs, block.Anchor);
        if (!float.IsFinite(change))
            return false;
        if (block.IsOutlier(change))
            return true;
        float share = 1f / Math.Max(2, block.Workers);
        Span<float> anchor = stackalloc float[block.Length];
        TensorPrimitives.Multiply(theirs, share, offsets);
        TensorPrimitives.MultiplyAdd(block.Anchor, 1 - share, offsets, anchor);
        block.SetAnchor(anchor);
        block.Update(AllIndices.AsSpan(0, block.Length), 1 - share, offsets);
        return true;
    }

    private static float LargestDifference(ReadOnlySpan<float> x, ReadOnlySpan<float> y)
    {
        Span<float> difference = stackalloc float[x.Length];
        TensorPrimitives.Subtract(x, y, difference);
        return Math.Abs(TensorPrimitives.MaxMagnitude<float>(difference));
    }

    /// <summary>The state of a block between its visits.</summary>
    private struct BlockState
    {
        /// <summary>The number of values that peers have published since its last visit.</summary>
        public int ValuesHeard;

        /// <summary>A lower bound of the magnitudes that were last selected.</summary>
        public float Threshold;

        /// <summary>The bytes that each value has taken in its last message.</summary>
        public float BytesPerValue;
    }
}
