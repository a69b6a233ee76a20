using System.Runtime.InteropServices;

namespace Dpwa.Transport.Wire;

/// <summary>Writes the binary fields of a message into memory that is large enough.</summary>
/// <remarks>Only what travels with each step is binary, because that must not allocate. The rest uses <see cref="Protobuf"/>.</remarks>
internal ref struct WireWriter(Span<byte> destination)
{
    /// <summary>The maximum size of a <see cref="Number"/>.</summary>
    public const int MaxNumber = 10;

    private readonly Span<byte> _destination = destination;

    public int Length { get; private set; }

    /// <summary>Writes a non-negative integer as LEB128: seven bits per byte, least significant first.</summary>
    public void Number(long value)
    {
        ulong left = (ulong)value;
        for (; left >= 0x80; left >>= 7)
            _destination[Length++] = (byte)(left | 0x80);
        _destination[Length++] = (byte)left;
    }

    /// <summary>Writes a value as it is in memory.</summary>
    public unsafe void Fixed<T>(T value)
        where T : unmanaged
    {
        MemoryMarshal.Write(_destination[Length..], in value);
        Length += sizeof(T);
    }

    public void Flag(bool value) => Number(value ? 1 : 0);

    /// <summary>Writes bytes without their length.</summary>
    public void Bytes(ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(_destination[Length..]);
        Length += bytes.Length;
    }

    /// <summary>Returns the next bytes, which the caller must fill.</summary>
    public Span<byte> Reserve(int length)
    {
        Span<byte> reserved = _destination.Slice(Length, length);
        Length += length;
        return reserved;
    }
}

/// <summary>
/// Reads the fields of a <see cref="WireWriter"/> from untrusted bytes. After an invalid field, all further fields read as
/// 0.
/// </summary>
internal ref struct WireReader(ReadOnlySpan<byte> source)
{
    private ReadOnlySpan<byte> _left = source;

    public bool HasFailed { get; private set; }

    /// <summary>Whether all fields were valid, and no byte is left.</summary>
    public readonly bool IsComplete => !HasFailed && _left.IsEmpty;

    /// <summary>The bytes that have not been read; none after a failure.</summary>
    public readonly ReadOnlySpan<byte> Rest => _left;

    /// <summary>Reads a number from 0 to a maximum.</summary>
    public long Number(long max)
    {
        long value = 0;
        for (int i = 0; i < Math.Min(_left.Length, WireWriter.MaxNumber - 1); i++)
        {
            value |= (long)(_left[i] & 0x7F) << (7 * i);
            if (_left[i] < 0x80)
            {
                _left = _left[(i + 1)..];
                return Require(value <= max) ? value : 0;
            }
        }

        Require(false);
        return 0;
    }

    public bool Flag() => Number(1) == 1;

    public unsafe T Fixed<T>()
        where T : unmanaged => Take(sizeof(T)) is { IsEmpty: false } bytes ? MemoryMarshal.Read<T>(bytes) : default;

    /// <summary>Fails unless a condition holds, and returns the condition.</summary>
    public bool Require(bool holds)
    {
        if (!holds)
        {
            HasFailed = true;
            _left = default;
        }

        return holds;
    }

    /// <summary>Reads a number of bytes.</summary>
    public ReadOnlySpan<byte> Take(int length)
    {
        if (!Require(length <= _left.Length))
            return default;
        ReadOnlySpan<byte> taken = _left[..length];
        _left = _left[length..];
        return taken;
    }
}
