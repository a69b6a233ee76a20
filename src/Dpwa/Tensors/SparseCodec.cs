using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Dpwa.Tensors;

/// <summary>Encodes some values of a block, each as an index and a multiple (its <i>level</i>) of a common step.</summary>
/// <remarks>
/// The bits are, least significant first: the step as a bfloat16 (16), the count minus 1 (12), the Rice parameter of the levels (5), and
/// for each weight the Rice codes of the gap before its index and of its zigzag-encoded level.
/// A Rice code with the parameter k (here called a <i>shift</i>) writes <c>value / 2ᵏ</c> in unary, and then the k low bits, so
/// small numbers take few bits. Sparse gossip uses this format for the blocks of parameters.
/// </remarks>
internal static unsafe class SparseCodec
{
    /// <summary>The memory for any message, with room to access eight bytes from each of its bytes.</summary>
    public const int BufferBytes = MaxBytes + Padding;

    /// <summary>The width of the step, which is the upper half of a float32.</summary>
    private const int StepBits = 16;

    /// <summary>The width of the number of values.</summary>
    private const int CountBits = 12;

    /// <summary>The width of the Rice parameter of the levels.</summary>
    private const int ShiftBits = 5;

    /// <summary>The spare bytes after a message, because bits are read and written a whole word at a time.</summary>
    private const int Padding = 2 * sizeof(ulong);

    /// <summary>The limit of a zigzag-encoded level. Below it, float32 represents each level exactly.</summary>
    private const int LevelBits = 23;

    /// <summary>Rice parameters near the mean bound the size: a weight takes fewer than 48 bits on average.</summary>
    private const int MaxBytes = 8 + 6 * WeightBlock.MaxLength;

    /// <summary>
    /// The usual size of a level. It grows with the ratio of the weights to their updates, so a tenth of the learning rate adds three bits.
    /// </summary>
    private const double UsualLevelBits = 8;

    /// <summary>Returns the usual size of a message with this many values of a block.</summary>
    public static double UsualBytes(int length, double count)
    {
        // A Rice code is about a bit and a half longer than the logarithm of its mean.
        double gapBits = Math.Log2(length / count) + 1.5;
        return (StepBits + CountBits + ShiftBits + count * (gapBits + UsualLevelBits)) / 8;
    }

    /// <summary>Returns a step near the wanted one that a message can hold, and with which no level overflows.</summary>
    /// <param name="wanted">The wanted step.</param>
    /// <param name="largest">The largest magnitude of the weights.</param>
    public static float StepFor(float wanted, float largest)
    {
        const float smallest = 1e-36f;
        float step = Math.Max(Math.Max(wanted, smallest), largest / (1 << (LevelBits - 3)));
        return BitConverter.UInt32BitsToSingle(BitConverter.SingleToUInt32Bits(step) >> StepBits << StepBits);
    }

    /// <summary>Returns the message, which is the start of the buffer.</summary>
    /// <param name="length">The length of the block.</param>
    /// <param name="indices">The indices, in ascending order; at least one.</param>
    /// <param name="levels">Their levels.</param>
    /// <param name="step">A result of <see cref="StepFor"/>.</param>
    /// <param name="buffer">Memory of <see cref="BufferBytes"/>.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static Span<byte> Encode(
        int length, scoped ReadOnlySpan<int> indices, scoped ReadOnlySpan<int> levels, float step, Span<byte> buffer)
    {
        long sum = 0;
        levels = levels[..indices.Length];
        foreach (int level in levels)
            sum += Zigzag(level);
        int gapShift = GapShift(length, indices.Length);
        int levelShift = BitOperations.Log2((ulong)(sum / indices.Length));
        fixed (byte* start = buffer[..BufferBytes])
        {
            var writer = new BitWriter(start);
            writer.Write(BitConverter.SingleToUInt32Bits(step) >> StepBits, StepBits);
            writer.Write((uint)indices.Length - 1, CountBits);
            writer.Write((uint)levelShift, ShiftBits);

            int next = 0;
            for (int i = 0; i < indices.Length; i++)
            {
                writer.WriteRice((uint)(indices[i] - next), gapShift);
                writer.WriteRice(Zigzag(levels[i]), levelShift);
                next = indices[i] + 1;
            }

            return buffer[..writer.LengthFrom(start)];
        }
    }

    /// <summary>Reads untrusted bytes. Returns the number of weights, or null if the message is malformed.</summary>
    /// <param name="message">The message.</param>
    /// <param name="length">The length of the block.</param>
    /// <param name="indices">Receives the indices, which are ascending and within the block.</param>
    /// <param name="values">Receives the values, which are finite.</param>
    /// <param name="step">Receives their step.</param>
    [SkipLocalsInit]
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static int? TryDecode(ReadOnlySpan<byte> message, int length, Span<int> indices, Span<float> values, out float step)
    {
        step = 0;
        if (message.Length > MaxBytes)
            return null;
        byte* padded = stackalloc byte[message.Length + Padding];
        message.CopyTo(new(padded, message.Length));
        new Span<byte>(padded + message.Length, Padding).Clear();
        var reader = new BitReader(padded, message.Length);
        step = BitConverter.UInt32BitsToSingle(reader.Read(StepBits) << StepBits);
        int count = (int)reader.Read(CountBits) + 1;
        int levelShift = (int)reader.Read(ShiftBits);
        if (!(step > 0) || count > length || levelShift > LevelBits)
            return null;

        values = values[..count];
        Span<int> levels = MemoryMarshal.Cast<float, int>(values);
        if (!TryReadAll(reader, length, levelShift, indices[..count], levels))
            return null;
        TensorPrimitives.ConvertTruncating<int, float>(levels, values);
        TensorPrimitives.Multiply(values, step, values);
        return TensorPrimitives.IsFiniteAll<float>(values) ? count : null;
    }

    /// <summary>Reads all indices and levels. This loop is a separate method so that its variables fit into the registers.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization | MethodImplOptions.NoInlining)]
    private static bool TryReadAll(in BitReader start, int length, int levelShift, Span<int> indices, Span<int> levels)
    {
        BitReader reader = start;
        long index = -1, allLevels = 0;
        levels = levels[..indices.Length];
        for (int i = 0, gapShift = GapShift(length, indices.Length); i < indices.Length; i++)
        {
            reader.ReadPair(gapShift, levelShift, out long gap, out long level);
            index += gap + 1;
            indices[i] = (int)index;
            levels[i] = (int)(level >> 1 ^ -(level & 1));
            allLevels |= level;
        }

        return index < length && allLevels >> LevelBits == 0 && reader.IsAtEnd;
    }

    /// <summary>Maps 0, −1, 1, −2, … to 0, 1, 2, 3, …, so that small levels of either sign get short codes.</summary>
    private static uint Zigzag(int level) => (uint)(level << 1 ^ level >> 31);

    /// <summary>Returns the Rice parameter of the gaps. It follows from their mean, so it need not be sent.</summary>
    private static int GapShift(int length, int count) => BitOperations.Log2((uint)((length - count) / count));

    private struct BitWriter(byte* next)
    {
        private byte* _next = next;
        private ulong _bits;
        private int _count;

        public readonly int LengthFrom(byte* start) => (int)(_next - start) + (_count > 0 ? 1 : 0);

        /// <summary>Writes up to 56 bits.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public void Write(ulong value, int count)
        {
            _bits |= value << _count;
            _count += count;
            Unsafe.WriteUnaligned(_next, _bits);
            _next += _count >> 3;
            _bits >>= _count & ~7;
            _count &= 7;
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

    /// <summary>Reads bits from memory that has zeros after the message. It stops less than 8 bytes into these.</summary>
    private struct BitReader(byte* bytes, int length)
    {
        /// <summary>The number of bits that <see cref="Peek"/> returns at least.</summary>
        private const int Window = 56;

        /// <summary>The result for a code that runs past the end. It is no valid index or level.</summary>
        private const long Invalid = 1L << 40;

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

        /// <summary>Reads two Rice codes, usually with one access to memory.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public void ReadPair(int firstShift, int secondShift, out long first, out long second)
        {
            long bits = (long)Peek();
            int zeros = BitOperations.TrailingZeroCount(bits);
            int used = zeros + firstShift + 1;
            first = (long)zeros << firstShift | bits >>> (zeros + 1) & ~(-1L << firstShift);
            bits >>>= used;
            zeros = BitOperations.TrailingZeroCount(bits);
            second = (long)zeros << secondShift | bits >>> (zeros + 1) & ~(-1L << secondShift);
            used += zeros + secondShift + 1;
            if (used <= Window)
            {
                _position += used;
                return;
            }

            first = ReadRice(firstShift);
            second = ReadRice(secondShift);
        }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private long ReadRice(int shift)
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
        private readonly ulong Peek() => Unsafe.ReadUnaligned<ulong>(bytes + (_position >> 3)) >> (_position & 7);
    }
}
