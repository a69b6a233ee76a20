using System.IO.Hashing;
using System.Runtime.InteropServices;
using Dpwa.Transport.Wire;
using static System.Buffers.Binary.BinaryPrimitives;

namespace Dpwa.Fuzz.Targets.Frames;

/// <summary>The golden frames as bytes, and a way to repair changed ones.</summary>
internal static class FrameBytes
{
    /// <summary>The fields follow the magic and the version.</summary>
    private const int FieldsOffset = 5;

    /// <summary>The golden frames by name.</summary>
    public static IReadOnlyDictionary<string, byte[]> Golden { get; } =
        Directory.EnumerateFiles(Path.Combine(FuzzTarget.Tests, "vectors"), "*.bin")
            .Order(StringComparer.Ordinal)
            .ToDictionary(f => Path.GetFileNameWithoutExtension(f), File.ReadAllBytes, StringComparer.Ordinal);

    /// <summary>The model of the golden frames.</summary>
    public static ParameterLayout Layout { get; } = new(
    [
        new TensorInfo("layer.weight", [2, 3], ElementType.Float32, TensorRole.Parameter),
        new TensorInfo("norm.running_var", [], ElementType.Float64, TensorRole.Statistic),
        new TensorInfo("größe", [1], ElementType.BFloat16, TensorRole.Parameter),
    ]);

    /// <summary>Returns the fields of a golden frame, without the run header.</summary>
    public static ReadOnlySpan<byte> Fields(string name) =>
        Golden[name].AsSpan(Envelope.Size)[EnvelopeOf(Golden[name]).RunHeaderLength..EnvelopeOf(Golden[name]).ContentLength];

    /// <summary>Returns the body of a golden frame.</summary>
    public static ReadOnlySpan<byte> Body(string name) =>
        Golden[name].AsSpan((Envelope.Size + EnvelopeOf(Golden[name]).ContentWithChecksum)..^Envelope.ChecksumSize);

    /// <summary>
    /// Corrects the magic, the version, the lengths and the checksums of all frames from <paramref name="start"/> on.
    /// At random, leaves some of them wrong.
    /// </summary>
    public static byte[] Repair(byte[] bytes, int start, Random random)
    {
        for (Span<byte> rest = bytes.AsSpan(Math.Min(start, bytes.Length)); rest.Length >= Envelope.Size && random.Next(32) != 0;)
        {
            Envelope header = EnvelopeOf(rest);
            int content = Math.Min(header.ContentLength, Math.Max(0, rest.Length - Envelope.Size - Envelope.ChecksumSize));
            int room = Math.Max(0, rest.Length - Envelope.Size - content - 2 * Envelope.ChecksumSize);
            if (random.Next(8) != 0)
                header = header with { ContentLength = (ushort)content, BodyLength = Math.Min(header.BodyLength, (ulong)room) };
            header.Write(rest);
            rest = AfterChecksum(rest[Envelope.Size..], content);
            if (header.BodyLength > (ulong)room)
                break;
            rest = AfterChecksum(rest, (int)header.BodyLength);
        }

        return bytes;
    }

    private static Envelope EnvelopeOf(ReadOnlySpan<byte> frame) => MemoryMarshal.Read<Envelope>(frame[FieldsOffset..]);

    /// <summary>Writes the checksum behind some bytes, if there are any, and returns what follows it.</summary>
    private static Span<byte> AfterChecksum(Span<byte> bytes, int length)
    {
        if (length <= 0 || length + Envelope.ChecksumSize > bytes.Length)
            return bytes;
        WriteUInt64LittleEndian(bytes[length..], XxHash3.HashToUInt64(bytes[..length]));
        return bytes[(length + Envelope.ChecksumSize)..];
    }
}
