using System.Runtime.InteropServices;
using Dpwa.Tensors;

namespace Dpwa.Tests.Support;

internal static class ElementReader
{
    /// <summary>Returns the first element of some memory, without rounding.</summary>
    public static double Read(this ElementType type, ReadOnlySpan<byte> memory) =>
        type == ElementType.Float64 ? MemoryMarshal.Read<double>(memory) : NarrowTypes.Get(memory, type, 0);
}
