using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Dpwa.Tensors;

/// <summary>Converts the values of 16-bit tensors to float32 and back, rounding to nearest even.</summary>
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

    /// <summary>Returns one element of any type.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static float Get(ReadOnlySpan<byte> elements, ElementType type, int index) => type switch
    {
        ElementType.Float32 => MemoryMarshal.Cast<byte, float>(elements)[index],
        ElementType.BFloat16 => BitConverter.Int32BitsToSingle(MemoryMarshal.Cast<byte, ushort>(elements)[index] << 16),
        ElementType.Float16 => (float)MemoryMarshal.Cast<byte, Half>(elements)[index],
        _ => (float)MemoryMarshal.Cast<byte, double>(elements)[index],
    };

    /// <summary>Sets one element of any type.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void Set(Span<byte> elements, ElementType type, int index, float value)
    {
        if (type == ElementType.Float32)
            MemoryMarshal.Cast<byte, float>(elements)[index] = value;
        else if (type == ElementType.BFloat16)
            MemoryMarshal.Cast<byte, ushort>(elements)[index] = Rounded(BitConverter.SingleToUInt32Bits(value));
        else if (type == ElementType.Float16)
            MemoryMarshal.Cast<byte, Half>(elements)[index] = (Half)value;
        else
            MemoryMarshal.Cast<byte, double>(elements)[index] = value;
    }

    public static void Widen(ElementType type, ReadOnlySpan<byte> narrow, Span<float> wide)
    {
        if (type == ElementType.Float16)
        {
            TensorPrimitives.ConvertToSingle(MemoryMarshal.Cast<byte, Half>(narrow), wide);
            return;
        }

        // A bfloat16 is the upper half of a float32.
        Span<uint> bits = MemoryMarshal.Cast<float, uint>(wide);
        TensorPrimitives.ConvertTruncating(MemoryMarshal.Cast<byte, ushort>(narrow), bits);
        TensorPrimitives.ShiftLeft(bits, 16, bits);
    }

    public static void Narrow(ElementType type, ReadOnlySpan<float> wide, Span<byte> narrow)
    {
        if (type == ElementType.Float16)
            TensorPrimitives.ConvertToHalf(wide, MemoryMarshal.Cast<byte, Half>(narrow));
        else
            RoundToBFloat16(MemoryMarshal.Cast<float, uint>(wide), MemoryMarshal.Cast<byte, ushort>(narrow));
    }

    private static void RoundToBFloat16(ReadOnlySpan<uint> wide, Span<ushort> narrow)
    {
        int i = 0, half = Vector<uint>.Count;
        for (; i <= wide.Length - 2 * half; i += 2 * half)
            Vector.Narrow(Rounded(Vector.Create(wide[i..])), Rounded(Vector.Create(wide[(i + half)..]))).CopyTo(narrow[i..]);
        for (; i < wide.Length; i++)
            narrow[i] = Rounded(wide[i]);
    }

    private static ushort Rounded(uint bits) => (ushort)((bits + 0x7FFF + ((bits >> 16) & 1)) >> 16);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<uint> Rounded(Vector<uint> bits) =>
        (bits + new Vector<uint>(0x7FFF) + ((bits >>> 16) & Vector<uint>.One)) >>> 16;
}
