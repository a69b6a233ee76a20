using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Dpwa.Tensors;

/// <summary>Converts the values of 16-bit tensors to float32 and back, rounding to nearest even.</summary>
/// <remarks>
/// One-way methods compute in float32, whatever the type of the model. Here, <i>elements</i> are the raw bytes of a tensor
/// in its own type, which may also be float32 or float64. Several functions put a temporary copy on the stack, so pass them
/// a block and never a whole tensor. The class has no state.
/// </remarks>
internal static class NarrowTypes
{
    /// <summary>Returns values of any type as float32, converted in a buffer if necessary.</summary>
    public static ReadOnlySpan<float> AsFloats(ReadOnlySpan<byte> values, ElementType type, Span<float> buffer)
    {
        if (type == ElementType.Float32)
            return MemoryMarshal.Cast<byte, float>(values);
        buffer = buffer[..(values.Length / type.Size())];
        if (type == ElementType.Float64)
            TensorPrimitives.ConvertTruncating(MemoryMarshal.Cast<byte, double>(values), buffer);
        else
            Widen(type, values, buffer);
        return buffer;
    }

    /// <summary>Stores float32 values as elements of any type.</summary>
    public static void FromFloats(ReadOnlySpan<float> values, ElementType type, Span<byte> elements)
    {
        if (type == ElementType.Float32)
            values.CopyTo(MemoryMarshal.Cast<byte, float>(elements));
        else if (type == ElementType.Float64)
            TensorPrimitives.ConvertTruncating(values, MemoryMarshal.Cast<byte, double>(elements));
        else
            Narrow(type, values, elements);
    }

    /// <summary>Converts the elements of a block to as many float64 values, and returns these.</summary>
    [SkipLocalsInit]
    public static Span<double> ToDoubles(ReadOnlySpan<byte> elements, ElementType type, Span<double> values)
    {
        if (type == ElementType.Float64)
            elements.CopyTo(MemoryMarshal.AsBytes(values));
        else
            TensorPrimitives.ConvertTruncating(AsFloats(elements, type, stackalloc float[values.Length]), values);
        return values;
    }

    /// <summary>The inverse of <see cref="ToDoubles"/>.</summary>
    [SkipLocalsInit]
    public static void FromDoubles(ReadOnlySpan<double> values, ElementType type, Span<byte> elements)
    {
        Span<float> floats = stackalloc float[values.Length];
        TensorPrimitives.ConvertTruncating(values, floats);
        if (type == ElementType.Float64)
            MemoryMarshal.AsBytes(values).CopyTo(elements);
        else
            FromFloats(floats, type, elements);
    }

    /// <summary>Converts an element to float32. A <see cref="ushort"/> stands for a bfloat16.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static float From<T>(T element)
        where T : INumberBase<T> =>
        typeof(T) == typeof(ushort) ? BitConverter.Int32BitsToSingle((ushort)(object)element << 16) : float.CreateTruncating(element);

    /// <summary>The inverse of <see cref="From"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static T To<T>(float value)
        where T : INumberBase<T> =>
        typeof(T) == typeof(ushort) ? (T)(object)Rounded(BitConverter.SingleToUInt32Bits(value)) : T.CreateTruncating(value);

    /// <summary>Returns one element of any type.</summary>
    public static float Get(ReadOnlySpan<byte> elements, ElementType type, int index) =>
        AsFloats(elements.Slice(index * type.Size(), type.Size()), type, stackalloc float[1])[0];

    /// <summary>Sets one element of any type.</summary>
    public static void Set(Span<byte> elements, ElementType type, int index, float value) =>
        FromFloats([value], type, elements.Slice(index * type.Size(), type.Size()));

    /// <summary>Reads the elements at some indices.</summary>
    [SkipLocalsInit]
    public static void Gather(Span<byte> elements, ElementType type, ReadOnlySpan<int> indices, Span<float> values)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(indices.Length, WeightBlock.MaxLength);
        Span<byte> packed = stackalloc byte[indices.Length * type.Size()];
        Move(elements, type, indices, packed, scatters: false);
        AsFloats(packed, type, values).CopyTo(values);
    }

    /// <summary>Replaces finite values with the nearest finite ones of a type, and writes them to the elements at some indices.</summary>
    [SkipLocalsInit]
    public static void Scatter(Span<byte> elements, ElementType type, ReadOnlySpan<int> indices, Span<float> values)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(indices.Length, WeightBlock.MaxLength);
        Span<byte> packed = stackalloc byte[indices.Length * type.Size()];

        // Values are almost never out of range, and one sum shows that.
        if (!(TensorPrimitives.SumOfMagnitudes<float>(values) < type.MaxValue()))
            TensorPrimitives.Clamp(values, -type.MaxValue(), type.MaxValue(), values);
        FromFloats(values, type, packed);
        AsFloats(packed, type, values).CopyTo(values);
        Move(elements, type, indices, packed, scatters: true);
    }

    public static void Widen(ElementType type, ReadOnlySpan<byte> narrow, Span<float> wide)
    {
        if (type == ElementType.Float16)
            TensorPrimitives.ConvertToSingle(MemoryMarshal.Cast<byte, Half>(narrow), wide);
        else
            WidenBFloat16(MemoryMarshal.Cast<byte, ushort>(narrow), wide);
    }

    public static void Narrow(ElementType type, ReadOnlySpan<float> wide, Span<byte> narrow)
    {
        if (type == ElementType.Float16)
            TensorPrimitives.ConvertToHalf(wide, MemoryMarshal.Cast<byte, Half>(narrow));
        else
            RoundToBFloat16(wide, MemoryMarshal.Cast<byte, ushort>(narrow));
    }

    /// <summary>Returns each value as a bfloat16 in the lower half of its element.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static Vector<uint> ToBFloat16(Vector<float> values)
    {
        var bits = (Vector<uint>)values;
        return (bits + new Vector<uint>(0x7FFF) + ((bits >>> 16) & Vector<uint>.One)) >>> 16;
    }

    private static void Move(Span<byte> elements, ElementType type, ReadOnlySpan<int> indices, Span<byte> packed, bool scatters)
    {
        if (type.Size() == sizeof(ushort))
            Move<ushort>(elements, indices, packed, scatters);
        else if (type == ElementType.Float32)
            Move<float>(elements, indices, packed, scatters);
        else
            Move<double>(elements, indices, packed, scatters);
    }

    /// <summary>The loops are this short so that the processor can have many cache misses under way.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void Move<T>(Span<byte> elements, ReadOnlySpan<int> indices, Span<byte> packed, bool scatters)
        where T : unmanaged
    {
        Span<T> all = MemoryMarshal.Cast<byte, T>(elements), some = MemoryMarshal.Cast<byte, T>(packed)[..indices.Length];
        for (int i = 0; scatters && i < indices.Length; i++)
            all[indices[i]] = some[i];
        for (int i = 0; !scatters && i < indices.Length; i++)
            some[i] = all[indices[i]];
    }

    /// <summary>A bfloat16 is the upper half of a float32.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void WidenBFloat16(ReadOnlySpan<ushort> narrow, Span<float> wide)
    {
        ReadOnlySpan<Vector<ushort>> from = MemoryMarshal.Cast<ushort, Vector<ushort>>(narrow);
        Span<Vector<uint>> to = MemoryMarshal.Cast<float, Vector<uint>>(wide);
        for (int i = 0; i < from.Length; i++)
        {
            to[2 * i] = Vector.WidenLower(from[i]) << 16;
            to[2 * i + 1] = Vector.WidenUpper(from[i]) << 16;
        }

        for (int i = from.Length * Vector<ushort>.Count; i < narrow.Length; i++)
            wide[i] = From(narrow[i]);
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void RoundToBFloat16(ReadOnlySpan<float> wide, Span<ushort> narrow)
    {
        ReadOnlySpan<Vector<float>> from = MemoryMarshal.Cast<float, Vector<float>>(wide);
        Span<Vector<ushort>> to = MemoryMarshal.Cast<ushort, Vector<ushort>>(narrow[..wide.Length]);
        for (int i = 0; i < to.Length; i++)
            to[i] = Vector.Narrow(ToBFloat16(from[2 * i]), ToBFloat16(from[2 * i + 1]));
        for (int i = to.Length * Vector<ushort>.Count; i < wide.Length; i++)
            narrow[i] = Rounded(BitConverter.SingleToUInt32Bits(wide[i]));
    }

    private static ushort Rounded(uint bits) => (ushort)((bits + 0x7FFF + ((bits >> 16) & 1)) >> 16);
}
