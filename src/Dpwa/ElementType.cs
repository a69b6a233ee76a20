namespace Dpwa;

/// <summary>The element type of a tensor. The values are part of the protocol.</summary>
public enum ElementType : byte
{
    /// <summary>32-bit floating point (IEEE 754 binary32, <c>torch.float32</c>).</summary>
    Float32 = 1,

    /// <summary>64-bit floating point (IEEE 754 binary64, <c>torch.float64</c>).</summary>
    Float64 = 2,

    /// <summary>16-bit floating point (IEEE 754 binary16, <c>torch.float16</c>).</summary>
    Float16 = 3,

    /// <summary>16-bit brain floating point (<c>torch.bfloat16</c>).</summary>
    BFloat16 = 4,
}

/// <summary>Extensions of <see cref="ElementType"/>.</summary>
internal static class ElementTypes
{
    /// <summary>Returns the size of an element in bytes.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is undefined.</exception>
    public static int Size(this ElementType type) => type switch
    {
        ElementType.Float32 => 4,
        ElementType.Float64 => 8,
        ElementType.Float16 or ElementType.BFloat16 => 2,
        _ => throw new ArgumentOutOfRangeException(nameof(type), type, "Unknown element type."),
    };

    /// <summary>Returns the largest relative error of rounding to the type.</summary>
    public static double Epsilon(this ElementType type) => Math.ScaleB(1, type switch
    {
        ElementType.Float32 => -24,
        ElementType.Float64 => -53,
        ElementType.Float16 => -11,
        _ => -8,
    });

    /// <summary>Returns the largest finite value that both the type and float32 can represent.</summary>
    public static float MaxValue(this ElementType type) => type switch
    {
        ElementType.Float16 => (float)Half.MaxValue,
        ElementType.BFloat16 => BitConverter.Int32BitsToSingle(0x7F7F_0000),
        _ => float.MaxValue,
    };
}
