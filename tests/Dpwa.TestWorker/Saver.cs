using System.Globalization;
using System.Runtime.InteropServices;
using Dpwa.Checkpoints;

namespace Dpwa.TestWorker;

/// <summary>
/// Saves checkpoints to the same path, one after the other, until it is killed. All elements of the n-th checkpoint are
/// n, so a mixture of two is detected.
/// </summary>
public static class Saver
{
    private const int Piece = 64 << 10;

    /// <summary>The length of the tensor in bytes.</summary>
    public const long Bytes = 4 << 20;

    /// <summary>Continues with the number after the one in the file.</summary>
    public static void Run(string path)
    {
        for (long number = File.Exists(path) ? Load(path) + 1 : 1; ; number++)
        {
            LineLogs.Say($"saving {number.ToString(CultureInfo.InvariantCulture)}");
            CheckpointFile.Write(path, [Numbers([.. Enumerable.Repeat(number, Piece / sizeof(long))])], []);
        }
    }

    /// <summary>Returns the number in the file.</summary>
    /// <exception cref="InvalidDataException">The file has elements of several checkpoints.</exception>
    public static long Load(string path)
    {
        long[] numbers = new long[Bytes / sizeof(long)];
        using var file = new CheckpointFile(path);
        file.Load([Numbers(numbers)]);
        return numbers.Distinct().Count() == 1 ? numbers[0] : throw new InvalidDataException($"'{path}' has elements of several saves.");
    }

    /// <summary>Returns a tensor that repeats these numbers.</summary>
    private static LiveTensor Numbers(long[] numbers)
    {
        return new(new("numbers", StoredType.I64, [Bytes / sizeof(long)]), Copy, Copy);

        void Copy(CopyElements copy)
        {
            Span<byte> piece = MemoryMarshal.AsBytes(numbers.AsSpan());
            for (long at = 0; at < Bytes; at += piece.Length)
                copy(piece);
        }
    }
}
