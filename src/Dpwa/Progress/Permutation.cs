using System.IO.Hashing;
using System.Numerics;
using System.Runtime.InteropServices;
using Dpwa.Tensors;

namespace Dpwa.Progress;

/// <summary>A random order of the numbers below a size, which depends only on a key and needs no memory.</summary>
/// <remarks>
/// A Feistel network permutes the next power of four, and is applied again until the result is below the size. See Black and Rogaway,
/// "Ciphers with Arbitrary Finite Domains", 2002.
/// </remarks>
internal readonly struct Permutation(long size, params ReadOnlySpan<long> key)
{
    // Small halves need more rounds than the usual four, and a few bits at least, for all orders to be about equally likely.
    private const int Rounds = 8;
    private const int MinHalfBits = 3;

    private readonly ulong _size = (ulong)size;
    private readonly ulong _key = XxHash3.HashToUInt64(MemoryMarshal.AsBytes(key));
    private readonly int _halfBits = Math.Max(MinHalfBits, BitOperations.Log2((ulong)Math.Max(1, size - 1)) / 2 + 1);

    /// <summary>Returns the number at a position, which must be below the size.</summary>
    public long this[long position]
    {
        get
        {
            ulong value = (ulong)position;
            do
                value = Encrypt(value);
            while (value >= _size);
            return (long)value;
        }
    }

    /// <summary>Returns the index at a position that runs through all epochs of a data set, which is shuffled in each.</summary>
    public static long IndexAt(long position, long samples, long seed) =>
        new Permutation(samples, seed, position / samples)[position % samples];

    private ulong Encrypt(ulong value)
    {
        ulong mask = (1UL << _halfBits) - 1;
        ulong left = value >> _halfBits;
        ulong right = value & mask;
        for (ulong round = 0; round < Rounds; round++)
            (left, right) = (right, left ^ (SplitMix64.Mix(_key + ((round << 32) | right) * 0x9E3779B97F4A7C15) & mask));
        return (left << _halfBits) | right;
    }
}
