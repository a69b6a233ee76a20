using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>The queued changes of one block, combined into an addition to all values, followed by updates of single values.</summary>
internal sealed class BlockChange
{
    private readonly List<IndexUpdate> _updates = [];
    private float[]? _addition;
    private int _length;

    /// <summary>The addition; empty if there is none.</summary>
    public ReadOnlySpan<float> Addition => _addition.AsSpan(0, _length);

    /// <summary>The updates, in their order.</summary>
    public ReadOnlySpan<IndexUpdate> Updates => CollectionsMarshal.AsSpan(_updates);

    /// <summary>The memory that the changes take.</summary>
    public int Bytes => sizeof(float) * _length + IndexUpdate.Size * _updates.Count;

    /// <summary>Appends an addition.</summary>
    /// <param name="change">The values to add.</param>
    /// <param name="spare">The arrays that are not in use.</param>
    public void Add(ReadOnlySpan<float> change, Stack<float[]> spare)
    {
        _addition ??= spare.TryPop(out float[]? free) ? free : new float[WeightBlock.MaxLength];
        if (_length == 0)
            change.CopyTo(_addition);
        else
            TensorPrimitives.Add(Addition, change, _addition);
        _length = change.Length;

        // The addition now comes before the updates, which would scale it: a·(x + d) + b + (1 − a)·d = (a·x + b) + d.
        foreach (ref IndexUpdate update in CollectionsMarshal.AsSpan(_updates))
            update = update with { Offset = update.Offset + (1 - update.Scale) * change[update.Index] };
    }

    /// <summary>Appends updates.</summary>
    public void Update(ReadOnlySpan<int> indices, float scale, ReadOnlySpan<float> offsets)
    {
        if (_updates.Count + indices.Length > WeightBlock.MaxLength)
            Coalesce();
        CollectionsMarshal.SetCount(_updates, _updates.Count + indices.Length);
        Span<IndexUpdate> added = CollectionsMarshal.AsSpan(_updates)[^indices.Length..];
        for (int i = 0; i < added.Length; i++)
            added[i] = new(indices[i], scale, offsets[i]);
    }

    /// <summary>Combines the updates of each index into one.</summary>
    public void Coalesce()
    {
        Span<IndexUpdate> updates = CollectionsMarshal.AsSpan(_updates);
        Span<short> positions = stackalloc short[WeightBlock.MaxLength];
        short count = 0;
        foreach (IndexUpdate next in updates)
        {
            // Positions count from 1, so that 0 means none.
            ref short position = ref positions[next.Index];
            if (position == 0)
            {
                updates[(position = ++count) - 1] = next;
                continue;
            }

            ref IndexUpdate earlier = ref updates[position - 1];
            earlier = new(next.Index, next.Scale * earlier.Scale, next.Scale * earlier.Offset + next.Offset);
        }

        CollectionsMarshal.SetCount(_updates, count);
    }

    /// <summary>Applies the changes to the elements of the block.</summary>
    public void ApplyTo(Span<byte> elements, TensorInfo tensor)
    {
        ElementType type = tensor.Type;
        if (type == ElementType.Float64)
        {
            ApplyTo(MemoryMarshal.Cast<byte, double>(elements), tensor.IsNeverNegative);
            return;
        }

        if (_length > 0)
        {
            Span<float> sum = stackalloc float[_length];
            ReadOnlySpan<float> x = NarrowTypes.AsFloats(elements, type, sum);
            if (tensor.IsNeverNegative)
            {
                for (int i = 0; i < sum.Length; i++)
                    sum[i] = x[i] + Math.Max(_addition![i], -x[i] / 2);
            }
            else
            {
                TensorPrimitives.Add(x, Addition, sum);
            }

            NarrowTypes.FromFloats(sum, type, elements);
        }

        foreach ((int index, float scale, float offset) in Updates)
            NarrowTypes.Set(elements, type, index, scale * NarrowTypes.Get(elements, type, index) + offset);
    }

    /// <summary>Removes all changes.</summary>
    public void Clear(Stack<float[]> spare)
    {
        if (_addition is not null)
            spare.Push(_addition);
        _addition = null;
        _length = 0;
        _updates.Clear();
    }

    /// <summary>A float64 model keeps its precision, although the changes have less.</summary>
    private void ApplyTo(Span<double> x, bool isVariance)
    {
        for (int i = 0; i < _length; i++)
            x[i] += isVariance ? Math.Max(_addition![i], -x[i] / 2) : _addition![i];
        foreach ((int index, float scale, float offset) in Updates)
            x[index] = scale * x[index] + offset;
    }
}
