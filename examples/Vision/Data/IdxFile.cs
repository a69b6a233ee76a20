using System.Buffers.Binary;
using System.IO.Compression;

namespace Dpwa.Examples.Vision.Data;

/// <summary>
/// Reads the IDX format of MNIST, plain or compressed with gzip: two zero bytes, 8 for "unsigned byte", the number of
/// dimensions, each dimension as a big-endian int32, and the values.
/// </summary>
internal static class IdxFile
{
    private const int UnsignedByte = 0x08;

    // Far more than any data set in this format, so that a damaged header does not cause a huge allocation.
    private const long MaxValues = 1L << 30;

    /// <summary>
    /// Returns the path of <paramref name="name"/> in <paramref name="directory"/>, with or without .gz; null if there
    /// is no such file.
    /// </summary>
    public static string? Find(string directory, string name)
    {
        string plain = Path.Combine(directory, name);
        return File.Exists(plain) ? plain : File.Exists(plain + ".gz") ? plain + ".gz" : null;
    }

    /// <summary>Reads a file with <paramref name="rank"/> dimensions.</summary>
    /// <exception cref="VisionException">The file is damaged or has another format.</exception>
    public static (int[] Dimensions, byte[] Values) Read(string path, int rank)
    {
        using FileStream file = File.OpenRead(path);
        using Stream stream = path.EndsWith(".gz", StringComparison.OrdinalIgnoreCase)
            ? new GZipStream(file, CompressionMode.Decompress)
            : file;
        try
        {
            int magic = ReadInt32(stream), expected = UnsignedByte << 8 | rank;
            if (magic != expected)
                throw new VisionException(
                    $"'{path}' is not an IDX file of bytes with {rank} dimensions: it starts with 0x{magic:X8}, not 0x{expected:X8}.");
            int[] dimensions = new int[rank];
            long values = 1;
            for (int d = 0; d < rank; d++)
            {
                dimensions[d] = ReadInt32(stream);
                if (dimensions[d] < 1 || (values *= dimensions[d]) > MaxValues)
                    throw new VisionException($"'{path}' is damaged: dimension {d} is {dimensions[d]}.");
            }

            byte[] content = new byte[values];
            stream.ReadExactly(content);
            if (stream.ReadByte() >= 0)
                throw new VisionException($"'{path}' is damaged: it has more than the {values} values that its header declares.");
            return (dimensions, content);
        }
        catch (EndOfStreamException e)
        {
            throw new VisionException($"'{path}' is truncated.", e);
        }
        catch (InvalidDataException e)
        {
            throw new VisionException($"'{path}' is damaged: {e.Message}", e);
        }
    }

    private static int ReadInt32(Stream stream)
    {
        Span<byte> bytes = stackalloc byte[sizeof(int)];
        stream.ReadExactly(bytes);
        return BinaryPrimitives.ReadInt32BigEndian(bytes);
    }
}
