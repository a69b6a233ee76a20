using System.Numerics.Tensors;

namespace Dpwa.Run.Ending;

/// <summary>
/// A worker's unpublished progress after its last step: its weights minus its anchor. The weights then take the memory of the anchor, so
/// this is kept with 8 bits per value, which is far finer than the form that is sent.
/// </summary>
internal sealed class Residual(ParameterLayout layout)
{
    private readonly (float Step, sbyte[]? Levels)[] _blocks = new (float, sbyte[]?)[layout.Blocks.Length];

    /// <summary>
    /// Whether the residual does not tell how the worker differs from its peers: it has trained alone, missed their messages, or loaded
    /// or constrained its weights. The final merge then needs whole models.
    /// </summary>
    public bool IsPrivate { get; set; }

    /// <summary>The mean position of the worker's last steps among those of all workers. It is highest for the most recent work.</summary>
    public long Recency { get; init; }

    /// <summary>The bytes per second that the worker has been able to send during the training.</summary>
    public double UsualRate { get; init; }

    /// <summary>Sets the finite values of a block, and overwrites the argument.</summary>
    public void Set(int block, Span<float> values)
    {
        float step = Math.Abs(TensorPrimitives.MaxMagnitude<float>(values)) / sbyte.MaxValue;
        if (step == 0)
            return;
        TensorPrimitives.Divide(values, step, values);
        TensorPrimitives.Round<float>(values, values);
        _blocks[block] = (step, new sbyte[values.Length]);
        TensorPrimitives.ConvertSaturating<float, sbyte>(values, _blocks[block].Levels);
    }

    /// <summary>Sets values to 0, because a late message has replaced these weights.</summary>
    public void Clear(int block, ReadOnlySpan<int> indices)
    {
        foreach (int index in indices)
            _blocks[block].Levels?[index] = 0;
    }

    /// <summary>Writes the values of a block to a span of its length.</summary>
    public void CopyTo(int block, Span<float> values)
    {
        values.Clear();
        TensorPrimitives.ConvertTruncating<sbyte, float>(_blocks[block].Levels, values);
        TensorPrimitives.Multiply(values, _blocks[block].Step, values);
    }
}
