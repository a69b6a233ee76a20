using System.Numerics.Tensors;
using Dpwa.Progress;

namespace Dpwa.FinalMerge;

/// <summary>
/// A worker's unpublished progress after its last step: its weights minus its anchor. The weights then take the memory of the anchor, so
/// this is kept with 4 bits per value, and a step for each small group. That is far finer than the form that is sent.
/// </summary>
/// <remarks>
/// The <i>anchor</i> is the model that the workers of sparse gossip share. Each value is stored as a <i>level</i> from
/// −7 to 7, to be multiplied by the <i>step</i> of its group. The low four bits of the bytes hold the first half of a
/// block, and the high four bits hold the second half.
/// </remarks>
internal sealed class Residual(ParameterLayout layout)
{
    /// <summary>The level of the largest magnitude in a group.</summary>
    private const int MaxLevel = 7;

    /// <summary>The offset that is added to each level, so that it fits into four unsigned bits.</summary>
    private const int ZeroLevel = 8;

    /// <summary>The number of values that share a step.</summary>
    private const int GroupSize = 64;

    /// <summary>The smallest step. It keeps the reciprocal finite for a group of zeros.</summary>
    private const float MinStep = 1e-36f;

    /// <summary>The blocks; null for one of zeros. A byte has a level from each half of its block, which suits SIMD.</summary>
    private readonly (float[] Steps, byte[] Levels)?[] _blocks = new (float[], byte[])?[layout.Blocks.Length];

    /// <summary>
    /// Whether the residual does not tell how the worker differs from its peers: it has trained alone, or has loaded or
    /// constrained its weights. The final merge then needs whole models.
    /// </summary>
    public bool IsPrivate { get; init; }

    /// <summary>Whether the anchor missed the peers' updates in an outage, so that their residuals cannot be added to it.</summary>
    public bool HasStaleAnchor { get; init; }

    /// <summary>The samples whose updates the anchor missed so long ago that later ones have replaced them; null for none.</summary>
    public RangeSet? OldGaps { get; init; }

    /// <summary>The bytes per second that the worker has been able to send during the training.</summary>
    public double UsualRate { get; init; }

    /// <summary>Sets the finite values of a block.</summary>
    public void Set(int block, ReadOnlySpan<float> residual)
    {
        if (!residual.ContainsAnyExcept(0))
            return;
        Span<float> values = stackalloc float[residual.Length];
        residual.CopyTo(values);
        float[] steps = new float[(values.Length + GroupSize - 1) / GroupSize];
        for (int i = 0; i < steps.Length; i++)
        {
            Span<float> group = GroupOf(values, i);
            steps[i] = Math.Max(Math.Abs(TensorPrimitives.MaxMagnitude<float>(group)) / MaxLevel, MinStep);
            TensorPrimitives.Multiply(group, 1 / steps[i], group);
        }

        byte[] packed = new byte[(values.Length + 1) / 2];
        Span<int> levels = stackalloc int[2 * packed.Length];
        TensorPrimitives.Add(values, ZeroLevel + 0.5f, values);
        TensorPrimitives.ConvertToIntegerNative<float, int>(values, levels);
        TensorPrimitives.MultiplyAdd(levels[packed.Length..], 16, levels[..packed.Length], levels[..packed.Length]);
        TensorPrimitives.ConvertTruncating<int, byte>(levels[..packed.Length], packed);
        _blocks[block] = (steps, packed);
    }

    /// <summary>Sets values to 0, because a late message has replaced these weights.</summary>
    public void Clear(int block, ReadOnlySpan<int> indices)
    {
        if (_blocks[block] is not var (_, packed))
            return;
        foreach (int index in indices)
        {
            ref byte both = ref packed[index % packed.Length];
            bool isInLowBits = index < packed.Length;
            if (isInLowBits)
                both = (byte)((both & 0xF0) | ZeroLevel);
            else
                both = (byte)((both & 0x0F) | (ZeroLevel << 4));
        }
    }

    /// <summary>Writes the values of a block to a span of its length.</summary>
    public void CopyTo(int block, Span<float> values)
    {
        values.Clear();
        if (_blocks[block] is not var (steps, packed))
            return;
        Span<byte> levels = stackalloc byte[2 * packed.Length];
        TensorPrimitives.BitwiseAnd<byte>(packed, 0xF, levels);
        TensorPrimitives.ShiftRightLogical<byte>(packed, 4, levels[packed.Length..]);
        TensorPrimitives.ConvertTruncating<byte, float>(levels[..values.Length], values);
        TensorPrimitives.Subtract(values, ZeroLevel, values);
        for (int i = 0; i < steps.Length; i++)
            TensorPrimitives.Multiply(GroupOf(values, i), steps[i], GroupOf(values, i));
    }

    private static Span<float> GroupOf(Span<float> values, int i) =>
        values[(i * GroupSize)..Math.Min(values.Length, (i + 1) * GroupSize)];
}
