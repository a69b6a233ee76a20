using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Dpwa.Tensors;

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
