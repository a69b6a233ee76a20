using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Dpwa.Model;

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
            Vector.Narrow(Rounded(new(wide[i..])), Rounded(new(wide[(i + half)..]))).CopyTo(narrow[i..]);
        for (; i < wide.Length; i++)
            narrow[i] = (ushort)((wide[i] + 0x7FFF + ((wide[i] >> 16) & 1)) >> 16);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<uint> Rounded(Vector<uint> bits) =>
        (bits + new Vector<uint>(0x7FFF) + ((bits >>> 16) & Vector<uint>.One)) >>> 16;
}
