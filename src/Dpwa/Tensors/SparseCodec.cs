using System.Numerics;
using System.Runtime.CompilerServices;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Tensors;

/// <summary>Encodes some values of a block, each as an index and a multiple (its <i>level</i>) of a common step.</summary>
/// <remarks>
/// The bits are, least significant first: the step as a bfloat16 (16), the count minus 1 (12), the Rice parameter of the levels (5), and
/// for each weight the Rice codes of the gap before its index and of its zigzag-encoded level.
/// </remarks>
internal sealed class SparseCodec
{
    private const int StepBits = 16, CountBits = 12, ShiftBits = 5;

    /// <summary>The limit of a zigzag-encoded level. Below it, float32 represents each level exactly.</summary>
    private const int LevelBits = 23;

    /// <summary>Rice parameters near the mean bound the size: a weight takes fewer than 48 bits on average.</summary>
    private const int MaxBytes = 8 + 6 * WeightBlock.MaxLength;

    /// <summary>The message, with room to access eight bytes from any of its bytes.</summary>
    private readonly byte[] _bytes = new byte[MaxBytes + 2 * sizeof(ulong)];

    /// <summary>The step of the last message that was decoded.</summary>
    public float Step { get; private set; }

    /// <summary>Returns a step near the wanted one that a message can hold, and with which no level overflows.</summary>
    /// <param name="wanted">The wanted step.</param>
    /// <param name="largest">The largest magnitude of the weights.</param>
    public static float StepFor(float wanted, float largest)
    {
        const float smallest = 1e-36f;
        float step = Math.Max(Math.Max(wanted, smallest), largest / (1 << (LevelBits - 3)));
        return BitConverter.UInt32BitsToSingle(BitConverter.SingleToUInt32Bits(step) >> StepBits << StepBits);
    }

    /// <summary>Returns the message, which is valid until the next call.</summary>
    /// <param name="length">The length of the block.</param>
    /// <param name="indices">The indices, in ascending order; at least one.</param>
    /// <param name="levels">Their levels.</param>
    /// <param name="step">A result of <see cref="StepFor"/>.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public ReadOnlySpan<byte> Encode(int length, ReadOnlySpan<int> indices, ReadOnlySpan<int> levels, float step)
    {
        long sum = 0;
        foreach (int level in levels[..indices.Length])
            sum += Zigzag(level);
        int gapShift = GapShift(length, indices.Length);
        int levelShift = BitOperations.Log2((ulong)(sum / indices.Length));
        var writer = new BitWriter(_bytes);
        writer.Write(BitConverter.SingleToUInt32Bits(step) >> StepBits, StepBits);
        writer.Write((uint)indices.Length - 1, CountBits);
        writer.Write((uint)levelShift, ShiftBits);
        for (int i = 0, next = 0; i < indices.Length; next = indices[i++] + 1)
        {
            writer.WriteRice((uint)(indices[i] - next), gapShift);
            writer.WriteRice(Zigzag(levels[i]), levelShift);
        }

        return _bytes.AsSpan(0, writer.Length);
    }

    /// <summary>Reads untrusted bytes. Returns the number of weights, or null if the message is malformed.</summary>
    /// <param name="message">The message.</param>
    /// <param name="length">The length of the block.</param>
    /// <param name="indices">Receives the indices, which are ascending and within the block.</param>
    /// <param name="values">Receives the values, which are finite.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public int? TryDecode(ReadOnlySpan<byte> message, int length, Span<int> indices, Span<float> values)
    {
        if (message.Length > MaxBytes)
            return null;
        message.CopyTo(_bytes);
        _bytes.AsSpan(message.Length, 2 * sizeof(ulong)).Clear();
        var reader = new BitReader(_bytes, message.Length);
        float step = Step = BitConverter.UInt32BitsToSingle(reader.Read(StepBits) << StepBits);
        int count = (int)reader.Read(CountBits) + 1;
        int levelShift = (int)reader.Read(ShiftBits);
        if (!(step > 0) || count > length || levelShift > LevelBits)
            return null;
        for (int i = 0, next = 0, gapShift = GapShift(length, count); i < count; next = indices[i++] + 1)
        {
            long index = next + reader.ReadRice(gapShift);
            long level = reader.ReadRice(levelShift);
            indices[i] = (int)index;
            values[i] = step * (level >> 1 ^ -(level & 1));
            if (index >= length || level >> LevelBits != 0 || !float.IsFinite(values[i]))
                return null;
        }

        return reader.IsAtEnd ? count : null;
    }

    private static uint Zigzag(int level) => (uint)(level << 1 ^ level >> 31);

    private static int GapShift(int length, int count) => BitOperations.Log2((uint)((length - count) / count));

    private ref struct BitWriter(Span<byte> bytes)
    {
        private readonly Span<byte> _bytes = bytes;
        private ulong _bits;
        private int _count, _full;

        public readonly int Length => _full + (_count > 0 ? 1 : 0);

        /// <summary>Writes up to 56 bits.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public void Write(ulong value, int count)
        {
            _bits = _bits | value << _count;
            _count += count;
            WriteUInt64LittleEndian(_bytes[_full..], _bits);
            _full += _count / 8;
            _bits = _bits >> (_count & ~7);
            _count = _count & 7;
        }

        /// <summary>Writes the high part of a value as that many zeros and a one, and then its low bits.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public void WriteRice(uint value, int shift)
        {
            const int maxZeros = 32;
            int zeros = (int)(value >> shift);
            for (; zeros > maxZeros; zeros -= maxZeros)
                Write(0, maxZeros);
            Write(((ulong)(value & ((1u << shift) - 1)) << 1 | 1) << zeros, zeros + 1 + shift);
        }
    }

    /// <summary>Reads bits from memory that has zeros after the message.</summary>
    private ref struct BitReader(ReadOnlySpan<byte> bytes, int length)
    {
        /// <summary>The number of bits that <see cref="Peek"/> returns at least.</summary>
        private const int Window = 56;

        /// <summary>The result for a code that runs past the end. It is no valid index or level.</summary>
        private const long Invalid = 1L << 40;

        private readonly ReadOnlySpan<byte> _bytes = bytes;
        private readonly int _end = 8 * length;
        private int _position;

        /// <summary>Whether only the zeros that fill the last byte are left.</summary>
        public readonly bool IsAtEnd => _end - _position is >= 0 and < 8 && Peek() == 0;

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public uint Read(int count)
        {
            uint value = (uint)Peek() & ((1u << count) - 1);
            _position += count;
            return value;
        }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public long ReadRice(int shift)
        {
            for (int start = _position; _position < _end; _position += Window)
            {
                int zeros = BitOperations.TrailingZeroCount(Peek());
                if (zeros >= Window)
                    continue;
                long high = _position + zeros - start;
                _position += zeros + 1;
                return high << shift | Read(shift);
            }

            return Invalid;
        }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private readonly ulong Peek() => ReadUInt64LittleEndian(_bytes[(_position >> 3)..]) >> (_position & 7);
    }
}
