using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Tensors;
using Dpwa.Tensors.Staging;

namespace Dpwa.Methods.OneWay;

/// <summary>Some updates <c>x[i] ← scale·x[i] + offset</c> of a block. All chunks have one size, so they leave no garbage.</summary>
internal sealed class UpdateChunk
{
    public const int Capacity = 64;
    public const int Bytes = Capacity * (sizeof(ushort) + sizeof(float));

    private Entries<ushort> _indices;
    private Entries<float> _offsets;

    public int Count { get; set; }

    public float Scale { get; set; }

    public Span<ushort> Indices => _indices[..Count];

    public Span<float> Offsets => _offsets[..Count];

    /// <summary>Appends the updates that fit, and returns their number.</summary>
    public int Append(ReadOnlySpan<int> indices, ReadOnlySpan<float> offsets)
    {
        int count = Math.Min(indices.Length, Capacity - Count);
        TensorPrimitives.ConvertTruncating(MemoryMarshal.Cast<int, uint>(indices[..count]), _indices[Count..]);
        offsets[..count].CopyTo(_offsets[Count..]);
        Count += count;
        return count;
    }

    /// <summary>Adds the updates to a list that has at most one for each value. Returns the list's new length.</summary>
    /// <param name="list">The memory of the list.</param>
    /// <param name="length">Its length so far.</param>
    /// <param name="numbers">For each value of the block, the number of its update in the list, from 1; 0 if it has none.</param>
    /// <param name="first">The index of the block's first value in its tensor.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public int MergeInto(Span<IndexUpdate> list, int length, Span<ushort> numbers, int first)
    {
        Span<ushort> indices = Indices;
        Span<float> offsets = _offsets[..indices.Length];
        float scale = Scale;
        for (int i = 0; i < indices.Length; i++)
        {
            ref ushort number = ref numbers[indices[i]];
            if (number == 0)
            {
                list[length++] = new(first + indices[i], scale, offsets[i]);
                number = (ushort)length;
            }
            else
            {
                ref IndexUpdate earlier = ref list[number - 1];
                earlier = new(earlier.Index, scale * earlier.Scale, scale * earlier.Offset + offsets[i]);
            }
        }

        return length;
    }

    public void ApplyTo(Span<byte> elements, ElementType type)
    {
        if (type == ElementType.BFloat16)
            ApplyTo<ushort>(elements);
        else if (type == ElementType.Float32)
            ApplyTo<float>(elements);
        else if (type == ElementType.Float16)
            ApplyTo<Half>(elements);
        else
            ApplyTo<double>(elements);
    }

    /// <summary>A float64 model keeps its precision, although the changes have less.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void ApplyTo<T>(Span<byte> elements)
        where T : unmanaged, INumberBase<T>
    {
        Span<T> values = MemoryMarshal.Cast<byte, T>(elements);
        Span<ushort> indices = Indices;
        Span<float> offsets = _offsets[..indices.Length];
        float scale = Scale;
        for (int i = 0; i < indices.Length; i++)
        {
            ref T x = ref values[indices[i]];
            x = typeof(T) == typeof(double)
                ? T.CreateTruncating(scale) * x + T.CreateTruncating(offsets[i])
                : NarrowTypes.To<T>(scale * NarrowTypes.From(x) + offsets[i]);
        }
    }

    [InlineArray(Capacity)]
    private struct Entries<T>
    {
        private T _first;
    }
}
