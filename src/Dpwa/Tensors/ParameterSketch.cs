using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;

namespace Dpwa.Tensors;

/// <summary>
/// A linear projection of a model's parameters to <see cref="Length"/> numbers, the same on every worker:
/// <c>s_b = Σ σ_i·x_i</c> over the elements i of each tensor with i mod Length = b, with signs σ_i = ±1 from a fixed seed. This
/// is the count sketch of Charikar, Chen and Farach-Colton (2002) with the buckets in turn. E‖s‖² = ‖x‖², and because the
/// signs are independent, Var‖s‖² = 2·Σ_b (Σ_{i∈b} x_i²)² − 2·Σ x_i⁴. If the squares are spread evenly over the
/// buckets, as with thousands of weights, the standard deviation of ‖s‖² is √(2/Length)·‖x‖², or 4.4 %, and that of ‖s‖
/// 2.2 %. The projection is linear, so the sketch of a difference or mean of models is that of their sketches.
/// </summary>
internal static class ParameterSketch
{
    /// <summary>The number of values in a sketch.</summary>
    public const int Length = 1024;

    private const ulong Seed = 0x6470776121736B21;

    private static readonly Vector256<uint> ToSignBit = Vector256.Create(
        1u << 31, 1u << 30, 1u << 29, 1u << 28, 1u << 27, 1u << 26, 1u << 25, 1u << 24);

    /// <summary>
    /// Returns the sketch of the parameters in a snapshot; empty if they are too large for it. Statistics are left out.
    /// </summary>
    public static float[] Of(ParameterBuffer snapshot)
    {
        float[] sums = new float[Length];
        ulong block = 0;
        Span<float> widened = stackalloc float[Length];
        foreach (Piece piece in snapshot.Layout.Pieces)
        {
            if (piece.Tensor.Role != TensorRole.Parameter)
                continue;
            int bytes = Length * piece.Tensor.Type.Size();
            for (ReadOnlySpan<byte> rest = piece.In(snapshot); !rest.IsEmpty; block++)
            {
                int count = Math.Min(bytes, rest.Length);
                Add(sums, NarrowTypes.AsFloats(rest[..count], piece.Tensor.Type, widened), block);
                rest = rest[count..];
            }
        }

        return sums.All(float.IsFinite) ? sums : [];
    }

    /// <summary>Adds a block of values with their signs to the sums.</summary>
    private static void Add(Span<float> sums, ReadOnlySpan<float> values, ulong block)
    {
        ref float sum = ref MemoryMarshal.GetReference(sums);
        ref float value = ref MemoryMarshal.GetReference(values);
        ulong signs = 0;
        int whole = values.Length - values.Length % Vector256<float>.Count;
        for (int i = 0; i < values.Length; i += Vector256<float>.Count)
        {
            signs = i % 64 == 0 ? Signs(block, i / 64) : signs >> 8;
            if (i < whole)
            {
                Vector256<uint> sign = (Vector256.Create((uint)(byte)signs) * ToSignBit) & Vector256.Create(0x8000_0000u);
                Vector256<float> signed = (Vector256.LoadUnsafe(ref value, (nuint)i).AsUInt32() ^ sign).AsSingle();
                (Vector256.LoadUnsafe(ref sum, (nuint)i) + signed).StoreUnsafe(ref sum, (nuint)i);
                continue;
            }

            for (int rest = i; rest < values.Length; rest++)
                sums[rest] += ((signs >> (rest - i)) & 1) != 0 ? -values[rest] : values[rest];
        }
    }

    /// <summary>Returns 64 signs: the SplitMix64 hash of their position.</summary>
    private static ulong Signs(ulong block, int word) =>
        SplitMix64.Mix(unchecked(Seed + (block * (Length / 64) + (ulong)word + 1) * 0x9E3779B97F4A7C15));
}
